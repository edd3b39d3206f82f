"""Routes for a stack's template, resource types and template versions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from atoll import __version__
from atoll.failures import InvalidError
from atoll.patterns import Pattern
from atoll.web import Call, Listing, ResponseBody, Route
from orchestration.api import views
from orchestration.api.calls import ONE, PROJECT, compute, concealed, find_stack
from orchestration.errors import EntityNotFound, NotFound
from orchestration.facade import Orchestration
from orchestration.resources.properties import schema_of
from orchestration.resources.registry import all_types
from orchestration.service import stacks
from orchestration.template import aws, hot
from orchestration.template.design import StackInputs
from orchestration.template.secrecy import masked
from orchestration.template.template import (
    AWS_VERSIONS,
    HOT_NAMES,
    HOT_VERSIONS,
    read_tree,
)

_SUPPORTED: Final = "SUPPORTED"
_SUPPORT_STATUSES: Final = (_SUPPORTED, "UNSUPPORTED", "DEPRECATED", "HIDDEN", "UNKNOWN")


async def _stack_inputs(state: Orchestration, call: Call[Any]) -> StackInputs:
    """Return the inputs of the stack in the request's path."""
    stack = await find_stack(state, call)
    inputs = await state.read(stacks.inputs_of, stack)
    if inputs is None:
        raise EntityNotFound("Stack", stack["name"])
    return inputs


async def get_template(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show the template of a stack."""
    written = (await _stack_inputs(state, call)).template
    return await compute(state, call, _masked_template, written)


def _masked_template(written: Any) -> ResponseBody:
    tree = read_tree(written)
    return {masked(name): masked(part) for name, part in tree.items()}


async def get_environment(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show a stack's environment, with hidden values masked."""
    inputs = await compute(state, call, concealed, await _stack_inputs(state, call))
    return views.environment(inputs)


async def get_files(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show the files that were sent with the template of a stack."""
    return dict((await _stack_inputs(state, call)).files)


async def list_types(_state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the resource types."""
    call.project_in_path()
    query = call.query
    kinds = sorted(all_types().values(), key=lambda resource_type: resource_type.type)
    status = query.get("support_status", _SUPPORTED)
    if status not in _SUPPORT_STATUSES:
        raise InvalidError(f"Invalid support status: use one of {', '.join(_SUPPORT_STATUSES)}.")
    if status != _SUPPORTED or "version" in query:  # every type is supported, without a version
        kinds = []
    is_named = _name_filter(query.get("name", ""))
    named = [kind for kind in kinds if is_named(kind.type)]
    if query.get("with_description", "").lower() == "true":
        entries = [{"resource_type": one.type, "description": one.about} for one in named]
        return {"resource_types": entries}
    return {"resource_types": [one.type for one in named]}


def _name_filter(text: str) -> Callable[[str], bool]:
    """Return a test for names that contain a text or, as in Heat, start with it as a pattern."""
    try:
        pattern = Pattern(f"^(?:{text})")
    except InvalidError:
        pattern = None
    return lambda name: text.lower() in name.lower() or bool(pattern and pattern.search(name))


def _resource_type(call: Call[Any]) -> Any:
    call.project_in_path()
    name = call.path["type_name"]
    if name not in all_types():
        raise EntityNotFound("Resource Type", name)
    return all_types()[name]


async def get_type(_state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show the schema of a resource type."""
    resource_type = _resource_type(call)
    attributes = {name: {"description": about} for name, about in resource_type.attributes.items()}
    support = {"status": _SUPPORTED, "version": None, "message": None, "previous_status": None}
    return {
        "resource_type": resource_type.type,
        "description": resource_type.about,
        "properties": schema_of(resource_type.properties),
        "attributes": attributes,
        "support_status": support,
    }


_HOT_TYPES: Final = {
    "integer": "number",
    "list": "comma_delimited_list",
    "map": "json",
    "any": "json",
}


async def get_template_of_type(_state: Orchestration, call: Call[None]) -> ResponseBody:
    """Generate a template with one resource of a type, and a parameter for each property."""
    resource_type = _resource_type(call)
    parameters = {
        name: {
            "type": _HOT_TYPES.get(one.type, one.type),
            "description": one.about,
            **({} if one.is_required else {"default": "" if one.default is None else one.default}),
        }
        for name, one in resource_type.properties.items()
    }
    name = resource_type.type.rpartition("::")[2]
    resource = {
        "type": resource_type.type,
        "properties": {one: {"get_param": one} for one in resource_type.properties},
    }
    outputs = {
        one: {"description": about, "value": {"get_attr": [name, one]}}
        for one, about in resource_type.attributes.items()
    }
    return {
        "heat_template_version": HOT_VERSIONS[-1],
        "description": f"Initial template of {name}",
        "parameters": parameters,
        "resources": {name: resource},
        "outputs": outputs,
    }


async def list_template_versions(_state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the supported template versions."""
    call.project_in_path()
    own = [f"heat_template_version.{one}" for one in (*HOT_VERSIONS, *HOT_NAMES)]
    versions = [{"version": one, "type": "hot", "aliases": []} for one in own]
    for name, version in AWS_VERSIONS.items():
        versions.append({"version": f"{name}.{version}", "type": "cfn", "aliases": []})
    return {"template_versions": versions}


async def list_functions(_state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the intrinsic functions of a template version."""
    call.project_in_path()
    name, _, version = call.path["template_version"].partition(".")
    if name == "heat_template_version" and version in (*HOT_VERSIONS, *HOT_NAMES):
        functions = [{"functions": one, "description": about} for one, about in hot.ABOUT.items()]
    elif AWS_VERSIONS.get(name) == version:
        functions = [{"functions": one, "description": ""} for one in aws.FUNCTIONS]
    else:
        raise NotFound(f"Template with version {call.path['template_version']} not found")
    return {"template_functions": functions}


async def get_build_info(_state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show the version of the API and the engine."""
    call.project_in_path()
    return {"api": {"revision": __version__}, "engine": {"revision": __version__}}


async def list_services(_state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the engine services; the list is always empty."""
    call.project_in_path()
    return {"services": []}


_GET, _LOOK = "orchestration:get_stack", "orchestration:look"
_TYPES: Final = f"{PROJECT}/resource_types"
ROUTES: Final = (
    Route("GET", f"{ONE}/template", get_template, _GET),
    Route("GET", f"{ONE}/environment", get_environment, _GET),
    Route("GET", f"{ONE}/files", get_files, _GET),
    Route(
        "GET",
        _TYPES,
        list_types,
        _LOOK,
        listing=Listing(also=("name", "version", "support_status", "with_description")),
    ),
    Route("GET", f"{_TYPES}/{{type_name}}", get_type, _LOOK),
    Route("GET", f"{_TYPES}/{{type_name}}/template", get_template_of_type, _LOOK),
    Route("GET", f"{PROJECT}/template_versions", list_template_versions, _LOOK),
    Route(
        "GET",
        f"{PROJECT}/template_versions/{{template_version}}/functions",
        list_functions,
        _LOOK,
    ),
    Route("GET", f"{PROJECT}/build_info", get_build_info, _LOOK),
    Route("GET", f"{PROJECT}/services", list_services, _LOOK),
)
