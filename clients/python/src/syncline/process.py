"""A lock that is safe across fork()."""

import os
import threading
from contextlib import AbstractContextManager

_locks: dict[int, AbstractContextManager[bool]] = {}


def process_lock() -> AbstractContextManager[bool]:
    """For short sections that never wait. A child gets its own lock, because its copy of the parent's may be held."""
    return _locks.setdefault(os.getpid(), threading.RLock())
