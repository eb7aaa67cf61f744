"""The form in which arguments travel."""

import pytest

from syncline import adapters, encode
from syncline.statement import classify


def encoded(*values):
    return encode.arguments(classify("SELECT ?"), values)


def test_ordinary_values_travel_without_their_types():
    assert encoded(7, 1.0, 1e16, "7", None) == ',"plain_args":[7,1.0,1e+16,"7",null]'


@pytest.mark.parametrize("value", [2.0**63, -(2.0**63), float("inf"), float("nan"), b"x", True])
def test_a_value_without_a_plain_form_gives_all_their_types(value):
    assert encoded(7, value).startswith(',"args":[{"type":"integer","value":"7"},')


def test_an_adapter_applies_to_an_ordinary_type_too(monkeypatch):
    monkeypatch.setitem(adapters.adapters, int, hex)
    assert '"0xff"' in encoded(255)
