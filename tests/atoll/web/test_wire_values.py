"""Times, booleans and error names, as the APIs read and write them."""

import pytest

from atoll.booleans import LENIENT, STRICT, WORDS, parse_boolean
from atoll.failures import ConflictError, NotFoundError, define_failure
from atoll.times import TimeFormat, earlier, format_time, format_time_ms, parse_time_ms
from atoll.web.errors import problem_of


@pytest.mark.parametrize(
    ("time_format", "text"),
    [
        (TimeFormat.SECONDS, "1970-01-02T00:00:01Z"),
        (TimeFormat.MICROSECONDS, "1970-01-02T00:00:01.500000Z"),
        (TimeFormat.MICROSECONDS_NO_ZONE, "1970-01-02T00:00:01.500000"),
    ],
)
def test_time_formats(time_format, text):
    assert format_time(86_401.5, time_format) == format_time_ms(86_401_500, time_format) == text
    assert earlier(text, 86_400) == "1970-01-01T00:00:01Z"


def test_a_time_without_a_zone_is_in_utc():
    assert (
        parse_time_ms("1970-01-01T00:00:02") == parse_time_ms("1970-01-01T01:00:02+01:00") == 2000
    )


def test_distant_milliseconds_are_exact():
    text = format_time_ms(253_402_300_799_999, TimeFormat.MICROSECONDS)
    assert text == "9999-12-31T23:59:59.999000Z"


def test_each_api_chooses_its_spellings_of_booleans():
    texts = ("TRUE", "0", "Off", "t", "maybe", "")
    assert [parse_boolean(text, STRICT) for text in texts] == [True, False, None, None, None, None]
    assert [parse_boolean(text, WORDS) for text in texts] == [True, False, False, None, None, None]
    lenient = [parse_boolean(text, LENIENT, empty=True) for text in texts]
    assert lenient == [True, False, False, True, None, True]


def test_clients_see_the_wire_name_or_else_the_class_name():
    class RenamedError(ConflictError):
        wire_name = "StackExists"

    class PlugInError(RenamedError):
        pass

    assert problem_of(RenamedError(), "").kind == "StackExists"
    assert problem_of(PlugInError(), "").kind == "PlugInError"


def test_a_defined_failure_has_its_status_name_and_message():
    problem = problem_of(define_failure(NotFoundError, "PortNotFound", "No port {}.")("{7}"), "")
    assert (problem.status, problem.kind, problem.message) == (404, "PortNotFound", "No port {7}.")
