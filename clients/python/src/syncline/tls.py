"""Shares TLS contexts between connections, because loading the system's certificates takes tens of milliseconds."""

import functools
import os
import ssl

from .errors import ProgrammingError
from .options import Options


def context_for(options: Options) -> ssl.SSLContext | None:
    if not any(address.uses_tls for address in options.addresses):
        return None
    defaults = ssl.get_default_verify_paths()
    paths = [options.ca] if options.ca else [defaults.cafile, defaults.capath]
    try:
        return _load(options.ca, tuple(_file_version(path) for path in paths if path))
    except OSError as cause:
        raise ProgrammingError(f"cannot load certificates from {options.ca}: {cause}") from cause


@functools.lru_cache(maxsize=16)
def _load(ca: str | None, file_versions: object) -> ssl.SSLContext:
    """`file_versions` is part of the cache key, so that new connections notice a replaced CA file."""
    return ssl.create_default_context(cafile=ca)


def _file_version(path: str) -> tuple[int, ...]:
    status = os.stat(path)
    return (status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
