"""The mirror's planted bugs. Each must make its test fail, and with its own symptom."""

import mmap
from collections import namedtuple
from functools import cache

Plant = namedtuple("Plant", "name test symptom")

DIFFERS = "differs from the source"

PLANTS = [
    Plant("mirror-overflow", "pages::a_change_of_one_overflow_page_arrives", DIFFERS),
    Plant("mirror-interior-rows", "pages::rows_in_interior_pages_arrive", DIFFERS),
    Plant("mirror-old-roots", "pages::moved_roots_are_followed", "SOURCE_DAMAGED"),
    Plant("mirror-no-default", "pages::a_short_record_has_the_defaults", DIFFERS),
    Plant("mirror-no-scan", "wal::lost_frames_cost_a_scan", DIFFERS),
    Plant("mirror-never-leaves", "neighbour::the_file_is_whole_after_both_have_closed", "has closed the file"),
    Plant("mirror-read-only", "neighbour::the_file_is_whole_after_both_have_closed", "the WAL is gone"),
    Plant("mirror-checkpoints", "neighbour::the_mirror_writes_nothing", "the mirror changed"),
    Plant("mirror-drops-locks", "neighbour::the_mirror_keeps_its_locks", "removed the WAL"),
    Plant("mirror-trusts-locks", "neighbour::an_application_that_has_lost_its_locks_keeps_its_wal", "removed the WAL"),
    Plant("mirror-default-signal", "openers::an_opener_that_meets_the_lease_does_not_kill_the_mirror", "killed"),
    Plant("mirror-keeps-snapshot", "neighbour::checkpoints_finish_between_rounds", "checkpoint finishes"),
    Plant("mirror-any-owner", "neighbour::another_user_is_refused", "the start is refused"),
    Plant("mirror-no-guard", "files::a_file_replaced_while_the_mirror_is_down", "the state is restored"),
]


@cache
def has_plants(program):
    with open(program, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        return content.find(b"SYNCLINE_PLANT") >= 0
