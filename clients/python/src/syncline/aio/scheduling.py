"""Runs a connection's calls one at a time, and cleans up after a cancelled call.

A cancelled call must leave the connection in a known state, and its transaction must not block other writers. So each
call runs in a task of its own, and when the caller is cancelled:

1. The caller gets CancelledError at once.
2. The driver closes its side of the socket, and the node ends the request and the session. A commit, and a request of a
   session with a lock fence, finish in the background instead. The call sends no further request.
3. A transaction that is still open is rolled back, because the application cannot know what it contains.
4. If that transaction began before the call, statements fail until the application calls rollback(). Otherwise, the
   rest of the transaction could commit without its beginning. The ledger keeps the loss for its other writers.

Later statements wait for these steps. rollback() and close() do not, so that they cannot delay a timeout.
"""

import asyncio
import contextlib
import os
from dataclasses import dataclass, field

from ..callers import Caller
from ..connection import BaseConnection
from ..errors import Error
from ..session import Transaction, proves_rollback
from ..waiting import Call, Waiter
from .waiting import AsyncioWaiter

# An event loop keeps only weak references to its tasks.
_tasks: set[asyncio.Task[None]] = set()


@dataclass
class _Cancellation:
    caller: Caller
    had_transaction: bool
    rollback_callers: set[Caller] = field(default_factory=set)
    """Those that have called rollback() since."""
    has_rolled_back: bool = False
    error: Error | None = None

    @property
    def expects_transaction(self) -> bool:
        return self.had_transaction and not self.rollback_callers


class ScheduledConnection(BaseConnection):
    """The base of `syncline.aio.Connection`, and of the connections of SQLAlchemy's async engines."""

    _waiter: Waiter = AsyncioWaiter()

    @property
    def in_transaction(self) -> bool:
        cancellation = self._cancellation
        if cancellation is None:
            return super().in_transaction
        self._check_open()
        caller = self._executor.origin().caller
        if caller in cancellation.rollback_callers:
            return False
        has_writes = cancellation.had_transaction and self._executor.ledger.has_open_writes(caller)
        return cancellation.expects_transaction or has_writes or self._executor.has_lost_transaction()

    def _reset_locks(self) -> None:
        self._turn = asyncio.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._cancellation: _Cancellation | None = None
        self._session.is_cancelled = False

    def _adopt_running_loop(self) -> None:
        """An asyncio lock works in only one event loop, but an idle connection may move to another."""
        loop = asyncio.get_running_loop()
        if loop is not self._loop and not self._turn.locked():
            self._turn = asyncio.Lock()
            self._loop = loop

    async def _schedule(self, call: Call) -> None:
        self._adopt_running_loop()
        self._executor.ledger.has_seen_overlap |= self._turn.locked() and self._cancellation is None
        try:
            await self._turn.acquire()
        except BaseException:
            call.close()
            raise
        had_transaction = self._executor.in_transaction
        task = _spawn(call)
        try:
            # Unlike `await task`, this does not pass a cancellation on to the task.
            await asyncio.wait([task])
        except asyncio.CancelledError:
            self._session.cancel()
            self._cancellation = _Cancellation(self._executor.origin().caller, had_transaction)
            # The callback runs even if the event loop shuts down before the clean-up has started.
            _spawn(self._clean_up(task, self._cancellation)).add_done_callback(self._end_cancellation)
            raise
        self._executor.end_call(is_delivered=True)
        self._turn.release()
        try:
            task.result()
        finally:
            # The task holds its exception, whose traceback holds this frame.
            del task

    async def _clean_up(self, task: asyncio.Task[None], cancellation: _Cancellation) -> None:
        try:
            await task
        except Exception as error:
            if isinstance(error, Error):
                cancellation.error = error
                cancellation.has_rolled_back = proves_rollback(error)
        self._session.is_cancelled = False
        if self._executor.in_transaction:
            cancellation.has_rolled_back = True
            with contextlib.suppress(Error):
                await self._executor.abort()

    def _end_cancellation(self, _: object) -> None:
        cancellation = self._cancellation
        assert cancellation is not None
        if self._executor.in_transaction:
            self._session.abandon()
            cancellation.has_rolled_back = True
        is_lost = cancellation.expects_transaction and cancellation.has_rolled_back
        self._session.transaction = Transaction.LOST if is_lost else Transaction.NONE
        self._executor.end_call(is_delivered=False)
        ledger = self._executor.ledger
        # A transaction that the call began holds only the cancelled write.
        ledger.record_end(self._session.loss() if cancellation.had_transaction else None)
        if cancellation.had_transaction and not cancellation.has_rolled_back and cancellation.error is not None:
            ledger.record_cancelled_commit(cancellation.caller, cancellation.error)
        for caller in cancellation.rollback_callers:
            ledger.record_rollback(caller)
        self._session.is_cancelled = False
        self._cancellation = None
        self._turn.release()

    async def _schedule_rollback(self) -> None:
        self._check_usable()
        if self._cancellation is not None:
            self._cancellation.rollback_callers.add(self._executor.origin().caller)
        else:
            await self._schedule(self._executor.rollback())

    async def _schedule_close(self) -> None:
        self._check_thread()
        if self._cancellation is not None or os.getpid() != self._process:
            self._discard()
        elif not self._is_closed:
            await asyncio.shield(_spawn(self._close_in_turn()))

    async def _close_in_turn(self) -> None:
        self._adopt_running_loop()
        async with self._turn:
            await self._close()

    def _discard(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        is_in_use = self._executor.in_transaction or self._turn.locked()
        if is_in_use and os.getpid() == self._process and _has_running_loop():
            _spawn(self._close_in_turn())
        else:
            self._session.disconnect()


def _spawn(call: Call) -> asyncio.Task[None]:
    task = asyncio.create_task(call)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


def _has_running_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
