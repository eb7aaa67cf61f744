"""Drawing and shrinking setups, and the list of known faults."""

import unittest

from known import KNOWN_FAULTS, explanation
from pairs import pairs_of, possible_pairs
from setups import FAILOVERS, FEATURES, FIXED, PRESETS, Setup, draw
from shrinking import shrink


class Setups(unittest.TestCase):
    def test_a_seed_gives_one_valid_setup_that_its_text_repeats(self):
        for seed in range(100):
            self.assertTrue(draw(seed).is_valid())
            self.assertEqual(draw(seed), Setup.parse(seed, str(draw(seed))))

    def test_seeds_reach_every_possible_pair(self):
        drawn = set()
        for seed in range(3000):
            setup = draw(seed, previous=seed % 2)
            for step in setup.steps:
                drawn |= pairs_of([setup.preset, *setup.features, *step.words])
        self.assertEqual(drawn, possible_pairs(previous=True))

    def test_the_fixed_setups_have_every_preset_and_feature_and_no_known_fault(self):
        setups = [Setup.parse(0, text) for text in FIXED]
        self.assertCountEqual([setup.preset for setup in setups], PRESETS)
        self.assertEqual({feature for setup in setups for feature in setup.features}, set(FEATURES) - {"previous"})
        for setup in setups + [Setup.parse(0, text) for text in FAILOVERS]:
            self.assertTrue(setup.is_valid())
            self.assertFalse(any(fault.threatens(setup, step.action) for fault in KNOWN_FAULTS for step in setup.steps))

    def test_shrinking_keeps_what_the_failure_and_its_action_need(self):
        setup = Setup.parse(0, "quorum placed backup secure locks: vacuum+kill idle undo_delete+pause+twice")
        *_, smallest = shrink(setup, lambda one: "secure" in one and one.steps[-1].fault)
        self.assertEqual(str(smallest), "quorum backup secure: undo_delete+pause")

    def test_a_known_fault_excuses_no_other_symptom(self):
        for setup in map(draw, range(100)):
            for step in setup.steps:
                for violation in ("lost: request 1 (batch, alpha, done)", "crash: a exited", "stuck: a does not stop"):
                    self.assertIsNone(explanation(setup, step.action, violation))
