"""Reduces a failing setup by switching its steps, faults and features off, one at a time."""

from dataclasses import replace


def simpler(setup):
    steps = setup.steps
    # The last step is the one that has failed, and is often enough by itself.
    yield replace(setup, steps=steps[-1:])
    for index in range(len(steps) - 1):
        yield replace(setup, steps=steps[:index] + steps[index + 1 :])
    for feature in setup.features:
        yield replace(setup, features=tuple(other for other in setup.features if other != feature))
    for index, step in enumerate(steps):
        for plainer in (step._replace(fault=""), step._replace(twice=False)):
            yield replace(setup, steps=(*steps[:index], plainer, *steps[index + 1 :]))


def shrink(setup, still_fails):
    """Yields ever smaller setups that fail."""
    tried = {setup}
    while candidate := next((one for one in simpler(setup) if one not in tried and one.is_valid()), None):
        tried.add(candidate)
        if still_fails(candidate):
            setup = candidate
            yield setup
