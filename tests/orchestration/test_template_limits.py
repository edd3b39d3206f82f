"""No template crashes the process, fills its memory or keeps it busy; secrets keep their marks."""

import copy
import json
import random
import statistics

import pytest
import trio

from atoll.failures import Failure
from orchestration.api.bodies import StackBody
from orchestration.api.calls import inputs_from
from orchestration.engine.blueprint import build, check
from orchestration.engine.nesting import check_nesting
from orchestration.errors import RequestLimitExceeded
from orchestration.template import aws, hot
from orchestration.template.design import StackIdentity, UnknownResources
from orchestration.template.reader import read
from orchestration.template.secrecy import masked, pack, redact, unpack
from orchestration.template.values import as_json, conceal
from tests.fuzzing import capped, fuzz

FACTS = StackIdentity(name="site", id="17", project_id="p")
HOT = {"heat_template_version": "2021-04-16"}
HEAD = "heat_template_version: 2021-04-16\n"


def validate(template, **body):
    """Do with a request what the API does; return the outputs."""
    definition = build(
        inputs_from(StackBody.model_construct(template=template, **body)), FACTS, {"x": 1}
    )
    check(definition)
    check_nesting(definition)
    outputs = {
        name: as_json(definition.output(name, UnknownResources())) for name in definition.outputs()
    }
    return unpack(pack(outputs))


def output(value, **sections):
    return {**HOT, "outputs": {"o": {"value": value}}, **sections}


def wrapped(times, wrap, value):
    for _ in range(times):
        value = wrap(value)
    return value


def grown(times):
    return wrapped(
        times, lambda a: {"str_replace": {"template": "a" * 10, "params": {"a": a}}}, "a"
    )


def repeat(template, count=100, word="%"):
    return {"repeat": {"template": template, "for_each": {word: list(range(count))}}}


def chain(count, link):
    return {f"c{n}": link(f"c{n + 1}") for n in range(count)} | {f"c{count}": True}


def parameters(count, **declared):
    return {**HOT, "parameters": {f"p{n}": {"type": "string", **declared} for n in range(count)}}


def aliases(count, first, wrap):
    lines = (f"  a{n + 1}: &a{n + 1} {wrap(f'*a{n}')}\n" for n in range(count))
    return f"{HEAD}description:\n  a0: &a0 {first}\n{''.join(lines)}"


