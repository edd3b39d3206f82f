"""Templates as people write them, and as their editors save them."""

import json
from typing import Any

import pytest

from orchestration.errors import StackValidationFailed
from orchestration.template.design import (
    StackDefinition,
    StackIdentity,
    StackInputs,
    UnknownResources,
)
from orchestration.template.reader import read
from orchestration.template.values import UNKNOWN, as_text

FACTS = StackIdentity(name="site", id="17", project_id="p", region="r")


class There(UnknownResources):
    """Resources that are there: each stands for its name, and has some attributes."""

    def reference(self, name: str) -> Any:
        return f"id-of-{name}"

    def attribute(self, name: str, attribute: str) -> Any:
        found = {"ips": ["10.0.0.4", "10.0.0.5"], "about": {"port": 80}, "name": name}
        return found.get(attribute) if attribute else found


def definition(template: object, **more: Any) -> StackDefinition:
    return StackDefinition(StackInputs(template=template, **more), FACTS)  # type: ignore[arg-type]


def hot(expression: object, **sections: object) -> Any:
    """Return what an expression says in a template of Heat's."""
    tree = {
        "heat_template_version": "2021-04-16",
        "resources": {"web": {"type": "X"}, "it": {"type": "X", "properties": {"v": expression}}},
        **sections,
    }
    return definition(tree, files={"hello.txt": "hello"}).properties("it", There()).get("v")


def aws(expression: str, more: str = "") -> Any:
    """Return what an expression says in a template of AWS's."""
    it = f"  It:\n    Type: X\n    Properties:\n      v: {expression}\n"
    text = f"Resources:\n  Web: {{Type: X}}\n{it}{more}"
    return definition(text).properties("It", There()).get("v")


PARAMETERS = {
    "n": {"type": "number", "default": 3},
    "words": {"type": "comma_delimited_list", "default": "a, b,c"},
    "map": {"type": "json", "default": {"x": {"y": [1, 2]}}},
}
CONDITIONS = {"three": {"equals": [{"get_param": "n"}, 3]}, "other": {"not": "three"}}


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ({"get_param": "n"}, 3),
        ({"get_param": ["map", "x", "y", 1]}, 2),
        ({"get_param": "OS::stack_name"}, "site"),
        ({"get_resource": "web"}, "id-of-web"),
        ({"get_attr": ["web", "ips", 1]}, "10.0.0.5"),
        ({"get_attr": ["web", "about", "port"]}, 80),
        ({"get_attr": ["web", "ips", 7]}, None),
        ({"get_file": "hello.txt"}, "hello"),
        ({"str_replace": {"template": "$a$ab", "params": {"$a": "$ab", "$ab": 2}}}, "$ab2"),
        ({"str_split": [",", "a,b", 1]}, "b"),
        ({"list_join": ["-", {"get_param": "words"}, ["d"]]}, "a-b-c-d"),
        (
            {"repeat": {"template": {"p": "%w%!"}, "for_each": {"%w%": ["a", "b"]}}},
            [{"p": "a!"}, {"p": "b!"}],
        ),
        ({"map_merge": [{"a": 1, "b": 1}, {"b": 2}]}, {"a": 1, "b": 2}),
        ({"map_replace": [{"a": "x"}, {"keys": {"a": "b"}, "values": {"x": "y"}}]}, {"b": "y"}),
        ({"if": ["three", "yes", "no"]}, "yes"),
        ({"if": ["other", {"get_resource": "web"}, "no"]}, "no"),
        (
            {"digest": ["sha256", "a"]},
            "ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb",
        ),
        ({"filter": [["a"], ["a", "b"]]}, ["b"]),
        ({"list_concat_unique": [["a"], ["a", "b"]]}, ["a", "b"]),
        ({"make_url": {"host": "::1", "port": 80, "path": "a b"}}, "http://[::1]:80/a%20b"),
    ],
)
def test_functions_of_hot(expression: object, value: object) -> None:
    assert hot(expression, parameters=PARAMETERS, conditions=CONDITIONS) == value


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("!Ref Web", "id-of-Web"),
        ("!Ref AWS::StackName", "site"),
        ("!GetAtt Web.name", "Web"),
        ('!Join [":", [a, !Ref Web]]', "a:id-of-Web"),
        ('!Sub "${Web}/${Web.name}/${x}/${!x}"', None),
        ('!Sub ["${Web.name}/${x}/${!x}", {x: 5}]', "Web/5/${x}"),
        ('!Select [1, !Split [",", "a,b"]]', "b"),
        ("!If [Yes, 1, 2]", 1),
        ("!If [No, 1, !Ref AWS::NoValue]", "absent"),
        ("!FindInMap [Sizes, small, ram]", 128),
        ("!Base64 a", "YQ=="),
        ("!Cidr [10.0.0.0/16, 2, 8]", ["10.0.0.0/24", "10.0.1.0/24"]),
        ("true", "true"),
        ("{Fn::ToJsonString: {a: 1}}", '{"a": 1}'),
    ],
)
def test_functions_of_aws(expression: str, value: object) -> None:
    more = (
        "Conditions:\n  Yes: !Equals [a, a]\n  No: !Not [!Condition Yes]\n"
        "Mappings:\n  Sizes: {small: {ram: 128}}\n"
    )
    if value is None:
        with pytest.raises(StackValidationFailed, match=r"\(x\) was not defined"):
            aws(expression, more)
        return
    found = aws(expression, more)
    assert found == (None if value == "absent" else value)


