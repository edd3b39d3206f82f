"""Regular expressions that a user wrote. They run on RE2, whose time is linear in the text.

Python's `re` backtracks and holds the GIL, so one match could stop the whole process, even from a
thread. Never give it a user's pattern. Where an API promises lookaround, `AllowedPattern` uses
PCRE2, which counts its steps. The limits are in docs/reference/limits.md.
"""

from __future__ import annotations

import re
from typing import Final

import re2

from atoll.failures import InvalidError

LENGTH_MAX: Final = 1024
MEMORY_BYTES_MAX: Final = 256 * 1024
STEPS_MAX: Final = 4_000_000
"""Instructions of the compiled pattern times bytes of text: the worst case of one match."""
BACKTRACKS_MAX: Final = 20_000
BACKTRACKING_COST_MAX: Final = 100_000_000
"""Backtracks times the lengths of pattern and text: each may scan the text for a long class."""
_ESCAPE: Final = re.compile(
    r"(?P<units>\\u(?i:d[89ab][\da-f]{2})\\u(?i:d[c-f][\da-f]{2})|\\u(?i:(?!d[89a-f])[\da-f]{4}))"
    r"|\\x\{(?P<point>[\da-fA-F]{1,5})\}|(?P<set>\\[dsw])-|\\Q.*?(?:\\E|$)|\\.",
    re.ASCII,
)


class Pattern:
    """A compiled regular expression in RE2's syntax, which has no lookaround or backreferences.

    Attributes:
        text: as the user wrote it.
        size_bytes_max: the longest text that it can be matched against.
    """

    def __init__(self, text: str) -> None:
        """Compile a pattern.

        Raises:
            InvalidError: its syntax is wrong or not supported, or it exceeds a limit.
        """
        if len(text) > LENGTH_MAX:
            raise InvalidError(f"The pattern is longer than {LENGTH_MAX} characters.")
        options = re2.Options()
        options.max_mem = MEMORY_BYTES_MAX
        options.never_capture = True
        options.log_errors = False
        self.text = text
        try:
            self._compiled = re2.compile(_encode(text), options)
        except re2.error as error:
            raise InvalidError(_explain(error.args[0].decode(errors="replace"))) from error
        self.size_bytes_max: int = STEPS_MAX // max(1, self._compiled.programsize)

    def search(self, text: str) -> bool:
        """Return whether the pattern matches anywhere in a text.

        Raises:
            InvalidError: the text is too long for a pattern of this size.
        """
        return self._compiled.search(self._checked(text)) is not None

    def fullmatch(self, text: str) -> bool:
        """Return whether the pattern matches a whole text.

        Raises:
            InvalidError: the text is too long for a pattern of this size.
        """
        return self._compiled.fullmatch(self._checked(text)) is not None

    def _checked(self, text: str) -> bytes:
        data = _encode(text)
        if len(data) > self.size_bytes_max:
            raise InvalidError(
                f"This pattern can be matched against at most {self.size_bytes_max} bytes."
            )
        return data


class AllowedPattern:
    """A constraint on a whole value, in the syntax of Java (AWS) or Python (Heat).

    Attributes:
        text: as the user wrote it.
    """

    def __init__(self, text: str) -> None:
        """Compile a pattern; raises InvalidError if its syntax is wrong or it exceeds a limit."""
        self.text = text
        self._portable = text if len(text) > LENGTH_MAX else _ESCAPE.sub(_portable_escape, text)
        self._linear: Pattern | None = None
        try:
            self._linear = Pattern(self._portable)
        except InvalidError:
            if len(text) > LENGTH_MAX or r"\X" in text:  # one step of \X may be quadratic
                raise
            self._backtrack(None)

    @property
    def backtracks(self) -> bool:
        """Whether RE2 cannot run it, so that even a short value may be expensive."""
        return self._linear is None

    def fullmatch(self, value: str) -> bool:
        """Return whether a value is allowed; raises InvalidError if the match exceeds a limit."""
        return self._linear.fullmatch(value) if self._linear else self._backtrack(value)

    def _backtrack(self, value: str | None) -> bool:
        """Compile the pattern with the limits for a value, and match that if there is one."""
        import pcre2  # few processes ever need it

        count = min(BACKTRACKS_MAX, BACKTRACKING_COST_MAX // (len(self.text) * len(value or " ")))
        # Limits count only at the very start, so after (?-i) the pattern cannot raise them.
        limits = f"(*LIMIT_MATCH={count})(*LIMIT_HEAP={4 * MEMORY_BYTES_MAX // 1024})(?-i)"
        source = _encode(limits + self._portable).decode()
        try:
            compiled = pcre2.compile(source, pcre2.ASCII, jit=False)
            return value is not None and compiled.fullmatch(_encode(value).decode()) is not None
        except pcre2.PatternError as error:
            reason = str(error).partition("; ")[2]
            raise InvalidError(f"The pattern is not valid: {reason}.") from error
        except pcre2.LibraryError as error:
            raise InvalidError(f"The pattern is too complex for this value: {error}.") from error


def _portable_escape(match: re.Match[str]) -> str:
    """Rewrite one of Java's escapes so that both RE2 and PCRE2 understand it."""
    if match["units"]:
        point = ord(bytes.fromhex(match[0].replace(r"\u", "")).decode("utf-16-be"))
    elif match["point"]:
        point = int(match["point"], 16)
    else:
        return rf"{match['set']}\-" if match["set"] else match[0]
    if 0xD800 <= point < 0xE000:  # a surrogate cannot be encoded
        return match[0]
    return rf"\x{point:02x}" if point < 0x100 else chr(point)


def _explain(reason: str) -> str:
    if reason.startswith("pattern too large"):
        return f"The pattern needs more than {MEMORY_BYTES_MAX} bytes when compiled."
    return (
        f"The pattern is not valid: {reason[:100]}. Lookaround, backreferences and repetition"
        " counts above 1000 are not supported."
    )


def _encode(text: str) -> bytes:
    return text.encode(errors="replace")  # JSON strings may hold lone surrogates
