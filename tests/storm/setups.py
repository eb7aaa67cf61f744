"""A setup is a preset, some features and a list of steps. A seed draws one, and a line of text describes one."""

import random
from dataclasses import dataclass
from typing import NamedTuple

from actions import ACTIONS
from faults import FAULTS
from known import KNOWN_FAULTS

PRESETS = {"readers": 1, "leader": 2, "quorum": 4, "relay": 1, "writers": 1.5, "mirror": 1.5}  # with their weights
# Each feature with what it needs. A condition refers only to the preset and to features above it.
FEATURES = {
    # One node runs the last release. "!previous", here or at an action, avoids a fault that was fixed since then.
    # Remove those conditions after the next release.
    "previous": "",
    "placed": "quorum",
    "fourth_node": "quorum",
    "concurrent": "!mirror",
    "backup": "",
    "bucket": "backup",
    "queue": "!relay !writers !placed",
    "copy_file": "!placed !readers",
    "secure": "",
    "websocket": "",
    "locks": "!mirror !writers",
    "spanning": "!mirror !writers",
}
STEPS = 6

FIXED = [
    "readers backup queue locks websocket: undo_delete+twice adopt_edit vacuum+kill restore_past",
    "leader concurrent copy_file secure: adopt_edit+isolate rotate_secrets migrate+kill+twice clone_disk",
    "quorum placed fourth_node concurrent backup locks spanning: move idle undo_delete+kill watch+flap drop_by_mistake",
    "relay backup bucket copy_file spanning: import_csv+stop replay_undone+twice lose_queue switch_format",
    "writers backup websocket: replay_conflict replay_blindly race_decisions migrate+isolate adopt_edit undo_delete",
    "mirror backup copy_file secure: migrate+kill restart_application vacuum+pause move_application",
]
# These run with the fixed setups.
FAILOVERS = [
    "quorum: depose_killed depose_paused depose_isolated depose_unreachable",
    "leader: promote depose_paused depose_isolated promote_lagging",
    "readers: crash_writer backfill+twice",
]


class Step(NamedTuple):
    action: str
    fault: str = ""
    twice: bool = False

    @classmethod
    def parse(cls, text):
        action, *rest = text.split("+")
        return cls(action, "".join(word for word in rest if word != "twice"), "twice" in rest)

    @property
    def words(self):
        return [word for word in (self.action, self.fault, self.twice and "twice") if word]


@dataclass(frozen=True)
class Setup:
    seed: int
    preset: str
    features: tuple = ()
    steps: tuple = ()

    @classmethod
    def parse(cls, seed, text):
        head, _, steps = text.partition(":")
        preset, *features = head.split()
        return cls(seed, preset, tuple(features), tuple(map(Step.parse, steps.split())))

    def __str__(self):
        return f"{' '.join([self.preset, *self.features])}: {' '.join('+'.join(step.words) for step in self.steps)}"

    def __contains__(self, word):
        assert word in PRESETS or word in FEATURES, word
        return word == self.preset or word in self.features

    def has(self, condition):
        """For example, "backup leader|quorum !placed" means a backup, one of two presets, and no placed database."""
        return all(
            any(word[1:] not in self if word.startswith("!") else word in self for word in term.split("|"))
            for term in condition.split()
        )

    def is_valid(self):
        return (
            self.preset in PRESETS
            and all(feature in FEATURES and self.has(FEATURES[feature]) for feature in self.features)
            and all(step.action in ACTIONS and self.has(ACTIONS[step.action].needs) for step in self.steps)
            and all(step.fault in FAULTS and not ACTIONS[step.action].alone for step in self.steps if step.fault)
        )


def draw(seed, previous=False):
    choices = random.Random(seed)
    (preset,) = choices.choices(list(PRESETS), PRESETS.values())
    setup = Setup(seed, preset)
    for feature, needs in FEATURES.items():
        wanted = previous if feature == "previous" else choices.random() < 0.55
        if wanted and setup.has(needs):
            setup = Setup(seed, preset, (*setup.features, feature))

    possible = [name for name, action in ACTIONS.items() if setup.has(action.needs)]
    names = choices.sample(possible, STEPS)
    # A violation ends the run, so actions with a known fault come last.
    names.sort(key=lambda name: any(fault.threatens(setup, name) for fault in KNOWN_FAULTS))
    steps = []
    for name in names:
        has_fault = not ACTIONS[name].alone and choices.random() < 0.75
        steps.append(Step(name, choices.choice(list(FAULTS)) if has_fault else "", choices.random() < 0.3))
    return Setup(seed, preset, setup.features, tuple(steps))
