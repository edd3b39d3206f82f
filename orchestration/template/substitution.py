"""String joining, splitting and substitution. Sizes are checked first, and secrets stay marked."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from orchestration.template.limits import CHARACTERS_PER_STEP, Budget, check, check_size
from orchestration.template.values import as_text, derived


def join(delimiter: str, values: Iterable[Any]) -> str:
    """Join values into one string."""
    texts = [as_text(one) for one in values]
    check_size(characters=sum(map(len, texts)) + len(delimiter) * (len(texts) - 1))
    return derived(delimiter.join(texts), delimiter, texts)


def split(text: str, delimiter: str) -> list[str]:
    """Split a string at a delimiter."""
    check_size(values=text.count(delimiter))
    return derived(text.split(delimiter), text, delimiter)


def replace(budget: Budget, text: str, texts: Mapping[str, str]) -> str:
    """Replace placeholders, longer ones first. Inserted text is not searched again."""
    pieces, used = [text], []  # original text and replacements, alternating
    budget.spend(len(texts) * (1 + len(text) // CHARACTERS_PER_STEP))
    for word in sorted(filter(None, texts), key=len, reverse=True):
        if word not in text:
            continue
        budget.spend((len(pieces) + text.count(word)) // 4)
        used.append([word, texts[word]])
        pieces, before = [], pieces
        for index, piece in enumerate(before):
            first, *rest = [piece] if index % 2 else piece.split(word)
            pieces.append(first)
            for remainder in rest:
                pieces += (texts[word], remainder)
    if not used:
        return text
    check_size(characters=sum(map(len, pieces)))
    return derived("".join(pieces), text, used)


def fill(budget: Budget, template: Any, values: Mapping[str, Any]) -> Any:
    """Replace placeholders in all keys and strings of a template fragment."""
    texts = {name: as_text(value) for name, value in values.items()}
    for name, text in texts.items():
        budget.spend(1 + len(text) // 16 if isinstance(values[name], dict | list) else 1)

    def filled(part: Any) -> Any:
        with budget:
            if isinstance(part, dict):
                return {text_of(key): filled(one) for key, one in part.items()}
            if isinstance(part, list):
                return [filled(one) for one in part]
            if not isinstance(part, str):
                return part
            return values[part] if part in values else text_of(part)

    def text_of(part: str) -> str:
        text = replace(budget, part, texts)
        budget.spend(0, len(text))
        return text

    return filled(template)


def members(definition: Mapping[str, Any], word: str, names: Iterable[str]) -> dict[str, Any]:
    """Return a group's resources: a copy of the definition for each name, which replaces `word`.

    Raises:
        RequestLimitExceeded: together they are too large for a template.
    """
    budget, values = Budget(), dict(definition)
    return check({name: fill(budget, values, {word: name} if word else {}) for name in names})
