"""Sends one request to the current node, and sorts its failures by whether the request may have run."""

import json
import random
import ssl
import time
from typing import NamedTuple

from . import decode, silence
from .errors import Error, ProgrammingError, from_json, make_error
from .options import Options
from .transport import HttpConnection, Response, is_silence

PIPELINE = "/v3/pipeline"
CURSOR = "/v3/cursor"

# The node did nothing, and another node or a later attempt may succeed.
_TRANSIENT_CODES = frozenset(
    {
        "BACKING_UNAVAILABLE",
        "BEHIND",
        "CLOSING",
        "CONNECTIONS_FULL",
        "DISK_STALLED",
        "LEADER_UNCONFIRMED",
        "NO_LEADER",
        "NOT_READY",
        "NOT_WRITER",
        "STORAGE_FAILED",
        "STREAM_BUSY",
        "STREAM_EXPIRED",
        "STREAMS_FULL",
        "WRITER_UNAVAILABLE",
    }
)
# The node cannot say whether the write has happened.
_UNKNOWN_CODES = frozenset({"BACKING_FAILED", "OUTCOME_UNKNOWN", "SYNC_NOT_TRUSTED"})

_FIRST_PAUSE = 0.02
_LONGEST_PAUSE = 0.5


class NodeFailure(Exception):
    """A request failed because of the node or the network, not because of its SQL. It never leaves the driver."""

    def __init__(self, error: Error, may_have_run: bool) -> None:
        super().__init__(error)
        self.error = error
        self.may_have_run = may_have_run


class Reply(NamedTuple):
    answer: decode.Answer
    receipt: str | None


def failure_of(error: Error) -> NodeFailure | None:
    """Returns None for an error that every node would give."""
    if error.code in _TRANSIENT_CODES:
        return NodeFailure(error, may_have_run=False)
    if error.code in _UNKNOWN_CODES:
        return NodeFailure(error, may_have_run=True)
    return None


class Nodes:
    """The addresses of a connection. It stays with one node until that node fails."""

    def __init__(self, options: Options) -> None:
        self._options = options
        self._index = 0
        self._http: HttpConnection | None = None
        self._tls = _tls_context(options)
        self._headers = "Content-Type: application/json\r\nSyncline-Values: plain\r\n"
        if options.token:
            self._headers += f"Authorization: Bearer {options.token}\r\n"
        if options.timeout is not None:
            self._headers += f"Syncline-Timeout: {max(1, round(options.timeout * 1000))}ms\r\n"
        self.has_connected = False

    def disconnect(self) -> None:
        if self._http is not None:
            self._http.close()
            self._http = None

    def advance(self) -> None:
        self.disconnect()
        self._index = (self._index + 1) % len(self._options.addresses)

    def avoid_silent_node(self) -> None:
        """Moves on if any connection has found the current node silent. The caller must have no session there."""
        index = silence.choose(self._options.addresses, self._index)
        if index != self._index:
            self.disconnect()
            self._index = index

    def post(self, route: str, headers: str, body: bytes, timeout: float) -> Reply:
        """Raises NodeFailure, or an Error if the node refused the whole request."""
        http = self._connect()
        try:
            response = http.post(route, self._headers + headers, body, timeout)
            if response.status != 200:
                raise self._refusal(response)
            answer = decode.cursor(response.body) if route == CURSOR else decode.pipeline(response.body)
        except OSError as cause:
            self.disconnect()
            self._remember_silence(cause)
            raise NodeFailure(self._unreachable("did not answer", cause), may_have_run=True) from cause
        except (ValueError, LookupError, TypeError) as cause:
            self.disconnect()
            raise NodeFailure(self._strange("a body that is not a node's"), may_have_run=True) from cause
        except BaseException:
            # After a KeyboardInterrupt, the rest of this response must not be taken for the next one.
            self.disconnect()
            raise
        receipt = response.headers.get(b"syncline-receipt")
        return Reply(answer, receipt.decode() if receipt else None)

    def _connect(self) -> HttpConnection:
        if self._http is not None and self._http.is_reusable():
            return self._http
        self.disconnect()
        address = self._options.addresses[self._index]
        # Without another node to go to, giving up early gains nothing.
        probes = len(self._options.addresses) > 1
        try:
            self._http = HttpConnection(address, self._tls, self._options.connect_timeout, probes)
        except OSError as cause:
            self._remember_silence(cause)
            raise NodeFailure(self._unreachable("cannot be reached", cause), may_have_run=False) from cause
        self.has_connected = True
        return self._http

    def _remember_silence(self, cause: OSError) -> None:
        if is_silence(cause):
            silence.remember(self._options.addresses[self._index])

    def _refusal(self, response: Response) -> Exception:
        body = b"".join(response.body)
        try:
            details = json.loads(body)["error"]
            error = from_json(details)
        except (ValueError, LookupError, TypeError):
            # A proxy has answered.
            if response.status == 413:
                return make_error("BODY_TOO_LARGE", "the request is too large for a proxy", "send less at once")
            error = self._strange(f"HTTP status {response.status}")
            return NodeFailure(error, may_have_run=True) if response.status >= 500 else error
        if details.get("retry") == "unknown":
            return NodeFailure(error, may_have_run=True)
        return failure_of(error) or error

    def _unreachable(self, what: str, cause: OSError) -> Error:
        hint = "check that the node runs, and that this is its address"
        if isinstance(cause, ssl.SSLCertVerificationError):
            hint = "check the host name, and name the node's certificate authority in the option `ca`"
        return make_error("UNREACHABLE", f"{self._authority()} {what}: {cause}", hint)

    def _strange(self, what: str) -> Error:
        message = f"{self._authority()} answered with {what}"
        return make_error("ANSWER_STRANGE", message, "check the address, and any proxy in between")

    def _authority(self) -> str:
        return self._options.addresses[self._index].authority


class Failover:
    """Paces the attempts of one request: every address in turn, then a growing pause, until the time is up."""

    def __init__(self, nodes: Nodes, options: Options) -> None:
        self._nodes = nodes
        self._addresses = len(options.addresses)
        self._deadline = time.monotonic() + options.failover_timeout
        self._failures = 0
        self._pause = _FIRST_PAUSE
        self._has_renewed = False

    def prepare_retry(self, failure: NodeFailure) -> bool:
        """Returns False if the caller must give up."""
        # An idle session expires on a healthy node.
        if failure.error.code == "STREAM_EXPIRED" and not self._has_renewed:
            self._has_renewed = True
            return True
        self._nodes.advance()
        self._failures += 1
        if self._failures % self._addresses != 0:
            return True
        # A wrong address or certificate should be reported at once.
        if not self._nodes.has_connected:
            return False
        remaining = self._deadline - time.monotonic()
        if remaining <= 0:
            return False
        time.sleep(min(remaining, self._pause * random.uniform(0.5, 1)))
        self._pause = min(2 * self._pause, _LONGEST_PAUSE)
        return True


def _tls_context(options: Options) -> ssl.SSLContext | None:
    if not any(address.uses_tls for address in options.addresses):
        return None
    try:
        return ssl.create_default_context(cafile=options.ca)
    except OSError as cause:
        raise ProgrammingError(f"cannot load certificates from {options.ca}: {cause}") from cause
