"""The grants of a native front, and the counts of what it has served under them."""

from __future__ import annotations

from native.front import TENANTS_MAX, Front, NativeGrant, Tally, header_lines, json_string
from storage.model.container import ContainerRecord
from storage.s3.access.grant import Grant, GrantUse


class NativeGrants:
    """Implements `storage.s3.access.grant.GrantTable`."""

    def __init__(self, front: Front) -> None:
        self._front = front
        self._installed: dict[Grant, NativeGrant] = {}
        # This also has removed grants, until their last responses have been collected.
        self._grants: dict[NativeGrant, Grant] = {}
        self._tenant_numbers: dict[str, int] = {}

    def install(self, grant: Grant, expires_s: float) -> bool:
        """Add a grant, or extend one that is installed; return False if it cannot be served."""
        native = self._installed.get(grant)
        if native is None:
            number = self._number_of(grant.tenant)
            if number is None:
                return False
            native = _to_native(grant, number)
            if not self._front.add_grant(native):
                return False
            self._installed[grant] = native
            self._grants[native] = grant
        native.extend(expires_s)
        return True

    def _number_of(self, tenant: str) -> int | None:
        """Return the number by which the front knows a tenant; None if all are in use."""
        numbers = self._tenant_numbers
        if tenant not in numbers and len(numbers) < TENANTS_MAX:
            numbers[tenant] = min(set(range(TENANTS_MAX)).difference(numbers.values()))
        return numbers.get(tenant)

    def remove(self, grant: Grant) -> None:
        """End a grant at once, if it is installed. Responses that have begun may finish."""
        native = self._installed.pop(grant, None)
        if native is not None:
            self._front.remove_grant(native)

    def use_of(self, grant: Grant) -> GrantUse:
        """Return what has been served under an installed grant."""
        return GrantUse(*self._installed[grant].totals())

    def container_of(self, native: NativeGrant) -> ContainerRecord:
        """Return the bucket of a grant that is in use."""
        return self._grants[native].container

    def collect(self) -> list[tuple[ContainerRecord, Tally]]:
        """Return what was served from each bucket since the last call. Call this regularly."""
        served = [
            (grant.container, tally)
            for native, grant in self._grants.items()
            for tally in native.take_tallies()
        ]
        installed = set(self._installed.values())
        for native in list(self._grants):
            if native not in installed and self._front.forget_grant(native):
                del self._grants[native]
        numbers = self._tenant_numbers
        self._tenant_numbers = {one.tenant: numbers[one.tenant] for one in self._grants.values()}
        return served


def _to_native(grant: Grant, tenant: int) -> NativeGrant:
    container = grant.container
    return NativeGrant(
        grant.signing_key,
        credential=grant.credential,
        token=grant.token,
        host=grant.host,
        account=container.account.encode(),
        bucket=container.name.encode(),
        container_id=container.id,
        policy=container.policy,
        tenant=tenant,
        prefix=grant.prefix.encode(),
        user=json_string(grant.user),
        headers=header_lines(grant.headers),
        is_virtual_host=grant.is_virtual_host,
        needs_tls=grant.needs_tls,
        is_versioned=grant.is_versioned,
        may_read_versions=grant.may_read_versions,
    )