def test_what_is_not_there_yet_is_not_known() -> None:
    tree = {
        "heat_template_version": "rocky",
        "resources": {
            "a": {"type": "X"},
            "b": {"type": "X", "properties": {"v": {"list_join": ["", [{"get_resource": "a"}]]}}},
        },
    }
    made = definition(tree)
    assert made.properties("b", UnknownResources()) == {"v": UNKNOWN}
    assert made.order() == ["a", "b"]


SAMPLE = """heat_template_version: 2021-04-16
description: "Grüße"
parameters:
  version: {type: string, default: 1.30}
  mode: {type: string, default: 0644}
  answer: {type: string, default: yes}
  is_on: {type: boolean, default: yes}
  time: {type: string, default: 12:30}
  day: {type: string, default: 2026-12-24}
resources:
  a:
    type: X\t# a comment
    properties:
      text: |
        #!/bin/sh
        echo 1
"""


def variants(text: str) -> dict[str, str]:
    """Return a text as editors save it."""
    return {
        "as it is": text,
        "CRLF": text.replace("\n", "\r\n"),
        "CR": text.replace("\n", "\r"),
        "BOM": f"\ufeff{text}",
        "no end": text.rstrip("\n") + "\n",
        "document": f"%YAML 1.1\n---\n{text}...\n",
        "spaces": text.replace("\n", "  \n", 3),
    }


@pytest.mark.parametrize("name", variants(""))
def test_editors_change_nothing(name: str) -> None:
    made = definition(variants(SAMPLE)[name])
    assert {name: as_text(value) for name, value in made.values.items()} == {
        "version": "1.30",
        "mode": "0644",
        "answer": "yes",
        "is_on": "True",
        "time": "12:30",
        "day": "2026-12-24",
    }
    assert made.template.about == "Grüße"
    assert made.properties("a", UnknownResources()) == {"text": "#!/bin/sh\necho 1\n"}


def test_json_is_a_template_too() -> None:
    tree = {"heat_template_version": "2021-04-16", "resources": {"a": {"type": "X"}}}
    assert definition(json.dumps(tree, indent="\t")).order() == ["a"]


