"""Writers that keep what they have merged when the stream loses it, and then choose one history.

The rules for rows are cut down to what makes an order matter: a sum, and keys that only one
transaction can take.
"""

from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import NamedTuple
from zlib import crc32

PATIENCE = 5  # beats that differ before a writer copies another
SILENT_AFTER = 5  # own beats


class Rule(Enum):
    WEIGHT = auto()  # the heavier history wins; without this, the higher count and digest do
    REPEATED = auto()  # a transaction is missed if it comes again after its writer confirmed it
    OTHER_STREAM = auto()  # or if its writer had read another stream
    HARMLESS = auto()  # a missed transaction that applies only breaks a tie
    DOUBT = auto()  # a writer that may lose confirms nothing, and gains no weight
    SHARED_WEIGHT = auto()  # writers that agree take the highest of their weights
    OWN_AGAIN = auto()  # a writer copies a history that lacks only its own transactions
    INSIST = auto()  # or takes its full weight, if it has released one of those


Rules = frozenset[Rule]
ALL_RULES: Rules = frozenset(Rule)

Summary = frozenset[tuple[int, bool]]  # each transaction, and whether it applied; in no order
Weight = tuple[int, int]


class Transaction(NamedTuple):
    id: int
    writer: str
    previous: int | None
    key: str | None  # the key that it takes; without one, it adds 1 to the counter
    seen: Summary
    seen_counter: int
    was_confirmed: bool = False


class Standing(NamedTuple):
    weight: Weight
    summary: Summary

    def rank(self) -> tuple[Weight, int, int]:
        return self.weight, len(self.summary), crc32(repr(sorted(self.summary)).encode())


class Beat(NamedTuple):
    id: int
    writer: str
    standing: Standing
    checkpoint: tuple[int, Standing] | None


@dataclass(frozen=True)
class Merged:
    """A writer's confirmed state, which another writer can copy."""

    summary: Summary = frozenset()
    places: frozenset[Summary] = frozenset({frozenset()})
    counter: int = 0
    keys: frozenset[str] = frozenset()
    missed: Weight = (0, 0)  # the missed transactions that are held, and all of them
    bookmark: int = 0

    def knows(self, transaction: int | None) -> bool:
        verdicts = ((transaction, True), (transaction, False))
        return transaction is None or any(it in self.summary for it in verdicts)

    def weight(self) -> Weight:
        return len(self.summary) - self.missed[0], len(self.summary) - self.missed[1]

    def judge(self, it: Transaction) -> Merged:
        if it.key is None:
            applies = it.seen in self.places or it.seen_counter == self.counter
            changed = replace(self, counter=self.counter + applies)
        else:
            applies = it.key not in self.keys
            changed = replace(self, keys=self.keys | {it.key})
        summary = self.summary | {(it.id, applies)}
        return replace(changed, summary=summary, places=self.places | {summary})


class Comparison(Enum):
    UNKNOWN = auto()
    AGREES = auto()
    AHEAD = auto()
    LACKING = auto()


@dataclass
class Other:
    comparison: Comparison = Comparison.UNKNOWN
    compared_at: int = 0
    differences: int = 0
    silence: int = 0


@dataclass
class Agreement:
    others: dict[str, Other]
    checkpoints: dict[int, Standing] = field(default_factory=dict)
    sent: set[int] = field(default_factory=set)
    has_returned: bool = False

    def connected(self, comparison: Comparison) -> list[str]:
        heard = ((name, it) for name, it in self.others.items() if it.silence <= SILENT_AFTER)
        return [name for name, it in heard if it.comparison is comparison]


