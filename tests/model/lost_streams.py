"""Histories in which the stream is lost while some of two to five writers are away."""

import random
from collections.abc import Callable

from recovery import Beat, Rules, Transaction, Writer

SETTLING_SECONDS = 40


class Group:
    def __init__(self, seed: int, rules: Rules, fewest: int = 2) -> None:
        self.dice = random.Random(seed)
        self.names = "abcde"[: self.dice.randint(fewest, 5)]
        self.writers = {name: Writer(name, self.names, rules) for name in self.names}
        self.stream: list[tuple[int, Transaction | Beat]] = []
        self.numbers = 0
        self.faults: set[str] = set()
        self.copied: set[str] = set()  # the writers that took another history
        self.mute = ""  # the writers whose transactions the queue drops
        self.run(2, self.names)

    def number(self) -> int:
        self.numbers += 1
        return self.numbers

    def split(self) -> tuple[str, str]:
        """Returns two sets of writers, neither of them empty."""
        names = "".join(self.dice.sample(self.names, len(self.names)))
        cut = self.dice.randint(1, len(names) - 1)
        return names[:cut], names[cut:]

    def some(self, names: str) -> str:
        return "".join(name for name in names if self.dice.random() < 0.5)

    def write(self, name: str, is_harmless: bool = False) -> None:
        number = self.number()
        contested = f"contested {number // 20}"
        key = str(number) if is_harmless else self.dice.choice([None, None, contested])
        self.writers[name].write(number, key)

    def publish(self, writer: Writer) -> None:
        batch = writer.outgoing()
        if writer.name not in self.mute:
            self.stream += [(self.number(), it) for it in batch]

    def read(self, writer: Writer) -> None:
        numbers = [0, *(number for number, _ in self.stream)]
        place = numbers.index(writer.merged.bookmark) if writer.merged.bookmark in numbers else None
        if place is None:
            writer.restart()
        for number, record in self.stream[place:]:
            writer.read(number, record)
        writer.confirm()

    def run(self, seconds: int, connected: str, writing: str = "", harmless: bool = False) -> None:
        """Each second has a beat of every connected writer, amid writes, publications and reads."""
        for _ in range(seconds):
            steps = [("write", name) for name in writing for _ in range(self.dice.randint(1, 3))]
            steps += [(step, name) for name in connected for step in ("publish", "read", "read")]
            steps += [("beat", name) for name in connected]
            self.dice.shuffle(steps)
            for step, name in steps:
                self.take_step(step, self.writers[name], harmless)
            for name in connected:
                self.copy_if_behind(self.writers[name], connected)

    def take_step(self, step: str, writer: Writer, is_harmless: bool) -> None:
        if step == "write":
            self.write(writer.name, is_harmless)
        elif step == "read":
            self.read(writer)
        else:
            self.publish(writer)
        if step == "beat":
            number = self.number()
            self.stream.append((number, writer.beat(number)))

    def copy_if_behind(self, writer: Writer, connected: str) -> None:
        self.read(writer)
        for source in writer.sources():
            if source in connected and writer.copy(self.writers[source].merged):
                self.copied.add(writer.name)
                return

    def lose_stream(self, read_by: str = "") -> None:
        for name in read_by:
            self.read(self.writers[name])
        del self.stream[self.dice.choice([0, self.dice.randint(0, len(self.stream))]) :]

    def expect_equal(self, names: str) -> None:
        if len({self.writers[name].merged.summary for name in names}) > 1:
            self.faults.add("writers differ")

    def finish(self, promised_by: str = "") -> set[str]:
        """Every transaction must be applied or held, and what `promised_by` confirmed must apply."""
        self.mute = ""
        self.run(SETTLING_SECONDS, self.names)
        self.expect_equal(self.names)
        for writer in self.writers.values():
            if not all(writer.merged.knows(it.id) for it in writer.own):
                self.faults.add("a transaction is lost")
            if writer.doubt is not None:
                self.faults.add("a writer confirms nothing")
            is_kept = all((number, True) in writer.merged.summary for number in writer.told)
            if writer.name in promised_by and not is_kept:
                self.faults.add("a confirmed transaction is undone")
        return self.faults


def miss_a_part(group: Group, staying: str, offline: str = "") -> None:
    """Only `staying` are connected, and they have read all that the stream loses."""
    group.run(group.dice.randint(1, 4), staying, staying + offline)
    group.lose_stream(read_by=staying)
    group.run(2, staying)
    group.run(group.dice.randint(0, 4), staying, staying + offline)


