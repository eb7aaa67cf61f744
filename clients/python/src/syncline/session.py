"""A connection's session at a node, and what happens when that session is lost.

A node ends a session that idles for ten seconds, and a session dies with its node. What the driver does next depends on
the state of the session:

    outside a transaction   open a new session, restore the settings, and repeat the request. A write carries an
                            Idempotency-Key, so it happens once.
    inside a transaction    raise, and refuse every statement until the application rolls back.
    during COMMIT           repeat the COMMIT on a new session under its key. The node gives the stored answer if the
                            first one has happened.
"""

import contextlib
import enum
import os
from dataclasses import dataclass

from . import encode
from .decode import Answer
from .errors import Error, OperationalError, make_error
from .nodes import PIPELINE, Failover, NodeFailure, Nodes, failure_of
from .options import Options
from .receipts import LastWrite
from .waiting import Waiter

# A node lets a schema change run for ten minutes.
_SCHEMA_TIMEOUT = 660.0
# The node looks a key up before it runs the SQL. So these errors prove that no earlier attempt has been written.
_SQL_ERROR_CODES = ("SQLITE_CONSTRAINT", "SQLITE_ERROR", "SQLITE_MISMATCH", "SQL_PARSE_ERROR", "ARGS_INVALID")
_COUNTERS = frozenset({"last_insert_rowid", "changes", "total_changes", "syncline_receipt"})


class Repeat(enum.Enum):
    """Whether a request may be sent again after its answer was lost."""

    FREELY = enum.auto()
    UNDER_KEY = enum.auto()
    NEVER = enum.auto()


class Transaction(enum.Enum):
    NONE = enum.auto()
    OPEN = enum.auto()
    LOST = enum.auto()
    """The node has rolled it back, and the application has not ended it yet."""


@dataclass(slots=True)
class Request:
    route: str
    members: str
    """The body's members after the baton."""
    repeat: Repeat
    is_slow: bool = False
    functions: frozenset[str] = frozenset()
    """The session's functions that it calls."""
    after: str | None = None
    """A position that replaces the connection's read level and receipt."""
    was_repeated: bool = False
    """Set if an earlier attempt may have run, so that the answer may be a stored one."""
    was_sent: bool = False
    preceding_receipt: str | None = None
    """The latest receipt at the first attempt. A stored answer may be older than receipts that arrived after that."""


def pipeline(requests: list[str], repeat: Repeat, is_slow: bool = False) -> Request:
    """Builds a pipeline that ends by asking whether a transaction is open."""
    return Request(PIPELINE, f'"requests":[{",".join([*requests, encode.GET_AUTOCOMMIT])}]', repeat, is_slow)


