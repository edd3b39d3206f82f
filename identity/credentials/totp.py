"""Time-based one-time passwords (RFC 6238): six digits that change every half minute."""

from __future__ import annotations

import binascii
import hmac
from base64 import b32decode

STEP_S = 30
STEPS_BACK = 1
"""How many earlier codes are still valid, for users who type slowly."""
_DIGITS = 6


def is_passcode(passcode: str, secret: str, now_s: float) -> bool:
    """Return whether a code is valid now.

    Args:
        passcode: the code that the user typed.
        secret: shared with the user's device, in base32.
        now_s: seconds since 1970.
    """
    step = int(now_s) // STEP_S
    try:
        key = b32decode(secret + "=" * (-len(secret) % 8), casefold=True)
    except binascii.Error:
        return False
    typed = passcode.encode("utf-8", "surrogatepass")
    codes = [_code(key, step - back) for back in range(STEPS_BACK + 1)]
    matches = [hmac.compare_digest(typed, code) for code in codes]  # all, for constant time
    return any(matches)


def _code(key: bytes, step: int) -> bytes:
    digest = hmac.digest(key, step.to_bytes(8, "big"), "sha1")
    offset = digest[-1] & 15
    number = int.from_bytes(digest[offset : offset + 4], "big") & 0x7FFFFFFF
    return b"%0*d" % (_DIGITS, number % 10**_DIGITS)
