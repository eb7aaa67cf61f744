"""Finds faults from values and from what clients saw. It never reads marks or stamps."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from application import ADDRESSES, MONEY
from client import COUNTED_TABLES, TOTAL
from data import (
    CLOCK_TOLERANCE,
    SECOND,
    UNIQUE,
    VERSIONS,
    Record,
    State,
    Table,
    Text,
    Values,
    references,
)


class Report(NamedTuple):
    """What a client saw itself do."""

    wrote: set[Text]
    removed: set[Text]
    dismissed: set[Text]  # versions that it knew, of rows whose versions it overwrote or removed
    resolved: set[Text]  # those of them that were listed and confirmed
    hits: int


class Confirmed(NamedTuple):
    report: Report
    record: Record


def texts(rows: Iterable[Values]) -> set[Text]:
    return {value for values in rows for value in values.values() if isinstance(value, Text)}


def shown_texts(state: State) -> set[Text]:
    return texts(row.values for row in state.all_rows())


def listed_texts(state: State) -> set[Text]:
    rows = state.tables[state.users].rows.values()
    return {version.value for row in rows for version in row.versions}


def invariant_faults(state: State) -> Iterator[str]:
    """Checks what must hold at every place in the stream."""
    tables = state.tables
    if sum(row.values["balance"] for row in tables["accounts"].rows.values()) != MONEY:
        yield "money came or went"

    counted = sum(len(tables[name].rows) for name in (*COUNTED_TABLES, "events"))
    if tables["totals"].rows[TOTAL].values["count"] != counted:
        yield "a count is wrong"
    lines = Counter(row.values["order"].value for row in tables["lines"].rows.values())
    for key, order in tables["orders"].rows.items():
        if order.values["count"] != lines[key]:
            yield "a count is wrong"
        if (order.values["city"], order.values["country"]) not in ADDRESSES:
            yield "an address is mixed"

    users = tables[state.users].rows.values()
    for column in UNIQUE:
        if len({row.values[column] for row in users}) != len(users):
            yield "a UNIQUE value repeats"

    for table in tables.values():
        for row in table.rows.values():
            yield from row_faults(state, table, row.values)


def row_faults(state: State, table: Table, values: Values) -> Iterator[str]:
    for reference in references(values):
        parent = state.find(state.parent(reference))
        if parent is None:
            yield "a child has no parent"
        elif reference.owner and parent.values["born"].owner != reference.owner:
            yield "a child is under another parent"
    for column, value in values.items():
        if isinstance(value, Text):
            if value.owner != values["born"].owner:
                yield "a value is in another row"
            if value.meaning != table.columns.get(column):
                yield "a value is in another column or format"


def accounting_faults(state: State, confirmed: list[Confirmed], is_calm: bool) -> Iterator[str]:
    """Accounts for every value at the end. A calm history has no late transactions."""
    reports = [it.report for it in confirmed]
    shown = shown_texts(state)
    listed = listed_texts(state)
    written = {text: it.record for it in confirmed for text in it.report.wrote}
    removed = {text for report in reports for text in report.removed}
    dismissed = {text for report in reports for text in report.dismissed}

    for text in written.keys() - shown - listed - removed - dismissed:
        if text.meaning == VERSIONS:
            yield "a version is lost"
        elif not any(may_overwrite(other, text, written) for other in written):
            yield "a confirmed value is lost"
    if (shown | listed) - written.keys():
        yield "a held value is there"
    if shown & removed:
        yield "a removed value is there"
    if is_calm and any(listed & report.resolved for report in reports):
        yield "a resolved version is listed"
    hits = sum(row.values.get("hits", 0) for row in state.all_rows())
    if hits != sum(report.hits for report in reports):
        yield "a counter is wrong"


def may_overwrite(winner: Text, loser: Text, written: dict[Text, Record]) -> bool:
    """Whether both are for one cell, and the winner can count as the later write."""
    if winner == loser or winner.owner != loser.owner or winner.meaning != loser.meaning:
        return False
    # No clock counts for more than the tolerance beyond the queue's.
    limit = written[winner].arrival + CLOCK_TOLERANCE + SECOND
    latest = min(written[winner].message.time, limit)
    earliest = min(written[loser].message.time, written[loser].arrival)
    return latest >= earliest
