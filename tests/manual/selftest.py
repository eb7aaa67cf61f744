"""Shows that the runner rejects a page that is wrong."""

import fcntl
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from compare import Expected
from page import Command


def console(*lines: str) -> str:
    return "\n".join(["```console", *lines, "```\n"])


class Comparison(unittest.TestCase):
    def test_times_and_ids_may_differ(self) -> None:
        for shown, printed in [
            ("3 rows in 1.2 s (2,500 rows/s), 4 KiB", "3  rows in 80 ms (37 rows/s), 1.5 MiB"),
            ("at 2026-01-02T03:04:05Z", "at 2027-11-12T13:14:15.678Z"),
            ("1.7.cb722fb1cc7a", "1.7.123456789012"),
            ("first\n…\nlast …", "first\nsecond\nthird\nlast line"),
        ]:
            self.assertIsNotNone(Expected(shown).match(printed), shown)

    def test_values_counts_and_order_may_not(self) -> None:
        for shown, printed in [
            ("3 rows in 1 s", "4 rows in 1 s"),
            ("3 rows in 1 s", "3 rows in 1 KiB"),
            ("3 statements", "4 statements"),
            ("1 Ada 9.50", "1 Ada 9.51"),
            ("123456789012", "123456789013"),
            ("1.7.cb722fb1cc7a", "1.8.cb722fb1cc7a"),
            ("rows 1 …", "rows 12 more"),
            ("a\nb", "b\na"),
            ("a\nb", "a"),
            ("", "warning"),
            ("a\n…\nc", "a\nb"),
        ]:
            self.assertIsNone(Expected(shown).match(printed), shown)

    def test_a_timestamp_that_the_page_inserted_is_data(self) -> None:
        expected = Expected("2026-01-02 03:04:05", typed="VALUES ('2026-01-02 03:04:05')")
        self.assertIsNone(expected.match("2026-01-02 04:04:05"))

    def test_any_node_may_lead_but_only_one(self) -> None:
        expected = Expected("a leader\nb follower", varying=["a", "b"], unordered=True)
        self.assertIsNotNone(expected.match("a follower\nb leader"))
        self.assertIsNone(expected.match("a leader\nb leader"))

    def test_only_reads_are_repeated(self) -> None:
        for text in ["syncline status 2>&1 | head -1", 'syncline shell URL -c "SELECT 1; SELECT 2"', "curl -s URL"]:
            self.assertTrue(Command(1, text).repeatable, text)
        for text in ['sqlite3 a "SELECT 1; DELETE FROM t"', "curl -sd x URL", "curl URL -X PUT", "cat a | sqlite3 b"]:
            self.assertFalse(Command(1, text).repeatable, text)


class Pages(unittest.TestCase):
    def check(self, text: str, verdict: str) -> None:
        with tempfile.NamedTemporaryFile("w") as page:
            print(text, file=page, flush=True)
            runner = Path(__file__).with_name("run")
            result = subprocess.run([runner, sys.executable, page.name], capture_output=True, text=True)
        self.assertRegex(result.stdout, f"(?s)^{verdict}", result.stderr)
        self.assertEqual(result.returncode, int(verdict.startswith("FAIL")))

    def test_wrong_output_fails_with_a_diff(self) -> None:
        self.check(console("$ echo 1", "2"), r"FAIL .*- 2.*\+ 1")

    def test_wrong_exit_codes_fail(self) -> None:
        self.check(console("$ false"), "FAIL .*exit code 1")
        self.check("<!-- test: exit 1 -->\n" + console("$ true"), "FAIL .*exit code 0")
        self.check("<!-- test: run false -->", "FAIL .*hidden step")

    def test_a_misspelled_directive_fails(self) -> None:
        self.check("<!-- test: rnu true -->", "FAIL .*unknown directive")

    def test_a_write_is_not_repeated_until_it_matches(self) -> None:
        counter = console("$ echo $((++count))", "2")
        self.check(counter, "FAIL ")
        self.check("<!-- test: retry -->\n" + counter, "ok ")

    def test_commands_share_a_shell_and_printed_ids(self) -> None:
        jobs = console("$ sleep 600 &", "$ kill -9 %1", "$ jobs", "$ false", "$ echo $?", "1")
        ids = console("$ tee id <<END", "abcdef01", "END", "12345abc", "$ grep -c 12345abc id", "1")
        self.check(jobs + ids, "ok ")

    def test_no_process_outlives_its_page(self) -> None:
        with tempfile.NamedTemporaryFile() as lock:
            self.check(console(f"$ exec 9<{lock.name}; flock 9; setsid sleep 600 &"), "ok ")
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)


if __name__ == "__main__":
    unittest.main()
