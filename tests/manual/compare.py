"""Compares the output that a page shows with the output that a command printed."""

import difflib
import re
from collections.abc import Iterable, Sequence

NUMBER = r"\d+(?:[.,]\d+)*"
DURATION = rf"{NUMBER} ?(?:ns|µs|us|ms|s|min|m|h|seconds?|minutes?)"

# Values that differ between runs. Each matches any other value of its kind.
MEASUREMENTS = {
    "rate": rf"{NUMBER}(?= ?[A-Za-z]*/s\b| \w+ (?:a|per) second)(?: ?[kKMG]?i?B)?",
    "duration": rf"{DURATION}(?: ?{DURATION})*",
    "milliseconds": rf'(?:(?<=[-_]ms: )|(?<=_ms":)|(?<=_ms": )){NUMBER}',
    "size": rf"{NUMBER} ?(?:[kKMGT]i?B|B|bytes)",
}
# These differ too, and a later command may refer to them.
IDENTIFIERS = {
    "timestamp": r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)?",
    "http_date": r"\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT",
    "time": r"\d\d:\d\d:\d\d(?:\.\d+)?",
    "token": r"eyJ[\w-]+\.[\w-]+\.[\w-]+",
    "uuid": r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}",
    "hash": r"(?=\d*[a-f])[0-9a-f]{8,}",
}
KINDS = IDENTIFIERS | MEASUREMENTS
VALUE = "|".join(rf"(?<![^\W_])(?P<{kind}>{pattern})(?![^\W_])" for kind, pattern in KINDS.items())


def lines(text: str) -> list[str]:
    text = text.replace(" up, manager", " up")  # Any node of a cluster may win that election.
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def any_of(words: Iterable[str]) -> str:
    """A pattern for these whole words, which prefers the longest."""
    choices = "|".join(re.escape(word) for word in sorted(words, key=len, reverse=True))
    return rf"(?<!\w)(?:{choices})(?!\w)" if choices else "(?!)"


def substitute(text: str, values: dict[str, str]) -> str:
    return re.sub(any_of(values), lambda word: values[word[0]], text)


class Line:
    """One line of expected output. Identifiers that occur in `typed` are data, and must be equal."""

    def __init__(self, text: str, varying: Sequence[str], typed: str) -> None:
        self.text = text
        self.is_gap = text == "…"
        self.identifiers: list[str] = []
        pattern = ""
        end = 0
        for value in re.finditer(rf"(?P<gap> ?… ?)|(?P<padding>\[ ?)|{VALUE}|(?P<word>{any_of(varying)})", text):
            pattern += re.escape(text[end : value.start()]) + self.pattern_for(str(value.lastgroup), value[0], typed)
            end = value.end()
        self.pattern = re.compile(pattern + re.escape(text[end:]))

    def pattern_for(self, kind: str, shown: str, typed: str) -> str:
        if kind == "gap":
            # "rows 1 …" must not match "rows 12".
            return (r"(?!\w)" if shown[0] == " " else "") + ".*" + (r"(?<!\w)" if shown[-1] == " " else "")
        if kind == "padding":
            return r"\[ ?"
        if kind == "word":
            return rf"(?:{NUMBER}|[\w-]+)"
        if kind in MEASUREMENTS:
            return MEASUREMENTS[kind]
        if shown in typed:
            return re.escape(shown)
        self.identifiers.append(shown)
        # A real hash may happen to have no letter.
        return f"([0-9a-f]{{{len(shown)}}})" if kind == "hash" else f"({IDENTIFIERS[kind]})"

    def match(self, actual: str) -> dict[str, str] | None:
        found = self.pattern.fullmatch(actual)
        return dict(zip(self.identifiers, found.groups(), strict=True)) if found else None


class Expected:
    """The output that a page shows for one command."""

    def __init__(self, text: str, varying: Sequence[str] = (), typed: str = "", unordered: bool = False) -> None:
        self.lines = [Line(line, varying, typed) for line in lines(text)]
        self.unordered = unordered

    def match(self, output: str) -> dict[str, str] | None:
        """Returns the real value of each identifier shown, or None if the output differs."""
        if self.unordered:
            return match_unordered(sorted(self.lines, key=lambda line: line.is_gap), lines(output))
        return match_ordered(self.lines, lines(output))

    def diff(self, output: str) -> str:
        """Marks lines that only the page has with "-", and lines that only the output has with "+"."""
        actual = lines(output)
        shown = []
        for line in self.lines:
            matching = (text for text in actual if not line.is_gap and line.match(text) is not None)
            shown.append(next(matching, line.text))
        return "\n".join(line for line in difflib.ndiff(shown, actual) if not line.startswith("?"))


def match_ordered(expected: list[Line], actual: list[str]) -> dict[str, str] | None:
    if not expected:
        return None if actual else {}
    if expected[0].is_gap:
        attempts = (match_ordered(expected[1:], actual[skipped:]) for skipped in range(len(actual) + 1))
        return next((values for values in attempts if values is not None), None)
    if not actual or (values := expected[0].match(actual[0])) is None:
        return None
    rest = match_ordered(expected[1:], actual[1:])
    return None if rest is None else values | rest


def match_unordered(expected: list[Line], actual: list[str]) -> dict[str, str] | None:
    """Pairs each expected line with a different actual line. Gaps must come last."""
    if not expected or expected[0].is_gap:
        return match_ordered(expected, actual)
    for index, text in enumerate(actual):
        if (values := expected[0].match(text)) is None:
            continue
        if (rest := match_unordered(expected[1:], actual[:index] + actual[index + 1 :])) is not None:
            return values | rest
    return None
