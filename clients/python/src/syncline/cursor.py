"""The DB-API cursor."""

# Without this, `inspect.signature` fails on a name that is imported only for type checkers.
from __future__ import annotations

import functools
import itertools
import operator
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from . import adapters, encode
from .callers import attributed
from .decode import Result
from .errors import ProgrammingError
from .statement import Kind, classify

if TYPE_CHECKING:
    from .connection import BaseConnection, Connection

Parameters = Sequence[Any] | Mapping[str, Any]
RowFactory = Callable[[Any, tuple[Any, ...]], Any]
Description = tuple[tuple[str, None, None, None, None, None, None], ...]

_name_and_type = operator.itemgetter("name", "decltype")


class BaseCursor:
    """What the blocking cursor and the asyncio cursor share. The coroutines run under the connection's lock."""

    def __init__(self, connection: BaseConnection, /) -> None:
        self.connection = connection
        self.arraysize = 1
        self.row_factory: RowFactory | None = None
        self.description: Description | None = None
        self.rowcount = -1
        self.lastrowid: int | None = None
        self._rows: Iterator[tuple[Any, ...]] = iter(())
        self._is_closed = False

    @property
    def _may_be_shared(self) -> bool:
        return self.connection._may_be_shared

    async def _execute(self, sql: str, parameters: Parameters) -> None:
        self._reset()
        connection = self.connection
        statement = classify(sql)
        arguments = encode.arguments(statement, parameters)
        connection._trace(sql)
        result = await connection._executor.execute(statement, arguments, connection._begin)
        self.lastrowid = connection._executor.last_insert_rowid
        if statement.kind is Kind.DML:
            self.rowcount = result.affected_rows
        if result.columns:
            self._take_rows(result)

    async def _execute_many(self, sql: str, parameters: Iterable[Parameters]) -> None:
        self._reset()
        connection = self.connection
        statement = classify(sql)
        if statement.kind not in (Kind.DML, Kind.OTHER):
            raise ProgrammingError("executemany() can only execute DML statements.")
        rows = (encode.arguments(statement, row) for row in parameters)
        is_dml = statement.kind is Kind.DML
        connection._trace(sql)
        changed = await connection._executor.execute_many(statement, rows, connection._begin if is_dml else None)
        if is_dml:
            self.rowcount = changed

    async def _execute_script(self, script: str) -> None:
        self._reset()
        self.connection._trace(script)
        await self.connection._executor.execute_script(script)

    def _close(self) -> None:
        self._is_closed = True
        self._rows = iter(())

    def _fetch(self, size: int | None) -> list[Any]:
        """A negative size fetches all rows."""
        self._check_usable()
        if size is None:
            size = self.arraysize
        rows = itertools.islice(self._rows, size) if size >= 0 else self._rows
        if self.row_factory is None:
            return list(rows)
        return [self.row_factory(self, row) for row in rows]

    def _check_usable(self) -> None:
        if self._is_closed:
            raise ProgrammingError("Cannot operate on a closed cursor.")
        self.connection._check_usable()

    def _reset(self) -> None:
        # The connection may have been closed while this call waited for the lock.
        self.connection._check_open()
        self.description = None
        self.rowcount = -1
        self._rows = iter(())

    def _take_rows(self, result: Result) -> None:
        self.description, types = _describe(tuple(map(_name_and_type, result.columns)), self.connection._detect_types)
        # Converters are not cached, because the application may register one at any time.
        registered = {index: adapters.converters[name] for index, name in types if name in adapters.converters}
        # As in sqlite3, registering None turns a converter off.
        converters = {index: converter for index, converter in registered.items() if converter is not None}
        text_factory = self.connection.text_factory
        if converters or text_factory is not str:
            self._rows = map(functools.partial(_convert_row, converters, text_factory), result.rows)
        else:
            self._rows = iter(result.rows)


class Cursor(BaseCursor):
    """Runs statements and holds their rows.

    `execute` receives the whole result, so an application may fetch slowly without keeping a snapshot open at the node.
    """

    connection: Connection

    @attributed
    def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        self._check_usable()
        self.connection._run(self._execute(sql, parameters))
        return self

    @attributed
    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Cursor:
        """Sends all rows in one request, or in several if they exceed the node's limits."""
        self._check_usable()
        self.connection._run(self._execute_many(sql, parameters))
        return self

    @attributed
    def executescript(self, script: str, /) -> Cursor:
        """Commits the open transaction, then runs the statements up to the first that fails."""
        self._check_usable()
        self.connection._run(self._execute_script(script))
        return self

    def fetchone(self) -> Any:
        return next(self, None)

    def fetchmany(self, size: int | None = None) -> list[Any]:
        return self._fetch(size)

    def fetchall(self) -> list[Any]:
        return self._fetch(-1)

    def close(self) -> None:
        self._close()

    def setinputsizes(self, sizes: object, /) -> None:
        """Required by DB-API. Does nothing."""

    def setoutputsize(self, size: object, column: object = None, /) -> None:
        """Required by DB-API. Does nothing."""

    def __iter__(self) -> Cursor:
        return self

    def __next__(self) -> Any:
        self._check_usable()
        row = next(self._rows)
        return row if self.row_factory is None else self.row_factory(self, row)


@functools.lru_cache(maxsize=128)
def _describe(
    columns: tuple[tuple[str, str | None], ...], detect_types: int
) -> tuple[Description, Sequence[tuple[int, str]]]:
    """Returns the description, and the type names that can select a converter, each with its column's index."""
    description = []
    types = []
    for index, (name, declared_type) in enumerate(columns):
        description.append((adapters.column_name(name, detect_types), None, None, None, None, None, None))
        types += [(index, type_name) for type_name in adapters.type_names(name, declared_type, detect_types)]
    return tuple(description), types


def _convert_row(
    converters: dict[int, adapters.Converter], text_factory: Callable[[bytes], Any], row: tuple[Any, ...]
) -> tuple[Any, ...]:
    values = list(row)
    for index, converter in converters.items():
        values[index] = adapters.convert(converter, row[index])
    if text_factory is not str:
        for index, value in enumerate(row):
            if isinstance(value, str) and index not in converters:
                values[index] = text_factory(value.encode())
    return tuple(values)