SUB = {"Fn::Sub": ["${a}" * 10_000, {"a": "x" * 100_000}]}
PATTERNS = [{"allowed_pattern": "a*"}] * 100
BOMBS = {
    "lists": (lambda: HEAD + "description: " + "[" * 200_000 + "]" * 200_000, "100 deep"),
    "block lists": (lambda: "- " * 200_000, "100 deep"),
    "JSON": (lambda: '{"a":' * 50_000 + "1" + "}" * 50_000, "100 deep"),
    "deep aliases": (lambda: aliases(20, "x", lambda a: "[" * 90 + a + "]" * 90), "100 deep"),
    "long aliases": (lambda: aliases(4, "x" * 100_000, lambda a: f"[{f'{a},' * 9}]"), "characters"),
    "str_replace": (lambda: output(grown(10)), "8388608 characters"),
    "many results": (lambda: output([grown(6)] * 40), "33554432 characters"),
    "list_join": (lambda: output({"list_join": [grown(6), ["a"] * 1000]}), "8388608 characters"),
    "str_split": (lambda: output({"str_split": ["a", grown(6)]}), "100000 entries"),
    "many words": (
        lambda: output({"str_replace": {"template": grown(6), "params": chain(9000, str)}}),
        "250000 steps",
    ),
    "repeat": (lambda: output(wrapped(5, repeat, "x")), "250000 steps"),
    "copies": (lambda: output(repeat("x", 10_001)), "10000 copies"),
    "Fn::Sub": (lambda: {"Resources": {}, "Outputs": {"o": {"Value": SUB}}}, "characters"),
    "named conditions": (lambda: {**HOT, "conditions": chain(5000, str)}, "100 deep"),
    "conditions": (lambda: {**HOT, "conditions": chain(5000, lambda c: {"not": c})}, "100 deep"),
    "parameters": (lambda: parameters(501), "500 parameters"),
    "patterns": (lambda: parameters(3, constraints=PATTERNS), "200 patterns"),
    "matches": (lambda: parameters(1, constraints=PATTERNS, default="a" * 10**5), "250000 steps"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", BOMBS)
@pytest.mark.long
def test_a_refusal_is_quick_and_names_the_limit(name):
    make, limit = BOMBS[name]

    def refuse():
        with pytest.raises(RequestLimitExceeded, match=limit):
            validate(make())

    capped(refuse, cpu_s=3)


@pytest.mark.long
def test_large_inputs_take_linear_time():
    many = [[n] for n in range(10_000)]
    twice = "{" + "".join(f'"{n}":0,' for n in range(30_000)) + '"29999":0}'

    def work():
        assert validate(output({"filter": [many, many]})) == {"o": []}
        assert validate(output({"list_concat_unique": [many, many]})) == {"o": many}
        with pytest.raises(Failure, match="twice"):
            validate(twice)

    capped(work, cpu_s=3)


def test_evaluating_again_costs_no_more_of_the_budget():
    definition = build(inputs_from(StackBody(template=output(grown(3)))), FACTS, {})
    spent = {
        (definition.output("o", UnknownResources()), definition.budget.steps) for _ in range(3)
    }
    assert len(spent) == 1


S, L, M = ({"get_param": name} for name in "slm")
CALLS = {
    "get_param": ["m", "key"],
    "str_replace": {"template": "a $x", "params": {"$x": S}},
    "str_replace_strict": {"template": "a $x", "params": {"$x": M}},
    "str_replace_vstrict": {"template": S, "params": {"s": "x"}},
    "str_split": ["e", S, 1],
    "list_join": [",", ["a"], L],
    "list_concat": [["a"], L],
    "list_concat_unique": [["a"], L],
    "repeat": {"template": {"k%": "v%"}, "for_each": {"%": L}},
    "map_merge": [{"a": 1}, M],
    "map_replace": [{"a": 1}, {"keys": {"a": S}}],
    "if": [{"and": [{"not": {"contains": ["a", L]}}, {"or": [{"equals": [S, S]}, False]}]}, S, 0],
    "digest": ["md5", S],
    "filter": [["a"], L],
    "make_url": {"host": "h", "password": S, "query": {"a": 1}},
}
REF = {"Ref": "s"}
AWS_CALLS = {
    "Fn::Sub": ["${s}${a}", {"a": 1}],
    "Fn::Join": ["", ["a", REF]],
    "Fn::Select": [0, {"Fn::Split": ["e", REF]}],
    "Fn::If": [{"Fn::Not": [{"Fn::Equals": [REF, 1]}]}, REF, {"Fn::FindInMap": ["m", "a", "b"]}],
    "Fn::Base64": REF,
    "Fn::ToJsonString": {"a": REF},
    "Fn::Cidr": ["10.0.0.0/8", {"Fn::Length": {"Fn::Split": ["e", REF]}}, 8],
    "Fn::Replace": [{"$x": REF}, "a $x"],
}


def calling(name, *, is_hidden):
    """Return a template whose output calls a function with parameters."""
    if name in AWS_CALLS:
        return {
            "Parameters": {"s": {"Type": "String", "Default": "secret", "NoEcho": is_hidden}},
            "Mappings": {"m": {"a": {"b": 1}}},
            "Resources": {},
            "Outputs": {"o": {"Value": {name: AWS_CALLS[name]}}},
        }
    declared = {
        "s": {"type": "string", "default": "secret", "hidden": is_hidden},
        "l": {"type": "comma_delimited_list", "default": "x, y", "hidden": is_hidden},
        "m": {"type": "json", "default": '{"key": 1.5}', "hidden": is_hidden},
    }
    return output({name: CALLS[name]}, parameters=declared)


@pytest.mark.parametrize("name", [*CALLS, *AWS_CALLS])
def test_functions_and_storage_keep_the_mark(name):
    plain, hidden = (validate(calling(name, is_hidden=one)) for one in (False, True))
    assert hidden == plain == masked(plain)
    assert "******" in json.dumps(masked(hidden))


def test_stored_forms():
    assert pack({"a": [1]}) == b'{"a":[1]}'
    stored = b'secrets1[[{"a":[1,"x"]}],[[0,"a",1]]]'
    assert pack({"a": [1, conceal("x")]}) == stored
    assert masked(unpack(stored)) == {"a": [1, "******"]}


def test_a_short_secret_is_redacted_only_as_a_word():
    assert redact("port 80 of 8080", {"port": conceal(80)}) == "port ****** of 8080"


YAML = f"""{HEAD}parameters:
  n: {{type: number, default: 2, constraints: [{{range: {{max: 5}}}}, {{modulo: {{step: 2}}}}]}}
  s:
    type: string
    default: ab
    constraints: [{{allowed_pattern: "(a|b)+"}}, {{length: {{min: 1}}}}]
  j: {{type: json, default: '{{"a": [1.5]}}', hidden: true}}
conditions: {{c: {{equals: [{{get_param: n}}, 2]}}}}
resources:
  a: &a {{type: OS::Heat::Value, condition: c, properties: {{value: {{get_param: [j, a, 0]}}}}}}
  b: {{<<: *a, depends_on: [a], deletion_policy: retain}}
  g:
    type: OS::Heat::ResourceGroup
    properties: {{count: {{get_param: n}}, resource_def: {{type: OS::Heat::None}}}}
"""
ENVIRONMENT = """parameters: {n: 4, j: '[1]'}
parameter_defaults: {s: ba}
resource_registry: {My::Type: OS::Heat::None}
"""


@pytest.mark.slow
def test_fuzzed_texts():
    fuzz(validate, [YAML, json.dumps(calling("Fn::Sub", is_hidden=True))], count=200, case_s=1)
    fuzz(lambda text: validate(YAML, environment=text), [ENVIRONMENT], count=100, case_s=1)


def places(value):
    """Yield every container with each of its keys."""
    if isinstance(value, dict | list):
        for key in list(value) if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from places(value[key])


@pytest.mark.long
def test_fuzzed_structures():
    """Any value in any place is evaluated or refused; changing text rarely gets that far."""
    odd = [None, True, -1, 10**400, 1.5, "", "--1", "²", "a", [], [[]], [1, 2], {}, {"a": {}}]
    odd += [S, L, M, REF, {"Ref": "AWS::NoValue"}, {"get_resource": "a"}, {"if": [False, 1]}]
    functions = [*hot.FUNCTIONS, *aws.FUNCTIONS]
    samples = [calling(name, is_hidden=True) for name in (*CALLS, *AWS_CALLS)]
    samples += [read(YAML, {})] * 12

    def work():
        chance = random.Random(0)
        for _ in range(1500):
            template = json.loads(json.dumps(chance.choice(samples)))
            parent, key = chance.choice(list(places(template)))
            value = copy.deepcopy(chance.choice([*odd, parent[key]]))
            parent[key] = {chance.choice(functions): value} if chance.random() < 0.3 else value
            try:
                validate(template)
            except Failure:
                pass
            except Exception as error:
                error.add_note(json.dumps(template))
                raise

    capped(work)


@pytest.mark.long
@pytest.mark.timing
async def test_tokens_are_issued_quickly_beside_expensive_templates(alone):
    tenant, cloud = alone.tenant, alone.cloud

    async def issue_s():
        start_s = trio.current_time()
        answer = await cloud.log_in(token={"id": tenant.token})
        assert answer.status == 201, answer
        return trio.current_time() - start_s

    async def load():
        await tenant.refused(400, "POST", "stacks", {"stack_name": "s", "template": expensive})

    expensive = output(wrapped(5, repeat, "x"))
    idle_s, busy_s = statistics.median([await issue_s() for _ in range(3)]), []
    async with trio.open_nursery() as nursery:
        for _ in range(2):
            nursery.start_soon(load)
        while nursery.child_tasks:
            busy_s.append(await issue_s())
    assert len(busy_s) > 4, "an evaluation blocked the event loop"
    # On an overloaded machine, the idle time is the reference.
    assert statistics.median(busy_s) < max(0.2, 10 * idle_s)
