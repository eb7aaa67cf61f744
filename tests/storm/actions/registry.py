"""The table from which actions are drawn."""

from collections.abc import Callable
from typing import NamedTuple


class Action(NamedTuple):
    run: Callable
    needs: str
    commits: str
    alone: bool


ACTIONS = {}


def action(needs="", commits="", alone=False):
    """Registers a function as an action.

    `needs` is a condition for `Setup.has`, and `commits` names each `CommitKind` that its step causes. An action runs
    beside clients and a fault, and may raise `Failed`. With `alone`, it starts clients and breaks nodes itself.
    """

    def register(function):
        ACTIONS[function.__name__] = Action(function, needs, commits, alone)
        return function

    return register