class Writer:
    def __init__(self, name: str, names: str, rules: Rules) -> None:
        self.name = name
        self.names = names
        self.rules = rules
        self.merged = Merged()
        self.own: list[Transaction] = []
        self.unpublished = 0  # an index into `own`
        self.released = 0  # so many of `own` cannot be published again
        self.agreement = self.new_agreement()
        self.doubt: Weight | None = None  # the weight when it began
        self.missed_at = 0
        self.told: set[int] = set()  # the transactions whose clients heard "confirmed"

    def new_agreement(self) -> Agreement:
        return Agreement({name: Other() for name in self.names if name != self.name})

    def standing(self) -> Standing:
        weight = self.doubt or self.merged.weight()
        return Standing(weight if Rule.WEIGHT in self.rules else (0, 0), self.merged.summary)

    def write(self, number: int, key: str | None) -> None:
        pending = [it for it in self.own if not self.merged.knows(it.id)]
        counter = self.merged.counter + sum(it.key is None for it in pending)
        previous = self.own[-1].id if self.own else None
        self.own.append(Transaction(number, self.name, previous, key, self.merged.summary, counter))

    def outgoing(self) -> list[Transaction]:
        batch = self.own[max(self.unpublished, self.released) :]
        self.unpublished = len(self.own)
        return [it._replace(was_confirmed=self.merged.knows(it.id)) for it in batch]

    def beat(self, number: int) -> Beat:
        self.agreement.sent.add(number)
        checkpoint = next(reversed(self.agreement.checkpoints.items()), None)
        return Beat(number, self.name, self.standing(), checkpoint)

    def publish_again(self, summary: Summary) -> None:
        """Goes back to the first own transaction that `summary` lacks."""
        known = sum(Merged(summary).knows(it.id) for it in self.own)
        self.unpublished = min(self.unpublished, known)

    def restart(self) -> None:
        """The stream has lost this writer's place."""
        self.agreement = self.new_agreement()
        self.unpublished = 0

    def read(self, number: int, record: Transaction | Beat) -> None:
        if isinstance(record, Beat):
            self.hear(record)
        elif self.merged.knows(record.previous) and not self.merged.knows(record.id):
            self.merge(record)
        self.merged = replace(self.merged, bookmark=number)

    def confirm(self) -> None:
        if self.doubt is None and not self.agreement.connected(Comparison.AHEAD):
            self.told |= {it.id for it in self.own if (it.id, True) in self.merged.summary}

    def merge(self, it: Transaction) -> None:
        is_repeated = it.was_confirmed and Rule.REPEATED in self.rules
        is_foreign = it.seen not in self.merged.places and Rule.OTHER_STREAM in self.rules
        self.merged = self.merged.judge(it)
        if not (is_repeated or is_foreign):
            return
        if it.writer in self.agreement.connected(Comparison.LACKING):
            return
        counts = (it.id, False) in self.merged.summary or Rule.HARMLESS not in self.rules
        held, missed = self.merged.missed
        self.merged = replace(self.merged, missed=(held + counts, missed + 1))
        self.missed_at = len(self.merged.summary)
        if counts:
            self.begin_doubt()

    def begin_doubt(self) -> None:
        if {Rule.WEIGHT, Rule.DOUBT} <= self.rules:
            self.doubt = self.standing().weight

    def hear(self, beat: Beat) -> None:
        agreement = self.agreement
        if beat.id in agreement.sent:
            agreement.has_returned = True
            for other in agreement.others.values():
                other.silence += 1
        if agreement.has_returned:
            agreement.checkpoints[beat.id] = self.standing()
        if beat.writer != self.name:
            self.compare(beat)
        elif beat.id in agreement.sent:
            self.publish_again(self.merged.summary)

        if agreement.connected(Comparison.AHEAD):
            self.begin_doubt()
        elif all(map(self.is_settled, agreement.others.values())):
            self.doubt = None

    def is_settled(self, other: Other) -> bool:
        is_compared = other.comparison is not Comparison.UNKNOWN
        return other.silence > SILENT_AFTER or (is_compared and other.compared_at >= self.missed_at)

    def compare(self, beat: Beat) -> None:
        now = self.standing()
        pair = None
        if beat.standing.summary == now.summary:
            pair = beat.standing, now
        elif beat.checkpoint and beat.checkpoint[0] in self.agreement.checkpoints:
            pair = beat.checkpoint[1], self.agreement.checkpoints[beat.checkpoint[0]]

        has_more = len(beat.standing.summary) > len(now.summary)
        is_heavier = beat.standing.weight > now.weight if Rule.WEIGHT in self.rules else has_more
        if is_heavier and (has_more or pair is None):
            comparison = Comparison.AHEAD
        elif pair is None:
            comparison = Comparison.UNKNOWN
        elif pair[0].summary == pair[1].summary:
            comparison = Comparison.AGREES
            self.share_weight(pair[0])
        else:
            comparison = Comparison.AHEAD if pair[0].rank() > pair[1].rank() else Comparison.LACKING

        differs = comparison in (Comparison.AHEAD, Comparison.LACKING)
        differences = self.agreement.others[beat.writer].differences + 1 if differs else 0
        compared_at = len(pair[1].summary) if pair else 0
        self.agreement.others[beat.writer] = Other(comparison, compared_at, differences)
        if differences.bit_count() == 1:
            self.publish_again(beat.standing.summary)

    def share_weight(self, theirs: Standing) -> None:
        count = len(theirs.summary)
        if Rule.SHARED_WEIGHT in self.rules and count >= self.missed_at:
            missed = min(self.merged.missed, (count - theirs.weight[0], count - theirs.weight[1]))
            self.merged = replace(self.merged, missed=missed)
            self.doubt = self.doubt and max(self.doubt, theirs.weight)

    def sources(self) -> list[str]:
        ahead = self.agreement.connected(Comparison.AHEAD)
        return [name for name in ahead if self.agreement.others[name].differences >= PATIENCE]

    def copy(self, theirs: Merged) -> bool:
        """Refuses to give up a transaction that this writer cannot publish again."""
        lacking = {number for number, _ in self.merged.summary if not theirs.knows(number)}
        if Rule.OWN_AGAIN in self.rules:
            lacking -= {it.id for it in self.own[self.released :]}
        if Rule.INSIST in self.rules and any(it.id in lacking for it in self.own[: self.released]):
            self.merged = replace(self.merged, missed=(0, 0))
            self.doubt = self.doubt and self.merged.weight()
        if lacking:
            return False
        self.merged = theirs
        self.agreement = self.new_agreement()
        self.doubt = None
        self.missed_at = 0
        self.publish_again(theirs.summary)
        return True
