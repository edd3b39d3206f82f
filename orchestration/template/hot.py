"""The intrinsic functions of HOT (Heat Orchestration Template).

https://docs.openstack.org/heat/latest/template_guide/hot_spec.html
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from itertools import product, zip_longest
from types import MappingProxyType
from typing import Any, Final
from urllib.parse import quote

from orchestration.errors import RequestLimitExceeded, StackValidationFailed
from orchestration.template.evaluator import INDEX, Evaluator, Function, eager, expect, pick
from orchestration.template.limits import CHARACTERS_PER_STEP
from orchestration.template.secrecy import masked
from orchestration.template.substitution import fill, join, replace, split
from orchestration.template.values import ABSENT, UNKNOWN, as_text, has_unknown

COPIES_MAX: Final = 10_000
"""Maximum number of copies from one `repeat`."""
_OF_MEMBERS: Final = ("attributes", "outputs", "outputs_list", "refs_map")
_DIGESTS: Final = ("md5", "sha1", "sha224", "sha256", "sha384", "sha512")


def _get_param(evaluate: Evaluator, arguments: Any) -> Any:
    path = evaluate(arguments)
    path = path if isinstance(path, list) else [path]
    expect(bool(path) and isinstance(path[0], str), "it needs the name of a parameter")
    return pick(evaluate.scope.parameter(path[0]), path[1:])


def _get_resource(evaluate: Evaluator, arguments: Any) -> Any:
    expect(isinstance(arguments, str), "it needs the name of a resource")
    return evaluate.scope.reference(arguments)


def _get_attr(evaluate: Evaluator, arguments: Any) -> Any:
    path = evaluate(arguments)
    is_path = isinstance(path, list) and path and isinstance(path[0], str)
    expect(bool(is_path), 'it must be of the form ["resource", "attribute", …]')
    attribute = as_text(path[1]) if len(path) > 1 else ""
    value, keys = evaluate.scope.attribute(path[0], attribute), path[2:]
    if has_unknown(keys):
        return UNKNOWN
    if attribute in _OF_MEMBERS and keys and value == {}:  # the group is empty
        return None
    return _below(evaluate, value, keys, f"{path[0]}.{attribute}")


def _below(evaluate: Evaluator, value: Any, keys: list[Any], where: str) -> Any:
    """Follow keys into an attribute. Unlike a null or a short list, a wrong key is an error.

    A group has a list, or a mapping by index, of its members' values; a name applies to each.
    """
    evaluate.budget.spend(len(keys))
    if not keys or value is None or value is UNKNOWN:
        return value
    key = as_text(keys[0])
    if isinstance(value, list) and not INDEX.fullmatch(key):
        return [_below(evaluate, entry, keys, where) for entry in value]
    if isinstance(value, list) or (isinstance(value, dict) and key in value):
        return _below(evaluate, pick(value, keys[:1]), keys[1:], f"{where}.{masked(key)}")
    names = list(value) if isinstance(value, dict) else []
    if names and all(map(INDEX.fullmatch, names)):
        if INDEX.fullmatch(key):  # that member is gone
            return None
        return {name: _below(evaluate, value[name], keys, where) for name in names}
    known = ", ".join(masked(names[:10]))[:300] or "none"
    raise StackValidationFailed(f"{where} has no key {masked(key)[:100]}; it has {known}")


def _get_file(evaluate: Evaluator, arguments: Any) -> Any:
    name = evaluate(arguments)
    expect(isinstance(name, str), "it needs the name of a file")
    return evaluate.scope.file(name)


def _str_replace(*, is_strict: bool = False, forbids_empty: bool = False) -> Function:
    def function(evaluate: Evaluator, arguments: Any) -> Any:
        values = evaluate(arguments)
        if has_unknown(values):
            return UNKNOWN
        is_form = isinstance(values, dict) and values.keys() == {"template", "params"}
        expect(is_form and isinstance(values["params"], dict), 'it needs "template" and "params"')
        text, texts = as_text(values["template"]), {}
        for name, value in values["params"].items():
            evaluate.budget.spend(len(text) // CHARACTERS_PER_STEP if is_strict else 0)
            expect(
                not is_strict or name in text,
                f"The following params were not found in the template: {name}",
            )
            expect(not forbids_empty or value not in (None, ""), f"The param {name} has no value")
            texts[name] = as_text(value)
        return replace(evaluate.budget, text, texts)

    return function


def _list_join(values: Any) -> str:
    is_form = isinstance(values, list) and len(values) > 1 and isinstance(values[0], str)
    expect(is_form, 'it must be of the form ["delimiter", ["text", …], …]')
    delimiter, *lists = values
    expect(all(isinstance(one, list | None) for one in lists), "what is joined must be lists")
    return join(delimiter, (one for some in lists for one in some or ()))


def _str_split(values: Any) -> Any:
    is_form = isinstance(values, list) and len(values) in (2, 3) and isinstance(values[0], str)
    expect(is_form and bool(values[0]), 'it must be of the form ["delimiter", "text", index]')
    parts = split(as_text(values[1]), values[0])
    return pick(parts, values[2:]) if len(values) > 2 else parts


def _repeat(evaluate: Evaluator, arguments: Any) -> Any:
    is_form = isinstance(arguments, dict) and {"template", "for_each"} <= arguments.keys()
    expect(is_form, 'it needs "template" and "for_each"')
    loops, is_mixed = evaluate(arguments["for_each"]), evaluate(arguments.get("permutations", True))
    if has_unknown(loops):
        return UNKNOWN
    expect(isinstance(loops, dict), '"for_each" must be a mapping')
    lists = [
        list(entries) if isinstance(entries, list | dict) else None for entries in loops.values()
    ]
    expect(None not in lists, '"for_each" must contain lists')
    every = [entries for entries in lists if entries is not None]
    count = 1
    for entries in every:
        count = count * len(entries) if is_mixed else max(len(entries), 1)
    if count > COPIES_MAX:
        raise RequestLimitExceeded(f"it makes more than {COPIES_MAX} copies")
    expect(
        bool(is_mixed) or len({len(entries) for entries in every}) < 2, "lists must have one length"
    )
    rows = product(*every) if is_mixed else zip_longest(*every)
    template, budget = arguments["template"], evaluate.budget
    copies = [evaluate(fill(budget, template, dict(zip(loops, row, strict=True)))) for row in rows]
    return [copy for copy in copies if copy is not ABSENT]


def _map_merge(values: Any) -> dict[str, Any]:
    expect(isinstance(values, list), "it needs a list of mappings")
    merged: dict[str, Any] = {}
    for mapping in values:
        expect(isinstance(mapping, dict | None), "only mappings can be merged")
        merged |= mapping or {}
    return merged


def _map_replace(values: Any) -> dict[str, Any]:
    is_form = isinstance(values, list) and len(values) == 2
    expect(is_form and all(isinstance(one, dict) for one in values), "it needs two mappings")
    source, changes = values
    names, replacements = changes.get("keys") or {}, changes.get("values") or {}
    expect(
        isinstance(names, dict) and isinstance(replacements, dict), "keys and values are mappings"
    )
    return {
        as_text(names.get(name, name)): replacements.get(value, value)
        if isinstance(value, str)
        else value
        for name, value in source.items()
    }


def choose(evaluate: Evaluator, arguments: Any) -> Any:
    """Implement `if`: return the second argument if the condition is true, or else the third."""
    is_form = isinstance(arguments, list) and len(arguments) in (2, 3)
    expect(is_form, 'it must be of the form ["condition", value, other value]')
    condition, *ways = arguments
    holds = evaluate_condition(evaluate, condition)
    return evaluate(ways[0]) if holds else evaluate(ways[1]) if len(ways) > 1 else ABSENT


def evaluate_condition(evaluate: Evaluator, condition: Any) -> bool:
    """Evaluate a condition, given as an expression or by its name."""
    value = (
        evaluate.scope.condition(condition) if isinstance(condition, str) else evaluate(condition)
    )
    expect(isinstance(value, bool), "a condition must be true or false")
    return bool(value)


def equals(values: Any) -> bool:
    """Return whether two values are equal."""
    expect(isinstance(values, list) and len(values) == 2, "it needs two values")
    first, second = values
    is_plain = not isinstance(first, dict | list) and not isinstance(second, dict | list)
    return as_text(first) == as_text(second) if is_plain else first == second


def negate(evaluate: Evaluator, arguments: Any) -> bool:
    """Implement `not`."""
    is_one = isinstance(arguments, list) and len(arguments) == 1
    return not evaluate_condition(evaluate, arguments[0] if is_one else arguments)


def all_true(evaluate: Evaluator, arguments: Any) -> bool:
    """Implement `and`."""
    expect(isinstance(arguments, list) and len(arguments) > 1, "it needs two conditions or more")
    return all(evaluate_condition(evaluate, one) for one in arguments)


def any_true(evaluate: Evaluator, arguments: Any) -> bool:
    """Implement `or`."""
    expect(isinstance(arguments, list) and len(arguments) > 1, "it needs two conditions or more")
    return any(evaluate_condition(evaluate, one) for one in arguments)


def _digest(values: Any) -> str:
    is_form = isinstance(values, list) and len(values) == 2 and values[0] in _DIGESTS
    expect(is_form, f'it must be of the form ["algorithm", "text"], with {", ".join(_DIGESTS)}')
    return hashlib.new(values[0], as_text(values[1]).encode(), usedforsecurity=False).hexdigest()


def _filter(values: Any) -> list[Any]:
    is_form = isinstance(values, list) and len(values) == 2
    expect(is_form and all(isinstance(one, list) for one in values), "it needs two lists")
    unwanted = set(map(_key, values[0]))
    return [one for one in values[1] if _key(one) not in unwanted]


def _key(value: Any) -> str:
    """Return a hashable key that equal values share, so that lists compare in linear time."""
    is_whole = isinstance(value, float) and value.is_integer()
    return json.dumps(int(value) if is_whole else value, sort_keys=True)


def _list_concat(*, is_unique: bool) -> Function:
    def function(values: Any) -> list[Any]:
        is_form = isinstance(values, list) and all(isinstance(one, list | None) for one in values)
        expect(is_form, "it needs lists")
        entries = [one for some in values for one in some or ()]
        return list({_key(one): one for one in entries}.values()) if is_unique else entries

    return eager(function, selects=True)


def _contains(values: Any) -> bool:
    is_form = isinstance(values, list) and len(values) == 2 and isinstance(values[1], list | str)
    expect(is_form, "it needs a value, and a list or text")
    return (as_text(values[0]) if isinstance(values[1], str) else values[0]) in values[1]


def _make_url(values: Any) -> str:
    expect(isinstance(values, dict) and bool(values.get("host")), "it needs a host")
    host = as_text(values["host"])
    host = f"[{host}]" if ":" in host and not host.startswith("[") else host
    user, password = (quote(as_text(values.get(one)), "") for one in ("username", "password"))
    login = f"{user}:{password}@" if password else f"{user}@" if user else ""
    port = f":{as_text(values['port'])}" if values.get("port") else ""
    query = values.get("query") or {}
    expect(isinstance(query, dict), "the query must be a mapping")
    pairs = "&".join(f"{quote(k, '')}={quote(as_text(v), '')}" for k, v in query.items())
    path = quote(as_text(values.get("path")))
    fragment = quote(as_text(values.get("fragment")))
    return (
        f"{as_text(values.get('scheme') or 'http')}://{login}{host}{port}"
        f"{'/' if path and not path.startswith('/') else ''}{path}"
        f"{pairs and f'?{pairs}'}{fragment and f'#{fragment}'}"
    )


def _yaql(_evaluate: Evaluator, _arguments: Any) -> Any:
    raise StackValidationFailed("yaql is not supported; use map_replace, filter or repeat instead")


FUNCTIONS: Final[Mapping[str, Function]] = MappingProxyType(
    {
        "get_param": _get_param,
        "get_resource": _get_resource,
        "get_attr": _get_attr,
        "get_file": _get_file,
        "str_replace": _str_replace(),
        "str_replace_strict": _str_replace(is_strict=True),
        "str_replace_vstrict": _str_replace(is_strict=True, forbids_empty=True),
        "str_split": eager(_str_split),
        "list_join": eager(_list_join),
        "list_concat": _list_concat(is_unique=False),
        "list_concat_unique": _list_concat(is_unique=True),
        "repeat": _repeat,
        "map_merge": eager(_map_merge, selects=True),
        "map_replace": eager(_map_replace, selects=True),
        "if": choose,
        "equals": eager(equals),
        "not": negate,
        "and": all_true,
        "or": any_true,
        "contains": eager(_contains),
        "digest": eager(_digest),
        "filter": eager(_filter, selects=True),
        "make_url": eager(_make_url),
        "yaql": _yaql,
    }
)
ABOUT: Final[Mapping[str, str]] = MappingProxyType(
    {
        "get_param": "The value of a parameter.",
        "get_resource": "A resource's reference, usually its id.",
        "get_attr": "An attribute of a resource.",
        "get_file": "The content of a file that was sent with the template.",
        "str_replace": "A string with placeholders replaced by values.",
        "str_replace_strict": "Like str_replace; every placeholder must occur.",
        "str_replace_vstrict": "Like str_replace_strict; no value may be empty.",
        "str_split": "A string split at a delimiter.",
        "list_join": "The entries of lists joined into one string.",
        "list_concat": "Several lists as one.",
        "list_concat_unique": "Several lists as one, with each entry once.",
        "repeat": "A part of the template for each entry of a list.",
        "map_merge": "Several mappings as one.",
        "map_replace": "A mapping with keys and values replaced.",
        "if": "One of two values, chosen by a condition.",
        "equals": "Whether two values are equal.",
        "not": "Whether a condition does not hold.",
        "and": "Whether all conditions hold.",
        "or": "Whether one of several conditions holds.",
        "contains": "Whether a list or string contains a value.",
        "digest": "The hash of a string.",
        "filter": "A list without some values.",
        "make_url": "A URL from its parts.",
    }
)