def idle_writers_return(seed: int, rules: Rules) -> set[str]:
    """They come back one by one, and agree with each other, perhaps as a majority."""
    group = Group(seed, rules)
    staying, away = group.split()
    miss_a_part(group, staying)
    for count in range(len(away)):
        group.run(group.dice.randint(0, 8), staying + away[: count + 1])
    faults = group.finish(promised_by=group.names)
    return faults | ({"a writer is overruled"} if group.copied & set(staying) else set())


def busy_writers_return(seed: int, rules: Rules) -> set[str]:
    """They have written while they were away, and go on writing."""
    group = Group(seed, rules)
    staying, away = group.split()
    miss_a_part(group, staying, offline=group.some(away))
    group.run(group.dice.randint(1, 10), group.names, away + group.some(staying))
    return group.finish(promised_by=group.names)


def writers_return_with_a_lost_tail(seed: int, rules: Rules) -> set[str]:
    """The others never read that tail, and have confirmed much more since."""
    group = Group(seed, rules)
    staying, away = group.split()
    group.run(1, away, away[0])
    group.stream.clear()
    group.run(12, staying, staying + group.some(away))
    group.run(1, staying)
    for count in range(len(away)):
        group.run(group.dice.randint(0, 8), staying + away[-count - 1 :])
    return group.finish(promised_by=staying)


def a_harmless_loss_comes_first(seed: int, rules: Rules) -> set[str]:
    """Writers that have caught up by themselves must not be at a disadvantage in the next loss."""
    group = Group(seed, rules)
    first, second = group.split()
    group.run(25, first, first[0])
    group.lose_stream(read_by=first)
    group.run(12, group.names)
    group.copied.clear()
    miss_a_part(group, second)
    faults = group.finish(promised_by=group.names)
    return faults | ({"a writer is overruled"} if group.copied & set(second) else set())


def two_writers_take_one_key(seed: int, rules: Rules) -> set[str]:
    """Neither had seen the other's transaction, so nothing but the repeat shows the loss."""
    group = Group(seed, rules, fewest=3)
    for name in "ab":
        group.writers[name].write(group.number(), "contested")
    group.run(3, "ab")
    group.lose_stream(read_by="ab")
    # Both repeats precede the first beat, which would tell the others that they are behind.
    for name in group.dice.sample("ab", 2):
        group.read(group.writers[name])
        group.publish(group.writers[name])
    group.run(2, "ab")
    return group.finish(promised_by=group.names)


def only_a_reader_has_the_tail(seed: int, rules: Rules) -> set[str]:
    """Its writer stays away. The reader has applied all that the others wrote, so they copy it."""
    group = Group(seed, rules, fewest=3)
    gone, reader, others = group.names[0], group.names[1], group.names[2:]
    group.run(2, gone + reader, gone)
    group.stream.clear()
    group.run(10, others, others, harmless=True)
    group.run(SETTLING_SECONDS, reader + others)
    group.expect_equal(reader + others)
    return group.finish()


def the_queue_drops_what_a_returning_writer_repeats(seed: int, rules: Rules) -> set[str]:
    """It copies the others' rows all the same, and its own transactions follow later."""
    group = Group(seed, rules)
    returning, staying = group.names[0], group.names[1:]
    group.run(2, returning, returning)
    group.stream.clear()
    group.run(25, staying, staying)
    group.mute = returning
    group.run(20, group.names)
    group.expect_equal(group.names)
    return group.finish(promised_by=staying)


def a_new_writer_begins_on_the_lost_stream(seed: int, rules: Rules) -> set[str]:
    """It writes more than the others have, but their transactions can never reach it."""
    group = Group(seed, rules)
    new, old = group.names[0], group.names[1:]
    group.run(1, old, old[0])
    group.run(2, old)
    for name in old:
        group.writers[name].released = len(group.writers[name].own)
    group.stream.clear()
    group.run(12, new, new)
    return group.finish(promised_by=old)


def each_writer_misses_a_part(seed: int, rules: Rules) -> set[str]:
    """Nothing that was confirmed is safe here, but what loses must be held."""
    group = Group(seed, rules)
    for _ in range(group.dice.randint(2, 6)):
        group.run(group.dice.randint(1, 8), group.some(group.names), group.some(group.names))
        if group.dice.random() < 0.7:
            group.lose_stream()
    return group.finish()


STORIES: tuple[Callable[[int, Rules], set[str]], ...] = (
    idle_writers_return,
    busy_writers_return,
    writers_return_with_a_lost_tail,
    a_harmless_loss_comes_first,
    two_writers_take_one_key,
    only_a_reader_has_the_tail,
    the_queue_drops_what_a_returning_writer_repeats,
    a_new_writer_begins_on_the_lost_stream,
    each_writer_misses_a_part,
)
