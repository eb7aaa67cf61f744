"""A row that can be indexed by column name."""

# Without this, `inspect.signature` fails on a name that is imported only for type checkers.
from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .cursor import BaseCursor


class Row(Sequence[Any]):
    """A `row_factory` like `sqlite3.Row`, which accepts only the cursors of `sqlite3`."""

    __slots__ = ("_description", "_values")

    def __init__(self, cursor: BaseCursor, values: tuple[Any, ...], /) -> None:
        self._description = cursor.description or ()
        self._values = values

    def keys(self) -> list[str]:
        return [column[0] for column in self._description]

    def __getitem__(self, key: int | slice | str) -> Any:
        if not isinstance(key, str):
            return self._values[key]
        for column, value in zip(self._description, self._values, strict=True):
            # SQLite ignores the case of ASCII letters only.
            if column[0] == key or (key.isascii() and column[0].lower() == key.lower()):
                return value
        raise IndexError("No item with that key")

    def __len__(self) -> int:
        return len(self._values)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._values)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Row):
            return NotImplemented
        return self._description == other._description and self._values == other._values

    def __hash__(self) -> int:
        return hash((self._description, self._values))

    def __repr__(self) -> str:
        return f"<syncline.Row {dict(zip(self.keys(), self._values, strict=True))!r}>"
