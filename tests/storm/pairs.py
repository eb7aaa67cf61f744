"""Counts which pairs of presets, features, actions and faults have met in one step."""

import itertools

from actions import ACTIONS
from faults import FAULTS
from setups import FEATURES, PRESETS, Setup


def pairs_of(words):
    return set(itertools.combinations(sorted(words), 2))


def possible_pairs(previous):
    features = [feature for feature in FEATURES if previous or feature != "previous"]
    pairs = set()
    # No pair needs more than four features.
    subsets = [subset for size in range(5) for subset in itertools.combinations(features, size)]
    for preset, subset in itertools.product(PRESETS, subsets):
        setup = Setup(0, preset, subset)
        if setup.is_valid():
            for name, action in ACTIONS.items():
                if setup.has(action.needs):
                    pairs |= pairs_of([preset, *subset, name, "twice", *([] if action.alone else FAULTS)])
    return pairs - pairs_of(FAULTS)


def report(counts, previous, in_full):
    possible = possible_pairs(previous)
    if in_full:
        for pair in sorted(possible, key=lambda pair: (counts[pair], pair)):
            print(f"{counts[pair]:6} {' '.join(pair)}")
    print(f"storm: {len(counts)} of {len(possible)} possible pairs of features have met")