HEAD = "heat_template_version: 2021-04-16\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "not a mapping"),
        ("a: [", "line 2, column 1"),
        ("a:\u00a01\nb: 2", "no-break space"),
        (f"```yaml\n{HEAD}```", "Markdown code fence"),
        ('{\n// why\n"a": "b"}', "JSON has none"),
        ("- a", "not a mapping"),
        ("a: 1", "Template format version not found"),
        ("heat_template_version: 2099-01-01", "should be one of"),
        (f"{HEAD}resources:\n\ta: 1", "line 3, column 1: a tab cannot indent"),
        (
            f"{HEAD}resources:\n  a: {{type: X}}\n  a: {{type: Y}}",
            "line 4, column 3: 'a' appears twice",
        ),
        (f"{HEAD}reosurces: {{}}", '"reosurces" is not a valid keyword'),
        (f"{HEAD}resources: {{a: {{}}}}", "resources.a: it has no type"),
        (
            f"{HEAD}resources: {{a: {{type: X, properties: {{b: {{get_param: c}}}}}}}}",
            r"resources.a.properties.b.get_param: The Parameter \(c\)",
        ),
        (
            f"{HEAD}resources: {{a: {{type: X, depends_on: b}}}}",
            "resources.a: The specified reference",
        ),
        (
            f"{HEAD}resources: {{a: {{type: X, depends_on: b}}, b: {{type: X, depends_on: a}}}}",
            "Circular Dependency",
        ),
        (f"{HEAD}parameters: {{a: {{type: strong}}}}", r"parameters.a: Invalid type \(strong\)"),
        (f"{HEAD}parameters: {{a: {{type: string}}}}", r"The Parameter \(a\) was not provided"),
        (
            f"{HEAD}parameters: {{a: {{type: string, constraints: [{{allowed_pattern: (?=a}}]}}}}",
            "not a supported pattern",
        ),
        (
            f"{HEAD}conditions: {{a: {{get_resource: b}}}}\nresources: {{b: {{type: X}}}}",
            "conditions.a.get_resource: Conditions cannot",
        ),
        ("a: &a [*a]", "contains itself"),
        ("!!python/object:os.system {}", "there is no tag"),
        ("Resources: {a: !Reff b}", "there is no tag !Reff"),
        ("[" * 3000, "Error parsing"),
        ("[" * 3000 + "]" * 3000, "more than 100 deep"),
        ('{"a": ' * 3000 + "1" + "}" * 3000, "more than 100 deep|Error parsing"),
    ],
)
def test_faults_have_a_place(text: str, message: str) -> None:
    with pytest.raises(StackValidationFailed, match=message):
        definition(text)


def test_aliases_do_not_multiply() -> None:
    laughs = "a0: &a0 [x, x]\n" + "".join(
        f"a{n}: &a{n} [*a{n - 1}, *a{n - 1}, *a{n - 1}, *a{n - 1}]\n" for n in range(1, 30)
    )
    with pytest.raises(StackValidationFailed, match="more than 50000 values"):
        read(laughs, {})


@pytest.mark.parametrize(
    ("declared", "given", "message"),
    [
        ({"type": "number"}, "x", "not a valid Number"),
        ({"type": "string", "constraints": [{"length": {"max": 2}}]}, "abc", "out of range"),
        (
            {"type": "string", "constraints": [{"allowed_values": ["a", "b"]}]},
            "c",
            "not an allowed value",
        ),
        (
            {"type": "string", "constraints": [{"allowed_pattern": "[a-z]+"}]},
            "a1",
            "does not match",
        ),
        ({"type": "number", "constraints": [{"range": {"max": 5}}]}, 6, "out of range"),
        ({"type": "number", "constraints": [{"modulo": {"step": 2, "offset": 1}}]}, 4, "multiple"),
        ({"type": "boolean"}, "maybe", "not a valid Boolean"),
    ],
)
def test_values_keep_to_constraints(declared: Any, given: object, message: str) -> None:
    tree = {"heat_template_version": "2021-04-16", "parameters": {"p": declared}}
    with pytest.raises(StackValidationFailed, match=message):
        definition(tree, parameters={"p": given})
    hidden = {**tree, "parameters": {"p": {**declared, "hidden": True}}}
    with pytest.raises(StackValidationFailed) as refusal:
        definition(hidden, parameters={"p": "tops3cret"})
    assert "s3cret" not in str(refusal.value)
