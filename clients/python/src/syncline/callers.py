"""Finds out on whose behalf a method of a connection runs.

A caller is an asyncio task, a job of a thread pool, or else a thread. An application often runs one piece of work in
several of those, so two rules connect them:

1. A call belongs to the caller that looks the method up. In `wait_for(db.commit(), 5)` and `to_thread(db.commit)`,
   that is the task that waits, not the task or thread that runs the method.
2. If the application hands over a function of its own, that function is a new caller. Its context shows which callers
   it descends from, and `Caller.relation_to` infers from that whose work it may continue.

The second rule is a guess. A task shows up in the context only after it has used a connection itself, and a thread
that takes over from another running thread looks exactly like a thread that shares the connection.
"""

import contextlib
import enum
import functools
import inspect
import itertools
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from types import FrameType, FunctionType, MethodType
from typing import Any, NamedTuple, cast

_POOL_MODULES = ("concurrent.futures.thread", "anyio._backends._asyncio")

_clock = itertools.count(1)


class Relation(enum.Enum):
    """Whether a caller continues the work of a writer."""

    SAME = enum.auto()
    POSSIBLE = enum.auto()
    NONE = enum.auto()


class Caller:
    def __init__(self, runner: Any, inherited: Origin | None) -> None:
        """`runner` is a task, the future of a job, or a thread."""
        self._runner = weakref.ref(runner)
        self.first_seen = next(_clock)
        self.last_write = 0
        """The time of the last call that wrote in a transaction."""
        self.has_own_work = False
        """Whether it has done anything but control the transaction."""
        self.was_cancelled = False
        # Nearest first, each with the time of its last call before it started the next. The references are weak, since
        # tasks that start their successors would form an endless chain.
        self._ancestors: list[tuple[weakref.ref[Caller], int]] = []
        if inherited is not None:
            lineage = [inherited, *inherited.caller._running_ancestors()]
            self._ancestors = [(weakref.ref(caller), time) for caller, time in lineage if not caller.has_ended]
        self.is_task = hasattr(runner, "get_coro")
        # Only a task can be cancelled while it runs.
        if self.is_task:
            runner.add_done_callback(self._note_cancellation)

    @property
    def has_ended(self) -> bool:
        runner = self._runner()
        if isinstance(runner, threading.Thread):
            return not runner.is_alive()
        return runner is None or runner.done()

    @property
    def runs_here(self) -> bool:
        return self._runner() is _current_runner()

    @property
    def heir(self) -> Caller | None:
        """The nearest ancestor that still runs."""
        return next((caller for caller, _ in self._running_ancestors()), None)

    def relation_to(self, writer: Caller) -> Relation:
        """A caller may continue a writer that has ended, or one that started it after its last write.

        If it does nothing but control the transaction, it acts for the caller that started it.
        """
        has_ended = writer.has_ended
        owner = writer.heir if has_ended else writer
        if self in (writer, owner):
            return Relation.SAME
        parent = self.heir
        if not self.has_own_work and parent is not None and parent is not owner:
            return parent.relation_to(writer)
        ancestors = dict(self._running_ancestors())
        if has_ended:
            # A caller that was known before the writer, and had started it, would be its heir.
            may_continue = owner is None or (owner in ancestors and self.first_seen > writer.first_seen)
        else:
            may_continue = ancestors.get(writer, 0) >= writer.last_write > 0
        if not may_continue:
            return Relation.NONE
        return Relation.POSSIBLE if self.has_own_work else Relation.SAME

    def _running_ancestors(self) -> Iterator[Origin]:
        for reference, time in self._ancestors:
            caller = reference()
            if caller is not None and not caller.has_ended:
                yield Origin(caller, time)

    def _note_cancellation(self, task: Any) -> None:
        self.was_cancelled = task.cancelled()


class Origin(NamedTuple):
    """Who made a call, and when."""

    caller: Caller
    time: int


_callers: weakref.WeakKeyDictionary[Any, Caller] = weakref.WeakKeyDictionary()
_last_call: ContextVar[Origin | None] = ContextVar("syncline_last_call", default=None)
_running_call: ContextVar[Origin | None] = ContextVar("syncline_running_call", default=None)


def current_origin() -> Origin:
    origin = _running_call.get()
    if origin is None:
        origin = Origin(_caller_of(_current_runner()), next(_clock))
        _last_call.set(origin)
    return origin


def _caller_of(runner: Any) -> Caller:
    caller = _callers.get(runner)
    if caller is None:
        caller = _callers[runner] = Caller(runner, _last_call.get())
    return caller


def attributed[Method: Callable[..., Any]](method: Method) -> Method:
    """Makes a call of the method belong to the caller that looks it up. The class must have `_may_be_shared`."""
    return cast(Method, _AttributedMethod(method))


class _AttributedMethod:
    # `inspect` and `unittest.mock` must still take it for a function.
    __class__ = FunctionType  # type: ignore[assignment]

    def __init__(self, method: Callable[..., Any]) -> None:
        self.__wrapped__ = method
        self.__doc__ = method.__doc__
        self._bind = _bind_async if inspect.iscoroutinefunction(method) else _bind_blocking

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__wrapped__, name)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self.__wrapped__(*args, **kwargs)

    def __get__(self, instance: Any, owner: type | None = None) -> Any:
        method = self.__wrapped__
        if instance is None:
            return method
        if instance._may_be_shared and _running_call.get() is None:
            method = functools.update_wrapper(self._bind(method, [current_origin()]), method)
        return MethodType(method, instance)


def _bind_blocking(method: Callable[..., Any], unused: list[Origin]) -> Callable[..., Any]:
    def call(*args: Any, **kwargs: Any) -> Any:
        with _running(unused):
            return method(*args, **kwargs)

    return call


def _bind_async(method: Callable[..., Any], unused: list[Origin]) -> Callable[..., Any]:
    async def call(*args: Any, **kwargs: Any) -> Any:
        with _running(unused):
            return await method(*args, **kwargs)

    return call


@contextlib.contextmanager
def _running(unused: list[Origin]) -> Iterator[None]:
    """A look-up counts for one call, because anybody may use a method that the application has stored."""
    try:
        origin = unused.pop()
    except IndexError:
        origin = current_origin()
    token = _running_call.set(origin)
    try:
        yield
    finally:
        # The garbage collector closes an abandoned coroutine in another context.
        with contextlib.suppress(ValueError):
            _running_call.reset(token)


def _current_runner() -> Any:
    return _current_task() or _current_job() or threading.current_thread()


def _current_task() -> Any:
    try:
        return sys.modules["asyncio"].current_task()
    except KeyError, AttributeError, RuntimeError:
        # The program has not imported asyncio, is importing it, or runs no event loop in this thread.
        return None


def _current_job() -> Any:
    """The future of the job that this thread runs for a pool. Only the stack shows it, and only for known pools."""
    if threading.current_thread() is threading.main_thread():
        return None
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        if frame.f_globals.get("__name__") in _POOL_MODULES:
            variables = frame.f_locals
            future = variables.get("future") or getattr(variables.get("self"), "future", None)
            if hasattr(future, "done"):
                return future
        frame = frame.f_back
    return None


SOLE_USER = Origin(Caller(threading.main_thread(), None), 0)
"""The origin of every call on a connection that a framework lends to one user at a time."""
