"""Sends one request to the current node, and sorts its failures by whether the request may have run."""

import copy
import json
import random
import ssl
import time

from . import decode, silence, tls
from .channel import Channel, is_silence
from .errors import Error, OperationalError, from_json, make_error
from .options import Options
from .transport import Headers, HttpConnection
from .waiting import Waiter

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


def failure_of(error: Error) -> NodeFailure | None:
    """Returns None for an error that every node would give."""
    if error.code in _TRANSIENT_CODES:
        return NodeFailure(error, may_have_run=False)
    if error.code in _UNKNOWN_CODES:
        return NodeFailure(error, may_have_run=True)
    return None


class Nodes:
    """The addresses of a connection. It stays with one node until that node fails."""

    def __init__(self, options: Options, waiter: Waiter) -> None:
        self.waiter = waiter
        self._options = options
        self._index = 0
        self._http: HttpConnection | None = None
        self._is_waiting = False
        self._is_interrupted = False
        self._tls = tls.context_for(options)
        # A node with tenants knows by the User-Agent that this client has not dropped a database's name from its URL.
        self._headers = "User-Agent: syncline-python\r\nContent-Type: application/json\r\nSyncline-Values: plain\r\n"
        if options.token:
            self._headers += f"Authorization: Bearer {options.token}\r\n"
        # The header also limits the wait for followers, so the session sends a timeout of 0 as a PRAGMA instead.
        if options.timeout:
            self._headers += f"Syncline-Timeout: {max(1, round(options.timeout * 1000))}ms\r\n"
        self.has_connected = False

    def clone(self) -> Nodes:
        """Starts at the same node, with a socket of its own."""
        clone = copy.copy(self)
        clone._http = None
        return clone

    def disconnect(self) -> None:
        if self._http is not None:
            self._http.close()
            self._http = None

    def interrupt(self) -> None:
        """Makes the node end the running request, which then fails. One that is still connecting is not sent."""
        self._is_interrupted = True
        if self._http is not None and self._is_waiting:
            self._http.stop_sending()

    def advance(self) -> None:
        self.disconnect()
        self._index = (self._index + 1) % len(self._options.addresses)

    def avoid_silent_node(self) -> None:
        """Moves on if any connection has found the current node silent. The caller must have no session there."""
        index = silence.choose(self._options.addresses, self._index)
        if index != self._index:
            self.disconnect()
            self._index = index

    async def post(self, route: str, headers: str, body: bytes, timeout: float) -> tuple[decode.Answer, str | None]:
        """Returns the answer and its receipt."""
        parser: decode.Parser[decode.Answer] = (
            decode.CursorLines() if route == CURSOR else decode.WholeBody(decode.pipeline)
        )
        answer, response_headers = await self.request("POST", route, headers, body, timeout, parser)
        receipt = response_headers.get(b"syncline-receipt")
        return answer, receipt.decode() if receipt else None

    async def request[T](
        self, method: str, route: str, headers: str, body: bytes, timeout: float, parser: decode.Parser[T]
    ) -> tuple[T, Headers]:
        """Raises NodeFailure, or an Error if the node refused the whole request."""
        self._is_interrupted = False
        http = self._http
        if http is None or not http.is_reusable():
            http = await self._connect()
        if self._is_interrupted:
            raise OperationalError("the call was cancelled")
        self._is_waiting = True
        try:
            status, response_headers = await http.request(method, route, self._headers + headers, body, timeout)
            if status != 200:
                chunks: list[bytes] = []
                await http.read_body(response_headers, chunks.append)
                raise self._refusal(status, b"".join(chunks))
            await http.read_body(response_headers, parser.feed)
            return parser.finish(), response_headers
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
        finally:
            self._is_waiting = False

    async def _connect(self) -> HttpConnection:
        self.disconnect()
        address = self._options.addresses[self._index]
        channel = Channel(self.waiter, address, self._tls, self._options.connect_timeout)
        try:
            await channel.open()
        except OSError as cause:
            self._remember_silence(cause)
            raise NodeFailure(self._unreachable("cannot be reached", cause), may_have_run=False) from cause
        # Without another node to go to, giving up early gains nothing.
        channel.probes = len(self._options.addresses) > 1
        self._http = HttpConnection(channel)
        self.has_connected = True
        return self._http

    def _remember_silence(self, cause: OSError) -> None:
        if is_silence(cause):
            silence.remember(self._options.addresses[self._index])

    def _refusal(self, status: int, body: bytes) -> Exception:
        try:
            details = json.loads(body)["error"]
            error = from_json(details)
        except ValueError, LookupError, TypeError:
            # A proxy has answered.
            if status == 413:
                return make_error("BODY_TOO_LARGE", "the request is too large for a proxy", "send less at once")
            error = self._strange(f"HTTP status {status}")
            return NodeFailure(error, may_have_run=True) if status >= 500 else error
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

    async def prepare_retry(self, failure: NodeFailure) -> bool:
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
        await self._nodes.waiter.sleep(min(remaining, self._pause * random.uniform(0.5, 1)))
        self._pause = min(2 * self._pause, _LONGEST_PAUSE)
        return True
