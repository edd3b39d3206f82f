"""Regenerates tests/orchestration/upstream_updates.json from Heat's and AWS's schemas.

The table says, for each property of our resource types, what Heat or CloudFormation does when the
property changes. Neither package is a dependency of Atoll, so run this in a scratch environment:

    python3 -m venv /tmp/schemas && /tmp/schemas/bin/pip install openstack-heat cfn-lint
    /tmp/schemas/bin/python tools/resource_update_table.py

To add a resource type, add its name to the table with an empty object, and run this again.
"""

import json
from importlib import import_module
from importlib.metadata import version
from pathlib import Path
from typing import Any

TABLE = Path(__file__).parents[1] / "tests" / "orchestration" / "upstream_updates.json"


def heat_behaviours(type_name: str) -> dict[str, str]:
    """Return property → update behaviour for one of Heat's types."""
    registry = import_module("heat.engine.resources").global_env().registry
    found = {}
    for name, schema in registry.get_resource_info(type_name).value.properties_schema.items():
        if schema.immutable:
            found[name] = "immutable"
        else:
            found[name] = "in_place" if schema.update_allowed else "replace"
    return found


def aws_behaviours(type_name: str) -> dict[str, str]:
    """Return property → update behaviour for one of AWS's types."""
    schemas = import_module("cfnlint.schema").PROVIDER_SCHEMA_MANAGER
    schema: dict[str, Any] = schemas.get_resource_schema("us-east-1", type_name).schema
    found = {}
    for name in schema.get("properties", ()):
        pointer = f"/properties/{name}"
        if pointer in schema.get("createOnlyProperties", ()):
            found[name] = "replace"
        elif pointer in schema.get("conditionalCreateOnlyProperties", ()):
            found[name] = "conditional"
        elif pointer not in schema.get("readOnlyProperties", ()):
            found[name] = "in_place"
    return found


def main() -> None:
    """Rewrite the table, with one line for each type and behaviour."""
    types = {}
    for name in sorted(json.loads(TABLE.read_text())["types"]):
        found = aws_behaviours(name) if name.startswith("AWS::") else heat_behaviours(name)
        types[name] = {
            behaviour: " ".join(sorted(one for one in found if found[one] == behaviour))
            for behaviour in sorted(set(found.values()))
        }
    sources = [
        f"OpenStack Heat {version('openstack-heat')} (Apache-2.0): properties_schema",
        f"cfn-lint {version('cfn-lint')} (MIT-0): AWS's resource provider schemas, us-east-1",
    ]
    table = {"generator": "tools/resource_update_table.py", "sources": sources, "types": types}
    TABLE.write_text(json.dumps(table, indent=2) + "\n")


if __name__ == "__main__":
    main()
