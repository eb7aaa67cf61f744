"""A rule whose omission no test notices is untested."""

import importlib
import re
from pathlib import Path

HERE = Path(__file__).parent


def test_each_omitted_rule_has_a_test(_scene):
    code = "".join(file.read_text() for file in (HERE / "../../src").rglob("*.rs"))
    planted = set(re.findall(r'\("(log-[a-z-]+)"\)', code))
    modules = [importlib.import_module(file.stem) for file in HERE.glob("test_*.py")]
    tests = [test for module in modules for name, test in vars(module).items() if name.startswith("test_")]
    caught = {plant.name for test in tests for plant in getattr(test, "plants", [])}
    assert planted == caught, f"without a test: {planted - caught}; not in the code: {caught - planted}"
    return f"{len(planted)} rules"
