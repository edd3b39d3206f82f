"""Regular expressions that a user wrote. They run on RE2, whose time is linear in the text.

Python's `re` backtracks and holds the GIL, so one match could stop the whole process, even from a
thread. Never give it a user's pattern. The limits are in docs/reference/limits.md.
"""

from __future__ import annotations

from typing import Final

import re2

from atoll.failures import InvalidError

LENGTH_MAX: Final = 1024
MEMORY_BYTES_MAX: Final = 256 * 1024
STEPS_MAX: Final = 4_000_000
"""Instructions of the compiled pattern times bytes of text: the worst case of one match."""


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


def _explain(reason: str) -> str:
    if reason.startswith("pattern too large"):
        return f"The pattern needs more than {MEMORY_BYTES_MAX} bytes when compiled."
    return (
        f"The pattern is not valid: {reason[:100]}. Lookaround, backreferences and repetition"
        " counts above 1000 are not supported."
    )


def _encode(text: str) -> bytes:
    return text.encode(errors="replace")  # JSON strings may hold lone surrogates
