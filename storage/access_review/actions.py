"""Atoll's own IAM actions, which review the access to the caller's account."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, Protocol
from urllib.parse import quote

from storage.access_review.exposure import caveats, public_grants
from storage.access_review.own_access import is_allowed
from storage.access_review.simulator import NAME_BYTES_MAX, Simulator, parse_action, parse_context
from storage.auth.access_keys import AccessKeys
from storage.auth.key_usage import KeyUsage
from storage.auth.keys import Keys
from storage.auth.users_file import User
from storage.model.container import ContainerRecord
from storage.s3.access.authorization import Resource
from storage.s3.iam.call import Extension, ExtensionCall, Fields, date, members, page_of
from storage.s3.iam.errors import IamError, invalid
from storage.s3.iam.store import DirectoryStore

BUCKETS_MAX: Final = 100
ACTIONS_MAX: Final = 30
_BUCKET_NAME_BYTES_MAX: Final = 256


class ProjectKeys(Protocol):
    """A source of users beside the store's own."""

    def keys_of(self, account: str) -> Sequence[tuple[str, str, str]]:
        """Return the id of each of an account's keys, with its user's name and id."""


class ListedKey(NamedTuple):
    """An access key. Its `source` is where it is managed."""

    id: str
    source: str
    user: str
    user_id: str = ""
    is_active: bool = True


class AccessReview(NamedTuple):
    """Handles the actions.

    Attributes:
        principals: finds every valid key.
        fixed_keys: the keys of `users`, who are those of `users.toml`.
    """

    simulator: Simulator
    principals: Keys
    directories: DirectoryStore
    users: Mapping[str, User]
    fixed_keys: AccessKeys
    others: Sequence[ProjectKeys]
    usage: KeyUsage | None

    def handlers(self) -> Mapping[str, Extension]:
        """Return the handlers by action."""
        return {
            "GetBucketExposure": self.get_exposure,
            "GetOwnAccess": self.get_own_access,
            "ListAccountAccessKeys": self.list_keys,
            "SimulateAccess": self.simulate,
        }

    async def list_keys(self, call: ExtensionCall) -> Fields:
        """ListAccountAccessKeys: the permanent keys of all kinds of users, with their last use."""
        call.authorize()
        account = call.key.identity.account
        uses = {} if self.usage is None else await self.usage.read(account)

        def view(key: ListedKey) -> Fields:
            use = uses.get(key.id)
            return [
                ("AccessKeyId", key.id),
                ("Source", key.source),
                ("UserName", key.user),
                ("UserId", key.user_id),
                ("Status", "Active" if key.is_active else "Inactive"),
                ("LastUsedDate", date(use.at_s) if use else None),
                ("ServiceName", use.service if use else None),
            ]

        return page_of(
            call.parameters, "AccessKeys", await self._keys(account), lambda key: key.id, view
        )

    async def _keys(self, account: str) -> list[ListedKey]:
        own = {user.name for user in self.users.values() if user.account == account}
        keys = [
            ListedKey(
                key.access_key, "users.toml" if key.created is None else "atoll key", key.user
            )
            for key in (await self.fixed_keys.keys() if own else ())
            if key.user in own
        ]
        directory = (await self.directories.get(account)).directory
        for name, key in directory.held_keys():
            user = directory.users.get(name)
            keys.append(ListedKey(key.id, "IAM", user.name if user else name, "", key.is_active))
        for source in self.others:
            keys += (
                ListedKey(id_, "identity", name, user_id)
                for id_, name, user_id in source.keys_of(account)
            )
        return keys

    async def simulate(self, call: ExtensionCall) -> Fields:
        """SimulateAccess: whether a key of the account, or anybody, may act on its buckets."""
        call.authorize()
        parameters, account = call.parameters, call.key.identity.account
        action, key = parse_action(parameters.required("ActionName")), None
        if key_id := parameters.text("AccessKeyId", 128):
            key = await self.principals.find(key_id)
            if key is None or key.identity.account != account:
                raise IamError("NoSuchEntity", f"{key_id} is not an active key of this account.")
        resource = await self.simulator.find_resource(call.key, action, parameters.get("Resource"))
        if (container := resource.container) is not None:  # the answer may quote its policy
            if container.account != account:
                raise IamError("AccessDenied", f"{container.name} belongs to another account.")
            if not await self._may(call, "s3:GetBucketPolicy", container):
                raise IamError(
                    "AccessDenied", f"This needs s3:GetBucketPolicy on {resource.bucket}."
                )
        context = parse_context(parameters.members("Context"))
        scope = {"scheme": call.scope.get("scheme")}
        decision = await self.simulator.decide(key, action, resource, scope, context)
        return list(zip(("Allowed", "Reason", "Statement"), decision, strict=True))

    async def get_own_access(self, call: ExtensionCall) -> Fields:
        """GetOwnAccess: which of some actions the caller may perform. It needs no permission."""
        actions, path = call.parameters.members("Actions"), call.parameters.get("Resource")
        if len(actions) > ACTIONS_MAX:
            raise invalid("Actions", "", f"Member must have length at most {ACTIONS_MAX}")
        allowed = [
            action
            for action in map(parse_action, actions)
            if await is_allowed(self.simulator, call.key, action, path, call.scope)
        ]
        return [("Actions", members(allowed))]

    async def get_exposure(self, call: ExtensionCall) -> Fields:
        """GetBucketExposure: what anybody can do. Omits buckets that the caller may not review."""
        names, object_name = call.parameters.members("Buckets"), call.parameters.get("ObjectName")
        if len(object_name.encode()) > NAME_BYTES_MAX:
            raise invalid("ObjectName", "", f"Member must have length at most {NAME_BYTES_MAX}")
        if len(names) > BUCKETS_MAX:
            raise invalid("Buckets", "", f"Member must have length at most {BUCKETS_MAX}")
        views: list[Fields] = []
        for name in names:
            if not 0 < len(name.encode()) <= _BUCKET_NAME_BYTES_MAX or "/" in name:
                continue
            container = await self.simulator.engine.container(call.key.identity.account, name)
            if container is not None and await self._may(
                call, "s3:GetBucketPolicyStatus", container
            ):
                grants = await public_grants(self.simulator, container, object_name)
                sentences = [] if grants else await caveats(self.simulator, container, object_name)
                fields = (
                    list(zip(("Action", "Pattern", "Reason"), one, strict=True)) for one in grants
                )
                views.append(
                    [
                        ("Name", quote(name)),
                        ("Grants", members(fields)),
                        ("Caveats", members(sentences)),
                    ]
                )
        return [("Buckets", members(views))]

    async def _may(self, call: ExtensionCall, action: str, container: ContainerRecord) -> bool:
        resource = Resource(container, container.name)
        return (await self.simulator.decide(call.key, action, resource, call.scope, {})).is_allowed
