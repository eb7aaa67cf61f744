"""What a node reports about held transactions."""

from dataclasses import dataclass
from typing import Any, Literal

from .. import decode

Values = dict[str, Any]
"""A row, by column name."""


@dataclass(frozen=True)
class Clash:
    """Another row that has the same values in the UNIQUE `columns`."""

    columns: list[str]
    row: Values


@dataclass(frozen=True)
class Change:
    """What a transaction did to one row."""

    table: str
    operation: Literal["insert", "update", "delete"]
    key: list[str]
    """The names of the key's columns."""
    old: Values | None
    new: Values | None
    current: Values | None
    """The row that has this key now. It need not be the row that the transaction's writer saw."""
    clashes: list[Clash]


@dataclass(frozen=True)
class Hazard:
    """What a replay would do that the transaction's writer did not intend."""

    kind: str
    reason: str


@dataclass(frozen=True)
class Entry:
    id: int
    reason: str
    writer: str | None
    """None for a commit that a failover or restore has undone."""
    changes: list[Change]
    hazards: list[Hazard]


@dataclass(frozen=True)
class ListedEntry:
    id: int
    reason: str
    writer: str | None
    tables: list[str]
    group: int
    """The id of the entry whose conflict caused this one, which may be the entry itself."""
    builds_on: list[int]
    """The ids of the held entries that must be decided first."""


@dataclass(frozen=True)
class RemainingEntry:
    """An entry that a bulk replay has skipped."""

    id: int
    group: int
    kind: str
    reason: str
    hint: str


@dataclass(frozen=True)
class ReplayReport:
    replayed: list[int]
    decided_elsewhere: list[int]
    remaining: list[RemainingEntry]


def parse_entry(item: Any) -> Entry:
    changes = [_change(row) for row in item.get("rows", ())]
    hazards = [Hazard(hazard["kind"], hazard["reason"]) for hazard in item.get("hazards", ())]
    return Entry(item["id"], item["reason"], item["writer"], changes, hazards)


def parse_list(document: Any) -> tuple[list[ListedEntry], str]:
    entries = [
        ListedEntry(item["id"], item["reason"], item["writer"], item["tables"], item["group"], item["builds_on"])
        for item in document["held"]
    ]
    return entries, document["state"]


def parse_report(report: Any) -> ReplayReport:
    remaining = [
        RemainingEntry(item["id"], item["group"], item["kind"], item["reason"], item["hint"])
        for item in report["remaining"]
    ]
    return ReplayReport(report["replayed"], report["decided_elsewhere"], remaining)


def _change(item: Any) -> Change:
    return Change(
        table=item["table"],
        operation=item["op"],
        key=item["key"],
        old=item["old"] and _values(item["old"]),
        new=item["new"] and _values(item["new"]),
        current=item["current"] and _values(item["current"]),
        clashes=[Clash(clash["columns"], _values(clash["row"])) for clash in item["clashes"]],
    )


def _values(row: Any) -> Values:
    return {column: decode.value(value) for column, value in row.items()}
