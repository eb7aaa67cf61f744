"""Reads a page of the manual as a list of steps. README.md describes the format."""

import re
import subprocess
import textwrap
from dataclasses import dataclass, field

PARTS = re.compile(
    r"^ *<!-- test: (?P<directive>.*?)\s*-->|^ *```(?P<language>\w*)\n(?P<block>.*?)^ *```$", re.MULTILINE | re.DOTALL
)
FILE_NAME = re.compile(r"(?:#|--|//) (\w[\w/-]*(?:\.\w+)+)\n")
ACTIONS = {"run", "until", "let", "needs", "postgres", "mariadb"}
OPTIONS = {"exit", "retry", "once", "unordered", "varies"}

# A command may be repeated if each part of it matches READS, and nothing in it matches WRITES.
READS = re.compile(
    r"""\s*(?:
        syncline\ (?:status|health|diff|config\ check|\w+\ (?:list|show|status))\b
      | (?:syncline\ shell|sqlite3|psql)\ .*["']\s*SELECT\b
      | curl\ (?!(?:.*\s)?(?:-[a-zA-Z]*[dXTF]|--(?:data|json|request|upload|form)))
      | (?:cat|cut|grep|head|jq|ls|sort|tail|wc)\b
    )""",
    re.VERBOSE | re.DOTALL,
)
WRITES = re.compile(r"\b(?:INSERT|UPDATE|DELETE|REPLACE|CREATE|ALTER|DROP|INTO)\s|>>|\$\(", re.IGNORECASE)
SIMPLE_COMMAND = re.compile(r"""(?:"(?:\\.|[^"\\])*"|'[^']*'|\\.|>&|[^|;&\n])+""", re.DOTALL)


class PageError(Exception):
    """The page does not follow the format."""


@dataclass
class Command:
    line: int
    text: str
    output: str = ""
    options: dict[str, list[str]] = field(default_factory=dict)

    @property
    def background(self) -> bool:
        return re.search(r" &(?:\s+done)?(?:\s+#.*)?$", self.text) is not None

    @property
    def repeatable(self) -> bool:
        if self.background or "once" in self.options:
            return False
        if "retry" in self.options:
            return True
        return not WRITES.search(self.text) and all(READS.match(part) for part in SIMPLE_COMMAND.findall(self.text))


@dataclass
class File:
    line: int
    name: str
    text: str


@dataclass
class Directive:
    line: int
    name: str
    argument: str


Step = Command | File | Directive


def parse(page: str) -> list[Step]:
    steps: list[Step] = []
    options: list[Directive] = []
    for part in PARTS.finditer(page):
        line = page.count("\n", 0, part.start()) + 1
        block = textwrap.dedent(part["block"] or "")
        if part["directive"]:
            name = part["directive"].split()[0]
            directive = Directive(line, name, part["directive"].removeprefix(name).strip())
            if name in ACTIONS:
                steps.append(directive)
            elif name in OPTIONS:
                options.append(directive)
            else:
                raise PageError(f"line {line}: unknown directive {name!r}")
        elif part["language"] == "console":
            commands = parse_console(block, line + 1)
            while options:
                apply_option(options.pop(0), commands)
            steps.extend(commands)
        elif named := FILE_NAME.match(block):
            steps.append(File(line, named[1], block))
    if options:
        raise PageError(f"line {options[0].line}: no console block follows this directive")
    return steps


def parse_console(block: str, first_line: int) -> list[Command]:
    commands: list[Command] = []
    continued = False
    for number, line in enumerate(block.splitlines(), first_line):
        if continued:
            commands[-1].text += "\n" + line
        elif line.startswith("$ "):
            if commands and line == "$ echo $?":
                commands[-1].options["exit"] = ["any"]
            commands.append(Command(number, line.removeprefix("$ ")))
        elif commands:
            commands[-1].output += line + "\n"
            continue
        else:
            raise PageError(f"line {number}: a console block must begin with '$ '")
        continued = not is_complete(commands[-1].text)
    if continued:
        raise PageError(f"line {commands[-1].line}: bash cannot parse this command")
    return commands


def is_complete(command: str) -> bool:
    if command.endswith("\\"):
        return False
    # An unfinished here-document is only a warning, so the exit code does not tell.
    checked = subprocess.run(["bash", "-n"], input=command.encode(), capture_output=True, env={})
    return not checked.stderr


def apply_option(option: Directive, commands: list[Command]) -> None:
    values, _, selector = f" {option.argument}".partition(" for ")
    selected = [command for command in commands if selector in command.text]
    if not selected:
        raise PageError(f"line {option.line}: no command of the next block contains {selector!r}")
    for command in selected:
        command.options.setdefault(option.name, []).extend(values.split())
