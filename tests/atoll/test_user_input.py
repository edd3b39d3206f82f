"""The shared parsers of user input, and the helper that fuzzes them."""

import json
import os
import signal
import tracemalloc

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from atoll.failures import InvalidError, TooLargeError
from atoll.json_input import DEPTH_MAX, VALUES_MAX, parse_json
from atoll.patterns import AllowedPattern, Pattern
from tests.fuzzing import capped, fuzz


@settings(max_examples=60, deadline=None, derandomize=True)
@given(st.text('"\\[]{},NaInfity'))
def test_depth_is_exact_whatever_strings_contain(text):
    value = text
    for level in range(DEPTH_MAX):
        value = [text, value] if level % 2 else {text: value}
    assert parse_json(json.dumps(value)) == value
    with pytest.raises(InvalidError, match="more than 64 levels"):
        parse_json(json.dumps([value]))


def test_values_are_counted():
    assert len(parse_json(json.dumps([0] * VALUES_MAX))) == VALUES_MAX
    with pytest.raises(TooLargeError, match="more than 400000 values"):
        parse_json(json.dumps([0] * (VALUES_MAX + 1)))


@pytest.mark.parametrize("unit", [b"[", b"]", b"N", b"0,", b'"a"'])
def test_counting_stops_at_the_limit(unit):
    """Each pass over a whole body would block the event loop, and would show here as a copy."""
    text = unit * 8_000_000
    tracemalloc.start()
    try:
        with pytest.raises(TooLargeError, match="more than 400000 values"):
            parse_json(text)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 2_000_000


@pytest.mark.parametrize("padding", range(12))
def test_strings_are_recognized_across_slices(padding):
    value = ["x" * padding, "[," * VALUES_MAX, *['[["\\', ""] * 30_000]
    assert parse_json(json.dumps(value)) == value
    with pytest.raises(InvalidError, match="contains NaN"):
        parse_json(json.dumps([value, float("nan")]))


@pytest.mark.parametrize("text", ["[NaN]", "-Infinity", "{", "", '"\ud800"', "9" * 5000])
def test_what_is_not_json_is_refused(text):
    with pytest.raises(InvalidError, match="The filter is not valid JSON"):
        parse_json(text, "The filter")


@pytest.mark.process
def test_a_pattern_does_not_backtrack():
    def match():
        assert not Pattern("(a+)+$").search("a" * 50_000 + "!")
        assert Pattern("[a-z]+é").fullmatch("café")
        assert not Pattern("caf").fullmatch("café")

    capped(match, cpu_s=2)


@pytest.mark.parametrize(
    ("pattern", "text", "message"),
    [
        ("a" * 1025, "", "longer than 1024"),
        (r"\pL{1000}", "", "more than 262144 bytes"),
        ("(a{1000}){1000}", "", "above 1000"),
        ("(?=a)", "", "Lookaround"),
        ("[ab]{1000}", "a" * 5000, r"at most \d+ bytes"),
    ],
    ids=range(5),
)
def test_a_refusal_names_the_limit(pattern, text, message):
    with pytest.raises(InvalidError, match=message):
        Pattern(pattern).search(text)


@pytest.mark.slow
def test_fuzzed_json():
    fuzz(parse_json, [b'{"a": [1, 2.5e3, {"b": "c\\"[", "d": null}], "e": true}'])


@pytest.mark.slow
def test_fuzzed_patterns():
    samples = [r"^(a|aa)+[b-z]{2,30}\d*$", r"(?i)(.*a){12}\pL?x"]
    fuzz(lambda text: Pattern(text).search("a" * 255), samples, size_bytes_max=2000)


@pytest.mark.process
@pytest.mark.parametrize(
    ("parse", "message"),
    [
        (lambda _: bytearray(2**30), "MemoryError"),
        (lambda _: os.kill(os.getpid(), signal.SIGKILL), "SIGKILL"),
        (lambda _: sum(range(10**6)), "s for case 0"),
        (int, "ValueError"),
    ],
)
def test_the_fuzzer_finds_faults(parse, message):
    with pytest.raises(pytest.fail.Exception, match=message):
        fuzz(parse, ["x"], case_s=0.001)


@pytest.mark.parametrize(
    ("pattern", "allowed", "refused"),
    [
        (r"(?!-)[\w-.]{1,63}(?<!-)", "a-b.c", "a-"),
        (r"(?=^.{8,}$)((?=.*\d)|(?=.*[A-Z])).*", "A" + "x" * 250, "x" * 250),
        (r"[\u0020-\u005D\u00e9]+", "A]é", "a"),
        (r"(?!b)[\u0061-\uD7FF\uD800\uDC00-\uDBFF\uDFFF]*\x{41}", "a😀A", "bA"),
        (r"\\u0041", r"\u0041", "A"),
        (r"(.)\1.{0,2048}", "aa" + "x" * 2000, "ab\ud800"),
    ],
    ids=range(6),
)
def test_an_allowed_pattern_has_the_syntax_of_java(pattern, allowed, refused):
    assert AllowedPattern(pattern).fullmatch(allowed)
    assert not AllowedPattern(pattern).fullmatch(refused)


@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("(?=a)(a+)+b?", "too complex"),
        ("(*LIMIT_MATCH=9999999)(a+)+b?", "not valid"),
        ("((a{999}){999}){999}", "too large"),
        ("*a", "not valid"),
    ],
)
def test_an_allowed_pattern_has_limits(pattern, message):
    with pytest.raises(InvalidError, match=message):
        AllowedPattern(pattern).fullmatch("a" * 50 + "!")
