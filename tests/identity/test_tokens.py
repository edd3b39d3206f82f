"""Claims and the tokens that make them: round trips, golden bytes, rotation, forgery."""

import base64
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from identity.tokens.claim import METHODS, Claim, pack_claim, unpack_claim
from identity.tokens.encryption import TOKEN_LENGTH_MAX, TOKEN_PREFIX, TokenSealer, new_key, rotate

IDS = st.one_of(st.binary(min_size=16, max_size=16).map(bytes.hex), st.text(max_size=64))
CLAIM = Claim("ab" * 16, ("password",), "p" + "cd" * 16, 1_800_000_000, 1_800_003_600, ("audit",))
KEYS = (base64.urlsafe_b64encode(bytes(32)).decode(), base64.urlsafe_b64encode(b"k" * 32).decode())


@given(
    st.builds(
        Claim,
        IDS,
        st.sets(st.sampled_from(METHODS)).map(
            lambda found: tuple(sorted(found, key=METHODS.index))
        ),
        st.one_of(st.just(""), st.just("s"), IDS.map("p".__add__), IDS.map("d".__add__)),
        st.integers(0, 2**40),
        st.integers(0, 2**40),
        st.lists(st.text(max_size=22), max_size=2).map(tuple),
        IDS,
        IDS,
        IDS,
    )
)
def test_a_claim_comes_back(claim: Claim) -> None:
    assert unpack_claim(pack_claim(claim)) == claim


def test_golden_bytes() -> None:
    """Tokens outlive an upgrade."""
    packed = (
        "9b01c410" + "ab" * 16 + "01a170c410" + "cd" * 16 + "ce6b49d200ce6b49e01091a5"
        "6175646974a0a0a0"
    )
    assert pack_claim(CLAIM).hex() == packed
    assert unpack_claim(bytes.fromhex(packed)) == CLAIM
    assert unpack_claim(bytes.fromhex("9b02" + packed[4:])) is None  # of a later version


def test_a_token_is_good_while_its_key_is_held() -> None:
    source = random.Random(1)
    keys = tuple(new_key(source) for _ in range(2))
    token = TokenSealer(keys).seal(CLAIM)
    assert token.startswith(TOKEN_PREFIX)
    assert "=" not in token
    for _ in range(2):  # one less than there are keys besides the staged one
        keys = rotate(keys, new_key(source), 4)
        assert TokenSealer(keys).open(token) == CLAIM
    assert len(keys) == 4
    assert TokenSealer(rotate(keys, new_key(source), 4)).open(token) is None


def test_others_know_the_next_key_before_it_is_used() -> None:
    source = random.Random(2)
    old = tuple(new_key(source) for _ in range(2))
    new = rotate(old, new_key(source), 3)
    assert TokenSealer(old).open(TokenSealer(new).seal(CLAIM)) == CLAIM


@pytest.mark.parametrize("place", [10, 60, -1])
def test_a_changed_token_is_none(place: int) -> None:
    sealer = TokenSealer(KEYS)
    token = sealer.seal(CLAIM)
    letters = list(token)
    letters[place] = "A" if letters[place] != "A" else "B"
    assert sealer.open("".join(letters)) is None


@given(st.text(max_size=300))
def test_nonsense_is_no_token(text: str) -> None:
    assert TokenSealer(KEYS).open(text) is None


def test_a_long_text_is_not_even_read() -> None:
    assert TokenSealer(KEYS).open("A" * (TOKEN_LENGTH_MAX + 1)) is None


def test_what_was_handed_on_is_known() -> None:
    assert not CLAIM.is_delegated
    assert CLAIM._replace(trust_id="t").is_delegated
    assert CLAIM._replace(methods=("password", "application_credential")).is_delegated
