"""Helpers for handlers: find a request's stack, and read its template and environment."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final, TypeVar

import trio

from atoll.booleans import WORDS
from atoll.policy import Caller
from atoll.web import Call, Limits, QueryStyle
from atoll.web.call import origin
from orchestration.api.bodies import StackBody
from orchestration.engine.client import ServiceClient
from orchestration.engine.planner import Action
from orchestration.errors import (
    EntityNotFound,
    NotSupported,
    RequestLimitExceeded,
    StackValidationFailed,
    at,
)
from orchestration.facade import Orchestration
from orchestration.model import StackRow
from orchestration.resources.consoles import with_console_urls
from orchestration.service import stacks
from orchestration.service.transaction import Transaction
from orchestration.service.trusts import (
    DelegatedAccess,
    delegate,
    is_reusable,
    release,
    rights_of_caller,
)
from orchestration.template.design import StackInputs
from orchestration.template.limits import check
from orchestration.template.reader import SIZE_MAX, read
from orchestration.template.rules import limited, read_rules
from orchestration.template.template import parse
from orchestration.template.values import as_text, conceal

PROJECT: Final = "/v1/{project_id}"
STACKS: Final = f"{PROJECT}/stacks"
ONE: Final = f"{STACKS}/{{stack_name}}/{{stack_id}}"
QUERY_STYLE: Final = QueryStyle(
    booleans=WORDS,
    unknown_flag=False,
    invalid_number="Only integer is allowed for {name}, and not {value!r}.",
    digits_max=100,
    tag_filters=("tags", "tags_any", "not_tags", "not_tags_any"),
    joins_tags=False,
    skips_empty_tags=True,
)
LARGE: Final = Limits(body_size_bytes_max=4 * 2**20, deadline_s=120)
UNDO_S: Final = 5.0
ENTRIES_MAX: Final = 500
"""Maximum number of files, and of entries in the resource registry."""
_ENVIRONMENT: Final = frozenset(
    (
        "parameters",
        "parameter_defaults",
        "parameter_merge_strategies",
        "resource_registry",
        "encrypted_param_names",
        "event_sinks",
    )
)

T = TypeVar("T")


def stack_of(tx: Transaction, call: Call[Any]) -> StackRow:
    """Return the stack in the request's path."""
    return stacks.find(tx, call.path["project_id"], call.path["stack_id"])


async def find_stack(state: Orchestration, call: Call[Any]) -> StackRow:
    """Authorize the request, and return the stack in its path."""
    call.project_in_path()
    return await state.read(stack_of, call)


async def compute(
    state: Orchestration, call: Call[Any], function: Callable[..., T], *arguments: object
) -> T:
    """Run a function off the event loop, in the queue of the request's project."""
    return await state.compute(call.path["project_id"], function, *arguments)


async def with_rights(
    state: Orchestration,
    caller: Caller,
    function: Callable[[Transaction, DelegatedAccess], StackRow],
    current: DelegatedAccess | None = None,
) -> StackRow:
    """Run a transaction with a new trust, which is deleted unless the stack keeps it.

    Args:
        current: rights to keep if they are the caller's, as auto-scaling groups depend on them.
    """
    identity = state.clients.identity
    if current and is_reusable(identity, current, caller):
        return await state.write(function, current)
    rights = await delegate(identity, caller)
    try:
        stack = await state.write(function, rights)
    except BaseException:
        with trio.CancelScope(shield=True, deadline=trio.current_time() + UNDO_S):
            await release(identity, rights)
        raise
    if stack["rights"] != rights.stored():  # there was nothing to do
        await release(identity, rights)
    return stack


def check_changeable(stack: StackRow) -> None:
    """Check that a stack exists, is idle, and is not suspended."""
    if stack["deleted_at"]:
        raise EntityNotFound("Stack", stack["name"])
    stacks.check_idle(stack)
    if stack["action"] == Action.SUSPEND:
        raise NotSupported(f"Stack {stack['name']} is suspended. Resume it first.")


def check_unprotected(stack: StackRow) -> None:
    """Check that CloudFormation's termination protection allows a stack's deletion."""
    if stack["aws"] and stack["aws"].get("is_protected") and stack["action"] != Action.DELETE:
        raise NotSupported(
            f"Stack [{stack['name']}] cannot be deleted while TerminationProtection is enabled"
        )


