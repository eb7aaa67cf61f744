"""The package keeps the public names of every release, and accepts every call that the release accepted.

After a release, run this file as a script, and save its output as `released/VERSION.json`.
"""

import inspect
import json
from operator import attrgetter
from pathlib import Path

import pytest

import syncline
import syncline.sqlalchemy

RELEASES = sorted(Path(__file__).with_name("released").glob("*.json"))
PROTOCOL_METHODS = {"__enter__", "__exit__", "__getitem__", "__iter__", "__len__", "__next__"}
PROTOCOL_METHODS |= {"__aenter__", "__aexit__", "__anext__"}


def parameters(function):
    """Describes each parameter by its kind, its name if callers can use that, and its default."""
    described = []
    for parameter in inspect.signature(function).parameters.values():
        if parameter.name == "self":
            continue
        text = parameter.kind.name
        if "KEYWORD" in text and not text.startswith("VAR_"):
            text += f" {parameter.name}"
        if parameter.default is not parameter.empty:
            # The repr of a class or a sentinel names a private module or an address.
            is_literal = isinstance(parameter.default, (str, int, float, tuple, type(None)))
            text += f"={parameter.default!r}" if is_literal else "=..."
        described.append(text)
    return described


def interface():
    """Maps each public name to its parameters, or to None if it is not a function."""
    found = {f"sqlalchemy.{name}": getattr(syncline.sqlalchemy, name) for name in syncline.sqlalchemy.__all__}
    # No node is contacted before the first statement.
    connection = syncline.connect("http://127.0.0.1:8080")
    instances = {"Connection": connection, "Cursor": connection.cursor()}
    for name in [*syncline.__all__, *(f"aio.{name}" for name in syncline.aio.__all__)]:
        value = attrgetter(name)(syncline)
        found[name] = value
        if not inspect.isclass(value):
            continue
        members = dict(vars(instances[name])) if name in instances else {}
        for base in reversed(value.__mro__):
            if base.__module__.startswith("syncline"):
                members.update(vars(base))
        for member, definition in members.items():
            if not member.startswith("_") or member in PROTOCOL_METHODS:
                found[f"{name}.{member}"] = definition
    connection.close()
    return {name: parameters(value) if inspect.isfunction(value) else None for name, value in found.items()}


def accepts_the_same_calls(released, current):
    positional = [parameter for parameter in released if parameter.startswith("POSITIONAL")]
    added = list(current)
    for parameter in released:
        if parameter not in added:
            return False
        added.remove(parameter)
    are_optional = all("=" in parameter or parameter.startswith("VAR_") for parameter in added)
    return are_optional and current[: len(positional)] == positional


def test_every_released_name_and_signature_remains():
    assert RELEASES
    current = interface()
    for release in RELEASES:
        for name, released in json.loads(release.read_text()).items():
            assert name in current, f"{release.stem} had {name}"
            if released is not None:
                assert current[name] is not None, f"{name} was a function in {release.stem}"
                assert accepts_the_same_calls(released, current[name]), f"{name} differs from {release.stem}"


@pytest.mark.parametrize(
    ("changed", "is_compatible"),
    [
        pytest.param(lambda a, b=1, new=0, *, other=0, c=2: None, True, id="optional parameters added"),
        pytest.param(lambda a, b=1: None, False, id="removed"),
        pytest.param(lambda renamed, b=1, *, c=2: None, False, id="renamed"),
        pytest.param(lambda a, new=0, b=1, *, c=2: None, False, id="moved"),
        pytest.param(lambda a, b=5, *, c=2: None, False, id="another default"),
        pytest.param(lambda a, b=1, *, c=2, new: None, False, id="required parameter added"),
    ],
)
def test_a_breaking_change_is_noticed(changed, is_compatible):
    released = parameters(lambda a, b=1, *, c=2: None)
    assert accepts_the_same_calls(released, parameters(changed)) == is_compatible


if __name__ == "__main__":
    print(json.dumps(interface(), indent=2, sort_keys=True))
