"""The request as a handler receives it: the caller, the arguments, and the permission to check."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Generic, TypeAlias, TypeVar

from starlette.requests import Request

from atoll.failures import ForbiddenError
from atoll.listing import FIRST, Page
from atoll.policy import Caller, Rule, permits, require
from atoll.sql import transaction
from atoll.web.microversion import Microversion
from atoll.web.query import DEFAULT_STYLE, Query, QueryStyle
from atoll.world import Random

B = TypeVar("B")

ResponseBody: TypeAlias = Mapping[str, object] | None
"""A handler's result: values that pydantic can write as JSON. None is a response without a body."""
Json: TypeAlias = ResponseBody
"""The released name of `ResponseBody`."""


@dataclass(slots=True)
class Call(Generic[B]):
    """One request to one operation.

    Attributes:
        request: Starlette's view of it: headers, client.
        caller: who sent the request. A handler that logs a user in sets it, for the audit log.
        path: the values in the path by name.
        query: the query parameters.
        body: the request's JSON as the route's model.
        page: the requested page of a listing.
        version: the negotiated microversion.
        request_id: the id that the response and every log line about the request carry.
        rule: the rule of the route's permission.
        rules: the rules of all services, by permission.
        random: random numbers for new ids.
        is_judged: whether the permission was checked for the requested resource.
    """

    request: Request
    caller: Caller
    path: Mapping[str, str]
    body: B
    rule: Rule
    request_id: str
    random: Random
    version: Microversion
    page: Page = FIRST
    is_judged: bool = field(default=False)
    rules: Mapping[str, Rule] = field(default_factory=dict)
    query_style: QueryStyle = DEFAULT_STYLE
    query: Query = field(init=False)

    def __post_init__(self) -> None:
        self.query = Query(self.request.scope.get("query_string", b""), self.query_style)

    @property
    def is_read(self) -> bool:
        """Whether the method is GET or HEAD."""
        return self.request.method in ("GET", "HEAD")

    def allow(self, **owners: str) -> None:
        """Check that the caller has the permission for a resource with these owners.

        A handler calls it as soon as it knows the resource, and before it shows or changes it. It
        may do so within a transaction. If the rule depends on the resource and the handler never
        calls this method, its result is not sent.

        Args:
            owners: ids of the ``project``, ``domain`` or ``user`` that the resource belongs to.

        Raises:
            ForbiddenError: the caller lacks the permission.
        """
        self.is_judged = True
        if not permits(self.rule, self.caller, owners):
            raise self.caller.refusal()

    def require(self, *permissions: str) -> None:
        """Check further permissions, like `Route.requires`, that depend on the request's body.

        Raises:
            ForbiddenError: the caller lacks one of them in their own project.
        """
        require(self.rules, self.caller, permissions)

    def own_project(self) -> str:
        """Return the project of the caller's token. Created and listed resources belong to it.

        Raises:
            ForbiddenError: the token is not for a project.
        """
        self.allow(project=self.caller.project_id)
        if not self.caller.project_id:
            raise ForbiddenError("This needs a token for a project.")
        return self.caller.project_id

    def project_in_path(self, name: str = "project_id") -> str:
        """Return the project that the path names, by default the caller's.

        Raises:
            ForbiddenError: the caller lacks the permission in that project.
        """
        project_id = self.path.get(name, self.caller.project_id)
        self.allow(project=project_id)
        return project_id

    def at_least(self, minor: int) -> bool:
        """Return whether the request's microversion is this one or later: 37 stands for 2.37."""
        return self.version.minor >= minor

    def since(self, minor: int, /, **members: object) -> dict[str, Any]:
        """Return members of a response from a microversion on, and none before it."""
        return members if self.at_least(minor) else {}

    def until(self, minor: int, /, **members: object) -> dict[str, Any]:
        """Return members of a response up to a microversion, and none after it."""
        return {} if self.at_least(minor + 1) else members

    def next_url(self, marker: str) -> str | None:
        """Return the URL of the listing's next page, or None if there is none.

        Args:
            marker: id of this page's last entry; empty on the last page.
        """
        return self.page_url(marker=marker) if marker else None

    def page_url(self, **params: str | None) -> str:
        """Return the request's URL with some query parameters replaced. None removes one."""
        return f"{self.own_url()}?{self.query.replacing(**params)}"

    def own_url(self) -> str:
        """Return the request's URL without its query."""
        scope = self.request.scope
        return self.url(scope["path"].removeprefix(scope.get("root_path", "")))

    def url(self, path: str) -> str:
        """Return the URL of another path of this service, at the host that the caller used.

        Args:
            path: from the service's root, such as "/v3/users/17".
        """
        return f"{origin(self.request)}{self.request.scope.get('root_path', '')}{path}"


def caller_of(call: Call[Any]) -> transaction.Caller:
    """Check the permission in the caller's own project, and return the caller for transactions.

    A caller whom the route's rule permits regardless of the project is an administrator.
    """
    call.allow(project=call.caller.project_id)
    return transaction.Caller(
        user_id=call.caller.user_id,
        project_id=call.caller.project_id,
        is_admin=permits(call.rule, call.caller, {}),
        request_id=call.request_id,
    )


def origin(request: Request) -> str:
    """Return the scheme and host that a caller used: "http://cloud.example:5000"."""
    scope = request.scope
    host = request.headers.get("host") or ":".join(map(str, scope["server"]))
    return f"{scope['scheme']}://{host}"
