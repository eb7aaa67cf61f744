"""Adapters turn Python objects into SQLite's values, and converters turn them back. Both work as in `sqlite3`."""

import datetime
import re
import sqlite3
from collections.abc import Callable
from typing import Any

PARSE_DECLTYPES = 1
PARSE_COLNAMES = 2

PrepareProtocol = sqlite3.PrepareProtocol
Converter = Callable[[bytes], Any]

adapters: dict[type, Callable[[Any], Any]] = {}
converters: dict[str, Converter] = {}

_TYPE_IN_NAME = re.compile(r"\[([^\[\]]*)\]")
_END_OF_TYPE = re.compile(r"[ (]")


def register_adapter(python_type: type, adapter: Callable[[Any], Any], /) -> None:
    """Binds parameters of exactly this type as what `adapter` returns."""
    adapters[python_type] = adapter


def register_converter(type_name: str, converter: Converter, /) -> None:
    """Passes the values of this SQL type to `converter`, as bytes, on connections with `detect_types`."""
    converters[type_name.upper()] = converter


def adapt(value: Any) -> Any:
    """Returns what a parameter is bound as. A value without an adapter is returned unchanged."""
    adapter = adapters.get(type(value))
    if adapter is not None:
        return adapter(value)
    if hasattr(value, "__conform__"):
        adapted = value.__conform__(PrepareProtocol)
        if adapted is not None:
            return adapted
    return value


def column_name(name: str, detect_types: int) -> str:
    """Removes the type from a name such as `created [timestamp]`."""
    if detect_types & PARSE_COLNAMES and "[" in name:
        return name.partition("[")[0].removesuffix(" ")
    return name


def type_names(name: str, declared_type: str | None, detect_types: int) -> list[str]:
    """The keys of `converters` that apply to a column. The last one that is registered wins."""
    names = []
    if detect_types & PARSE_DECLTYPES and declared_type:
        names.append(_END_OF_TYPE.split(declared_type, maxsplit=1)[0].upper())
    if detect_types & PARSE_COLNAMES and (named := _TYPE_IN_NAME.search(name)):
        names.append(named[1].upper())
    return names


def convert(converter: Converter, value: object) -> Any:
    if value is None:
        return None
    data = value if isinstance(value, bytes) else str(value).encode()
    # sqlite3 gives None for an empty value too.
    return converter(data) if data else None


def _convert_timestamp(data: bytes) -> datetime.datetime:
    seconds, _, fraction = data.decode().partition(".")
    microsecond = int(fraction[:6].ljust(6, "0"))
    return datetime.datetime.fromisoformat(seconds).replace(microsecond=microsecond)


register_adapter(datetime.date, datetime.date.isoformat)
register_adapter(datetime.datetime, lambda moment: moment.isoformat(" "))
register_converter("date", lambda data: datetime.date.fromisoformat(data.decode()))
register_converter("timestamp", _convert_timestamp)
