"""Faults of the product that are known and not fixed yet. Delete an entry when you fix its fault.

An entry excuses one symptom, in the step of one action, in the setups that meet its condition.
"""

import re
from typing import NamedTuple


class KnownFault(NamedTuple):
    description: str
    action: str
    needs: str
    symptom: str  # a regular expression for the start of the violation

    def threatens(self, setup, action):
        return action == self.action and setup.has(self.needs)


KNOWN_FAULTS: list[KnownFault] = []


def explanation(setup, action, violation):
    for fault in KNOWN_FAULTS:
        if fault.threatens(setup, action) and re.match(fault.symptom, violation, re.DOTALL):
            return fault.description
    return None