def inputs_from(body: StackBody, former: StackInputs | None = None) -> StackInputs:
    """Return the template, files and environment of a request.

    Args:
        former: the stack's current inputs, which supply whatever a PATCH omits.

    Raises:
        StackValidationFailed: the request is invalid.
    """
    if body.template_url and body.template is None:
        raise NotSupported("template_url is not supported. Send the template in the request body.")
    if body.template is None and former is None:
        raise StackValidationFailed("No template specified")
    files = {**(former.files if former else {}), **(body.files or {})}
    if sum(len(files.get(name, "")) for name in body.environment_files or ()) > SIZE_MAX:
        raise RequestLimitExceeded(f"Environments have more than {SIZE_MAX} characters together.")
    environments = []
    for name in body.environment_files or ():
        with at("environment_files", name):
            if name not in files:
                raise StackValidationFailed("the file is missing from the request's files")
            environments.append(_environment(files.pop(name)))
    with at("environment"):
        environments.append(_environment(body.environment or {}))
    parameters = dict(former.parameters) if former else {}
    defaults = dict(former.defaults) if former else {}
    types = dict(former.types) if former else {}
    rules = {path: list(words) for path, words in former.rules.items()} if former else {}
    for environment in environments:
        parameters |= environment.get("parameters") or {}
        defaults |= environment.get("parameter_defaults") or {}
        registry = environment.get("resource_registry") or {}
        types |= _types(registry)
        rules |= read_rules(registry.get("resources"))
    if max(len(files), len(types)) > ENTRIES_MAX:
        raise RequestLimitExceeded(
            f"A stack has at most {ENTRIES_MAX} files and {ENTRIES_MAX} registry entries."
        )
    template = body.template if body.template is not None else former and former.template
    return StackInputs(
        template=template or "",
        files=check(files),
        parameters=check({**parameters, **(body.parameters or {})}),
        defaults=check(defaults),
        types=types,
        rules=limited(rules),
    )


def concealed(inputs: StackInputs) -> StackInputs:
    """Return a stack's inputs with all hidden values marked, so that `masked` can hide them."""
    try:
        marked = inputs.concealing(parse(inputs.template))
    except StackValidationFailed:  # without the template, any parameter may be hidden
        parameters = _all_concealed(inputs.parameters)
        return replace(inputs, parameters=parameters, defaults=_all_concealed(inputs.defaults))
    defaults = marked.defaults
    for name, text in inputs.files.items() if defaults else ():  # these also reach nested templates
        if "hidden" in text or "NoEcho" in text:
            try:
                nested = inputs.template_in(name)
            except RequestLimitExceeded:
                return replace(marked, defaults=_all_concealed(defaults))
            except StackValidationFailed:  # the file is not a template
                continue
            defaults = replace(marked, defaults=defaults).concealing(nested).defaults
    return replace(marked, defaults=defaults)


def _all_concealed(values: Mapping[str, Any]) -> dict[str, Any]:
    return {name: conceal(value) for name, value in values.items()}


def _environment(written: Mapping[str, Any] | str) -> Mapping[str, Any]:
    """Parse an environment and check its sections.

    Raises:
        StackValidationFailed: the environment is malformed.
    """
    sections = read(written, {}) if isinstance(written, str) else written
    if sections is None:
        return {}
    if not isinstance(sections, dict):
        raise StackValidationFailed("The environment is not a valid YAML mapping")
    unknown = sorted(sections.keys() - _ENVIRONMENT)
    if unknown:
        raise StackValidationFailed(f'environment has wrong section "{unknown[0]}"')
    if sections.get("event_sinks"):
        raise NotSupported("The environment section event_sinks is not supported.")
    merging = "parameter_merge_strategies"
    for name in ("parameters", "parameter_defaults", "resource_registry", merging):
        if not isinstance(sections.get(name) or {}, dict):
            raise StackValidationFailed("it must be a mapping", name)
    if any(strategy != "overwrite" for strategy in (sections.get(merging) or {}).values()):
        raise NotSupported(f"Of the {merging}, only overwrite is supported.")
    return sections


def _types(registry: Mapping[str, Any]) -> dict[str, str]:
    """Return the type mappings of a `resource_registry`."""
    named = {name: one for name, one in registry.items() if name not in ("resources", "base_url")}
    return {name: as_text(one) for name, one in named.items() if one}


def client_of(state: Orchestration, call: Call[Any]) -> ServiceClient:
    """Return a client with the caller's own rights, for the duration of a request."""
    project_id, clients = call.path["project_id"], state.clients
    rights = DelegatedAccess(
        user_id=call.caller.user_id, project_id=project_id, is_withheld=call.caller.is_withheld
    )
    if call.caller.principal:  # it has no token
        rights = rights_of_caller(call.caller)
    token = call.request.headers["x-auth-token"]
    return ServiceClient(clients.identity, clients.operations, rights, token)


async def with_consoles(state: Orchestration, call: Call[Any], stack: StackRow, view: Any) -> Any:
    """Return part of a stack's view with console URLs for the caller."""
    request = client_of(state, call).request
    return await with_console_urls(view, request, origin(call.request), stack["project_id"])