class Session:
    def __init__(self, options: Options, waiter: Waiter) -> None:
        self._options = options
        self._nodes = Nodes(options, waiter)
        self._baton: str | None = None
        self.last_write = LastWrite()
        # Once a session has seen a receipt, its later reads need not name it.
        self._seen_receipt: str | None = None
        self._own_receipt: str | None = None
        self._checked_losses = 0
        self._is_commit_interrupted = False
        self._is_committing = False
        self.has_time_limit = False
        """Whether syncline_time_limit() lets its statements run for longer than the response timeout."""
        self.is_cancelled = False
        """Whether the running call was cancelled, and must send no further request."""
        self.transaction = Transaction.NONE
        self.read = options.read
        self.has_chosen_read = bool(options.read)
        self.acknowledge = options.acknowledge
        self.settings: dict[str, int] = {}
        """The PRAGMAs that every new session is given."""
        self.holds_lock = False
        """Whether syncline_lock() fences the session's writes. The driver cannot restore that."""
        self.lost_counters: set[str] = set()
        """Functions such as last_insert_rowid() whose value went with an earlier session."""
        self.requires_foreign_keys = False
        """Whether to turn foreign keys on if neither `settings` nor the database's default does."""
        self.has_explicit_foreign_keys = bool(options.foreign_keys)
        """Whether the application has ever turned foreign keys on itself."""
        if options.timeout == 0:
            self.settings["busy_timeout"] = 0
        if options.foreign_keys is not None:
            self.settings["foreign_keys"] = int(options.foreign_keys)

    @property
    def receipt(self) -> str | None:
        return self.last_write.receipt

    @receipt.setter
    def receipt(self, receipt: str | None) -> None:
        self.last_write.assign(receipt)
        self._seen_receipt = None

    async def run(self, request: Request) -> Answer:
        """Runs a request that does not commit an open transaction. An error of its SQL is part of the answer."""
        if self.transaction is Transaction.NONE:
            self._is_commit_interrupted = False
            return await self._run_with_failover(request)
        if self.transaction is Transaction.LOST:
            raise self.loss()
        self._check_state(request)
        try:
            return await self._exchange(request, None)
        except NodeFailure as failure:
            if self.is_cancelled:
                # The node has not rolled back if it saw the disconnect before the request.
                await self.close()
            self.abandon()
            raise transaction_lost(failure.error) from failure.error

    def cancel(self) -> None:
        """Ends the running request at the node, unless that would hide a commit's outcome or drop a fence."""
        self.is_cancelled = True
        if not self._is_committing and not self.holds_lock:
            self._nodes.interrupt()

    async def commit(self, request: Request) -> Answer:
        """Runs a request that may commit the open transaction, and finds out its outcome if the answer is lost."""
        assert self.transaction is Transaction.OPEN
        self._is_committing = True
        try:
            return await self._commit(request)
        except Error:
            raise
        except BaseException:
            # For example KeyboardInterrupt, or the end of the event loop.
            self.abandon()
            self.transaction = Transaction.LOST
            self._is_commit_interrupted = True
            raise
        finally:
            self._is_committing = False

    def loss(self) -> Error:
        """The error of a statement in a lost transaction."""
        if self._is_commit_interrupted:
            return outcome_unknown(OperationalError("the commit was interrupted"))
        return transaction_lost()

    async def _commit(self, request: Request) -> Answer:
        key = _new_key()
        try:
            return await self._exchange(request, key)
        except NodeFailure as failure:
            first = failure
        if first.may_have_run and self._baton is not None:
            # A baton works once. If the first attempt never arrived, this one finds the transaction still open.
            with contextlib.suppress(NodeFailure, Error):
                answer = await self._exchange(request, key)
                if answer.error is None or answer.error.code == "SQLITE_CONSTRAINT":
                    return answer
        self.abandon()
        self.transaction = Transaction.NONE
        was_sent = first.may_have_run or first.error.code != "UNREACHABLE"
        if was_sent:
            request.was_repeated = True
            with contextlib.suppress(Error):
                answer = await self._run_with_failover(request, key)
                if answer.error is None:
                    return answer
        # A node without a stored answer has not committed yet, but the first attempt may still be on its way.
        if first.may_have_run:
            raise outcome_unknown(first.error) from first.error
        raise transaction_lost(first.error) from first.error

    def abandon(self) -> None:
        """Gives up the session. The node rolls its transaction back when it expires."""
        if self._baton is not None:
            self.lost_counters = set(_COUNTERS)
        self._baton = None
        self._seen_receipt = None
        if self.transaction is Transaction.OPEN:
            self.transaction = Transaction.LOST

    async def close(self) -> None:
        """Ends the session, so that the node need not wait for it to expire."""
        try:
            if self._baton is not None:
                body = f'{{"baton":"{self._baton}","requests":[{encode.CLOSE}]}}'
                with contextlib.suppress(NodeFailure, Error):
                    await self._nodes.post(PIPELINE, "", body.encode(), self._options.connect_timeout)
        finally:
            self.disconnect()

    def disconnect(self) -> None:
        self.abandon()
        self._nodes.disconnect()

    async def _run_with_failover(self, request: Request, key: str | None = None) -> Answer:
        if key is None and request.repeat is Repeat.UNDER_KEY:
            key = _new_key()
        if self._baton is None:
            self._nodes.avoid_silent_node()
        failover = None
        while True:
            try:
                return await self._attempt(request, key)
            except NodeFailure as caught:
                failure = caught
            except Error as error:
                if request.was_repeated:
                    raise outcome_unknown(error) from error
                raise
            self.abandon()
            if failure.error.code != "STREAM_EXPIRED":
                # The writer may be unreachable, while a follower has caught up with the receipt.
                self.last_write.end_fallback()
            if failure.may_have_run and request.repeat is not Repeat.FREELY:
                request.was_repeated = True
            may_repeat = request.repeat is not Repeat.NEVER or not request.was_repeated
            failover = failover or Failover(self._nodes, self._options)
            if self.is_cancelled or not may_repeat or not await failover.prepare_retry(failure):
                if request.was_repeated:
                    raise outcome_unknown(failure.error) from failure.error
                raise failure.error from failure.__cause__

    async def _attempt(self, request: Request, key: str | None) -> Answer:
        assert self.transaction is Transaction.NONE
        self._check_state(request)
        if self._baton is None:
            await self._restore_settings()
        if self._checked_losses != self.last_write.losses and not request.was_repeated:
            await self._check_own_write()
        answer = await self._exchange(request, key)
        error = answer.error
        if error is not None and request.was_repeated and error.code not in _SQL_ERROR_CODES:
            if error.code == "SQLITE_BUSY":
                raise NodeFailure(error, may_have_run=False)
            raise error
        return answer

    async def _check_own_write(self) -> None:
        """After a shared receipt was undone, raises UNDONE if this connection's last write was lost too."""
        losses = self.last_write.losses
        error = None
        if self._own_receipt is not None:
            request = pipeline([encode.execute("SELECT 1")], Repeat.FREELY)
            request.after = self._own_receipt
            try:
                error = (await self._exchange(request, None)).error
            except NodeFailure as failure:
                if failure.error.code == "BEHIND":
                    # A recreated database may never reach that position.
                    self._checked_losses = losses
                raise NodeFailure(failure.error, may_have_run=False) from failure.__cause__
        self._checked_losses = losses
        if error is not None and error.code == "UNDONE":
            self._own_receipt = None
            raise error

    def _check_state(self, request: Request) -> None:
        if self.holds_lock and self._baton is None and "syncline_lock" not in request.functions:
            message = "the session that called syncline_lock() has ended, so writes are no longer fenced"
            raise make_error("STREAM_EXPIRED", message, "call syncline_lock() again, with '' to go on without a lock")
        for function in request.functions & self.lost_counters:
            message = f"the value of {function}() was lost with the connection's earlier session"
            raise make_error("STREAM_EXPIRED", message, "use the cursor's lastrowid or rowcount, or RETURNING")

    async def _restore_settings(self) -> None:
        """This takes a request of its own, because an Idempotency-Key covers only one statement."""
        pragmas = [f"PRAGMA {name} = {value}" for name, value in self.settings.items()]
        if self.requires_foreign_keys and "foreign_keys" not in self.settings:
            answer = await self._send_pragmas([*pragmas, "PRAGMA foreign_keys"])
            default = answer.results[-1]
            if default is None or default.rows != [(1,)]:
                await self._send_pragmas(["PRAGMA foreign_keys = ON"])
        elif pragmas:
            await self._send_pragmas(pragmas)

    async def _send_pragmas(self, pragmas: list[str]) -> Answer:
        try:
            answer = await self._exchange(pipeline([encode.execute(pragma) for pragma in pragmas], Repeat.FREELY), None)
        except NodeFailure as failure:
            raise NodeFailure(failure.error, may_have_run=False) from failure.__cause__
        except Error:
            # A session with only some of its settings must not be used.
            self._baton = None
            raise
        if answer.error is not None:
            self._baton = None
            raise answer.error
        if self._baton is None:
            raise NodeFailure(make_error("STREAM_EXPIRED", "the node has ended the new session"), may_have_run=False)
        return answer

    async def _exchange(self, request: Request, key: str | None, may_fall_back: bool = True) -> Answer:
        """Sends the request to the current node, and takes over the state that the answer reports."""
        if self.is_cancelled:
            raise OperationalError("the call was cancelled")
        previous = self.last_write.receipt
        if not request.was_sent:
            request.was_sent = True
            request.preceding_receipt = previous
        baton = "null" if self._baton is None else f'"{self._baton}"'
        body = f'{{"baton":{baton},{request.members}}}'.encode()
        timeout = self._options.response_timeout + (self._options.timeout or 0)
        if request.is_slow or self.has_time_limit:
            timeout = max(timeout, _SCHEMA_TIMEOUT)
        try:
            answer, receipt = await self._nodes.post(
                request.route, self._headers(request, key, previous), body, timeout
            )
        except NodeFailure, Error:
            raise
        except BaseException:
            self.abandon()
            raise
        if answer.baton is not None:
            self._baton = answer.baton
        if receipt is not None:
            self.last_write.record(receipt, request.preceding_receipt)
            self._seen_receipt = receipt
            self._own_receipt = receipt
        if answer.error is not None:
            if may_fall_back and self._falls_back(request, answer, previous):
                if answer.error.code == "UNDONE" and not request.was_repeated:
                    await self._check_own_write()
                return await self._exchange(request, key, may_fall_back=False)
            self._handle_error(request, answer.error, previous)
        elif request.route != PIPELINE and self.transaction is Transaction.NONE and not self.last_write.is_shared:
            # A shared receipt is sent every time: a follower may have forwarded this read without having that write.
            self._seen_receipt = previous
        if answer.is_autocommit is not None:
            self.transaction = Transaction.NONE if answer.is_autocommit else Transaction.OPEN
        # A session whose transaction state is not known could leave later writes uncommitted.
        if answer.baton is None or (request.route == PIPELINE and answer.is_autocommit is None):
            self.abandon()
        return answer

    def _falls_back(self, request: Request, answer: Answer, receipt: str | None) -> bool:
        """Whether to repeat a request that the node did not run, because it could not confirm a shared receipt."""
        assert answer.error is not None
        if not self.last_write.is_shared or receipt is None or request.after is not None:
            return False
        if answer.error.code in ("BEHIND", "RECEIPT_FOREIGN"):
            self.last_write.start_fallback()
        elif answer.error.code == "UNDONE" and receipt != self._own_receipt:
            # Only the connection that made a write reports its loss.
            self.last_write.record_loss(receipt)
        else:
            return False
        is_idle = self.transaction is Transaction.NONE and answer.is_autocommit is not False
        return is_idle and answer.baton is not None and request.repeat is not Repeat.NEVER

    def _handle_error(self, request: Request, error: Error, receipt: str | None) -> None:
        # The application learns once that its write is gone. After that the connection is usable again.
        if request.after is None and error.code == "UNDONE":
            self._own_receipt = None
            self.last_write.record_loss(receipt)
        elif request.after is None and error.code in ("RECEIPT_FOREIGN", "RECEIPT_INVALID"):
            self.last_write.forget(receipt)
        failure = failure_of(error)
        if failure is None:
            return
        # The statements of a script before the failed one have run.
        if request.repeat is Repeat.NEVER and error.code != "STREAM_EXPIRED":
            failure.may_have_run = True
        raise failure

    def _headers(self, request: Request, key: str | None, receipt: str | None) -> str:
        headers = ""
        read = self.read
        if request.after is not None:
            read = f"after={request.after}"
        elif receipt is not None and receipt != self._seen_receipt:
            if self.last_write.is_in_fallback():
                read = "linearizable"
            else:
                read = f"{read},after={receipt}" if read else f"after={receipt}"
        if read:
            headers += f"Syncline-Read: {read}\r\n"
            # What the user has not asked for must not weaken a cluster's default.
            if not self.has_chosen_read and request.after is None:
                headers += "Syncline-Read-Default: keep\r\n"
        if self.acknowledge:
            headers += f"Syncline-Acknowledge: {self.acknowledge}\r\n"
        if key is not None:
            headers += f"Idempotency-Key: {key}\r\n"
        return headers


def _new_key() -> str:
    """A random name for each write, since a counter would be copied by fork()."""
    return f"py-{os.urandom(12).hex()}, 1"


def transaction_lost(cause: Error | None = None) -> Error:
    message = "the transaction was rolled back, because its session was lost"
    message += " or a statement was cancelled" if cause is None else f" ({cause.code})"
    return make_error("TRANSACTION_ROLLED_BACK", message, "call rollback(), and run the transaction again")


def rolled_back_by_another() -> Error:
    message = "the transaction was rolled back by a call of another task or thread that shares this connection"
    hint = "call rollback(), and run the transaction again; give each task or thread its own connection"
    return make_error("TRANSACTION_ROLLED_BACK", message, hint)


def proves_rollback(error: Error) -> bool:
    """A conflict or OR ROLLBACK undoes the transaction. After other errors, a COMMIT may have happened."""
    return (error.code or "").startswith(("SQLITE_", "TRANSACTION_"))


def outcome_unknown(cause: Error) -> Error:
    message = f"the outcome of the write is unknown: it may or may not have happened ({cause})"
    return make_error("OUTCOME_UNKNOWN", message, "look for its rows before you repeat it")
