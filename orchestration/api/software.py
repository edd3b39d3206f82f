"""Routes for software configs and deployments, and the signed URL that servers poll."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from pydantic import BeforeValidator, Field
from pydantic_core import from_json, to_json

from atoll.failures import ForbiddenError
from atoll.guest_access import SERVICES_HOST
from atoll.json_types import Json
from atoll.web import Call, Listing, ResponseBody, Route
from orchestration.api.bodies import Body
from orchestration.api.calls import LARGE, PROJECT
from orchestration.api.listing import HeatListing
from orchestration.errors import NotFound
from orchestration.facade import Orchestration
from orchestration.service import resources, software, stacks
from orchestration.service.transaction import Transaction
from orchestration.template.limits import check

_Word = Annotated[str, Field(max_length=255)]
_Id = Annotated[
    str | None,
    Field(
        pattern=r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$",
        description="Lets a client repeat a creation safely. This is an extension of Heat's API.",
    ),
]
_OR_EMPTY_LIST: Final = BeforeValidator(lambda value: [] if value is None else value)
_Values = Annotated[dict[str, Any], BeforeValidator(lambda value: {} if value is None else value)]


class ConfigParameter(Body):
    """What the inputs and outputs of a config share."""

    name: _Word
    description: str = ""
    type: Literal["String", "Number", "CommaDelimitedList", "Json", "Boolean"] = "String"


class ConfigInput(ConfigParameter):
    """An input of a config. It has a `value` in a config that was derived for a deployment."""

    default: Any = None
    value: Any = None
    replace_on_change: bool = False


class ConfigOutput(ConfigParameter):
    """An output of a config. With `error_output`, reporting it fails the deployment."""

    error_output: bool = False


class NewConfig(Body):
    """A new software config."""

    name: _Word = ""
    group: _Word = "Heat::Ungrouped"
    config: Annotated[
        str | dict[str, Any], BeforeValidator(lambda value: "" if value is None else value)
    ] = ""
    inputs: Annotated[list[ConfigInput], _OR_EMPTY_LIST] = Field(default_factory=list)
    outputs: Annotated[list[ConfigOutput], _OR_EMPTY_LIST] = Field(default_factory=list)
    options: _Values = Field(default_factory=dict)
    id: _Id = None


class NewDeployment(Body):
    """A new deployment of a config to a server."""

    id: _Id = None
    config_id: _Word
    server_id: Annotated[_Word, Field(min_length=1)]
    action: _Word = "INIT"
    status: _Word = "COMPLETE"
    status_reason: str = ""
    input_values: _Values = Field(default_factory=dict)


class DeploymentChanges(Body):
    """The fields of a deployment to update."""

    config_id: _Word | None = None
    action: _Word | None = None
    status: _Word | None = None
    status_reason: str | None = None
    input_values: dict[str, Any] | None = None
    output_values: dict[str, Any] | None = None


def _project(call: Call[Any]) -> str:
    call.project_in_path()
    return call.path["project_id"]


def may_read_configs(call: Call[Any]) -> bool:
    """Return whether the caller may see the content of configs."""
    try:
        call.require(_GET)
    except ForbiddenError:
        return False
    return True


async def list_configs(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the software configs of a project."""
    return {"software_configs": await state.read(software.list_configs, _project(call), call.page)}


async def create_config(state: Orchestration, call: Call[NewConfig]) -> ResponseBody:
    """Create a software config."""
    project_id, fields = _project(call), check(call.body.model_dump())
    return {"software_config": await state.write(software.create_config, project_id, fields)}


async def get_config(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show a software config."""
    config = await state.read(software.get_config, _project(call), call.path["config_id"])
    return {"software_config": config}


async def delete_config(state: Orchestration, call: Call[None]) -> None:
    """Delete a software config."""
    await state.write(software.delete_config, _project(call), call.path["config_id"])


async def list_deployments(state: Orchestration, call: Call[None]) -> ResponseBody:
    """List the software deployments of a project."""
    deployments = await state.read(software.list_deployments, _project(call), call.page)
    return {"software_deployments": deployments}


async def create_deployment(state: Orchestration, call: Call[NewDeployment]) -> ResponseBody:
    """Create a software deployment."""
    project_id, fields = _project(call), check(call.body.model_dump())
    deployment = await state.write(software.create_deployment, project_id, fields)
    return {"software_deployment": deployment}


async def get_deployment(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show a software deployment."""
    deployment = await state.read(
        software.get_deployment, _project(call), call.path["deployment_id"]
    )
    return {"software_deployment": deployment}


async def update_deployment(state: Orchestration, call: Call[DeploymentChanges]) -> ResponseBody:
    """Update a software deployment."""
    changes = {name: value for name, value in call.body if value is not None}
    arguments = _project(call), call.path["deployment_id"], check(changes)
    return {"software_deployment": await state.write(software.update_deployment, *arguments)}


async def delete_deployment(state: Orchestration, call: Call[None]) -> None:
    """Delete a software deployment."""
    await state.write(software.delete_deployment, _project(call), call.path["deployment_id"])


async def get_server_configs(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show the configs that are deployed to a server."""
    deployed = await state.read(software.configs_of_server, _project(call), call.path["server_id"])
    return {"metadata": deployed}


async def poll_metadata(state: Orchestration, call: Call[None]) -> ResponseBody:
    """Show a server's deployments through its signed URL, without a token."""
    resource_id = call.path["resource_id"]

    def run(tx: Transaction) -> Json:
        row = resources.find(tx, resource_id)
        stack = stacks.get(tx, row["stack_id"]) if row else None
        if row is None or stack is None:
            return {}
        return software.server_metadata(tx, stack["project_id"], resources.read(tx, row))

    metadata = await state.read(run) if state.is_signal_code(resource_id, call.path["code"]) else {}
    if not metadata:
        raise NotFound("No server has this metadata URL.")
    if call.request.headers.get("host") == SERVICES_HOST:
        return dict(from_json(state.for_guests(to_json(metadata).decode())))
    return metadata


_CONFIGS, _DEPLOYMENTS = f"{PROJECT}/software_configs", f"{PROJECT}/software_deployments"
_CONFIG, _DEPLOYMENT = f"{_CONFIGS}/{{config_id}}", f"{_DEPLOYMENTS}/{{deployment_id}}"
_LIST, _CHANGE = "orchestration:list_software_configs", "orchestration:change_software_config"
_GET: Final = "orchestration:get_software_config"
_POLL: Final = "orchestration:poll_metadata"
PERMISSIONS: Final = {
    _LIST: "reader@project",
    _GET: "member@project",  # configs and inputs contain the values of hidden parameters
    _CHANGE: "member@project",
    _POLL: "public",
}
ROUTES: Final = (
    Route("GET", _CONFIGS, list_configs, _LIST, listing=HeatListing(sort=("created_at",))),
    Route("POST", _CONFIGS, create_config, _CHANGE, body=NewConfig, limits=LARGE),
    Route("GET", _CONFIG, get_config, _GET),
    Route("DELETE", _CONFIG, delete_config, _CHANGE, status=204),
    Route(
        "GET",
        _DEPLOYMENTS,
        list_deployments,
        _GET,
        listing=Listing(filters=("server_id",), sort=("created_at",)),
    ),
    Route("POST", _DEPLOYMENTS, create_deployment, _CHANGE, body=NewDeployment, limits=LARGE),
    Route("GET", f"{_DEPLOYMENTS}/metadata/{{server_id}}", get_server_configs, _GET),
    Route("GET", _DEPLOYMENT, get_deployment, _GET),
    Route("PUT", _DEPLOYMENT, update_deployment, _CHANGE, body=DeploymentChanges, limits=LARGE),
    Route("DELETE", _DEPLOYMENT, delete_deployment, _CHANGE, status=204),
    Route("GET", "/v1/signals/{resource_id}/{code}/metadata", poll_metadata, _POLL),
)
