"""The inventory worker: writes all inventories that are due.

It is a reconciler. The store records when each inventory was last written, so a restarted keeper
does not write one twice. If the keeper dies while it writes an inventory, the inventory is started
again, and data files without a manifest are left behind.
"""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import AbstractContextManager, aclosing, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from hashlib import md5
from uuid import UUID

from atoll.log import get_logger
from atoll.world import World, wall_s
from storage.duties.failures import isolate
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.model.version_rows import VersionQuery
from storage.proxy.content.access import AccountAccess
from storage.proxy.engine import Attributes, BytesBody, Engine
from storage.proxy.system_containers import ensure_container
from storage.s3.access.gate import POLICY, read_policy
from storage.s3.access.global_keys import service_keys
from storage.s3.access.owner import id_of
from storage.s3.configuration import Configurations
from storage.s3.configured_buckets import configured_buckets
from storage.s3.errors import S3Error
from storage.s3.inventory.configuration import INVENTORY, Inventory, parse_all
from storage.s3.inventory.files import InventoryFile, check_format, new_file, schema_of
from storage.s3.inventory.rows import NOT_LISTED, Value, row_of
from storage.s3.listed_references import ListedReferences
from storage.s3.policy import ARN_PREFIX, Caller, Question, Verdict

PAGE = 1000
ROWS_A_FILE_MAX = 100_000
SERVICE = "s3.amazonaws.com"
MANIFEST_VERSION = "2016-11-30"
_PROGRESS = "inventory"
_DAY_S = 86_400
_THURSDAY_TO_SUNDAY = 4  # 1970 began on a Thursday
log = get_logger(part="inventory")


@dataclass(slots=True)
class InventoryReport:
    """The result of one run.

    Attributes:
        written: number of written inventories.
        refused: number of due inventories whose target does not accept them.
    """

    written: int = 0
    refused: int = 0


class InventoryWorker:
    """Writes inventories.

    Args:
        world: provides clock and random numbers.
        engine: the store.
        request: registers work with the epoch of the rings. Each page and file is registered by
            itself, because an inventory can take hours.
    """

    def __init__(
        self,
        world: World,
        engine: Engine,
        request: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> None:
        self._request = request
        self._world = world
        self._engine = engine
        self._configurations = Configurations(engine)

    async def run_once(self) -> InventoryReport:
        """Write the inventories that are due. On cancel: the others are written later."""
        report = InventoryReport()
        now_s = int(wall_s(self._world.clock))
        with self._request():
            buckets = [bucket async for bucket in configured_buckets(self._engine, INVENTORY)]
        for listed in buckets:
            with isolate(f"bucket {listed.name}"), suppress(ContainerMissingError):
                async with self._using(listed) as bucket:
                    known = await self._configurations.get(bucket, INVENTORY, parse_all) or {}
                for inventory, _ in known.values():
                    item = f"inventory {inventory.id} of bucket {bucket.name}"
                    with isolate(item), suppress(ContainerMissingError):
                        await self._write_if_due(bucket, inventory, now_s, report)
        return report

    @asynccontextmanager
    async def _using(self, bucket: ContainerRecord) -> AsyncIterator[ContainerRecord]:
        """Register a request, and read the bucket again: its settings may have changed.

        Raises:
            ContainerMissingError: the bucket was deleted.
        """
        with self._request():
            current = await self._engine.container(bucket.account, bucket.name)
            if current is None or current.id != bucket.id:
                raise ContainerMissingError(bucket.name)
            yield current

    async def _write_if_due(
        self, bucket: ContainerRecord, inventory: Inventory, now_s: int, report: InventoryReport
    ) -> None:
        mark, period = f"{bucket.name}\0{inventory.id}", _period(inventory, now_s)
        if not inventory.is_enabled or await self._last(mark) == period:
            return
        if await self._write(bucket, inventory, now_s):
            report.written += 1
        else:
            report.refused += 1
        await self._keep(mark, period)

    async def _write(self, bucket: ContainerRecord, inventory: Inventory, now_s: int) -> bool:
        """Write an inventory; return whether its target accepts it."""
        place = f"{bucket.name}/{inventory.id}"
        if inventory.target_prefix:
            place = f"{inventory.target_prefix}/{place}"
        with self._request():
            target = await self._engine.container(bucket.account, inventory.target)
            try:
                check_format(inventory)
                is_possible = target and await self._may_write(bucket, target, f"{place}/")
            except S3Error:
                is_possible = False  # the package was installed when the inventory was configured
        if target is None or not is_possible:
            log.warning("inventory refused", bucket=bucket.name, inventory=inventory.id)
            return False
        files: list[dict[str, object]] = []
        async with aclosing(self._files(bucket, inventory)) as made:
            async for file in made:
                unique = UUID(bytes=self._world.random.randbytes(16))
                name, data = f"{place}/data/{unique}.{file.suffix}", file.finish()
                await self._put(target, name, data, file.content_type)
                checksum = md5(data, usedforsecurity=False).hexdigest()
                files.append({"key": name, "size": len(data), "MD5checksum": checksum})
        manifest = {
            "sourceBucket": bucket.name,
            "destinationBucket": f"arn:aws:s3:::{target.name}",
            "version": MANIFEST_VERSION,
            "creationTimestamp": str(now_s * 1000),
            "fileFormat": inventory.format,
            "fileSchema": schema_of(inventory),
            "files": files,
        }
        text = json.dumps(manifest, indent=2).encode()
        folder = f"{place}/{datetime.fromtimestamp(now_s, UTC):%Y-%m-%dT%H-%MZ}"
        await self._put(target, f"{folder}/manifest.json", text, "application/json")
        digest = md5(text, usedforsecurity=False).hexdigest().encode()
        await self._put(target, f"{folder}/manifest.checksum", digest, "text/plain")
        return True

    async def _may_write(self, source: ContainerRecord, target: ContainerRecord, key: str) -> bool:
        """Tell whether the target's policy admits the service.

        Without a policy, the same owner is enough.
        """
        policy = await self._configurations.get(target, POLICY, read_policy)
        if policy is None:
            return True
        caller = Caller("service", "", f"Service:{SERVICE}", is_root=False)
        keys = service_keys(SERVICE, f"{ARN_PREFIX}{source.name}", id_of(source.account))
        question = Question(caller, "s3:PutObject", f"{ARN_PREFIX}{target.name}/{key}", keys)
        return policy.judge(question) is not Verdict.DENIED

    async def _files(
        self, bucket: ContainerRecord, inventory: Inventory
    ) -> AsyncGenerator[InventoryFile, None]:
        """Yield complete files. If there are no rows, yield none."""
        file, rows = new_file(inventory), 0
        query: VersionQuery | None = VersionQuery(limit=PAGE, prefix=inventory.prefix)
        while query is not None:
            async with self._using(bucket) as current:
                page, query = await self._read_rows(current, inventory, query)
            for row in page:
                file.add(row)
                rows += 1
                if rows == ROWS_A_FILE_MAX:
                    yield file
                    file, rows = new_file(inventory), 0
        if rows:
            yield file

    async def _read_rows(
        self, bucket: ContainerRecord, inventory: Inventory, query: VersionQuery
    ) -> tuple[list[list[Value]], VersionQuery | None]:
        """Return the rows of a page, and the query for the next one; None at the bucket's end."""
        page = await self._engine.list_versions(bucket, query)
        access = AccountAccess(self._engine, bucket)
        await ListedReferences(self._engine).resolve(bucket, page, access)
        needs_record = not NOT_LISTED.isdisjoint(inventory.fields)
        rows = []
        for entry in page:
            is_current = entry.is_latest and not entry.is_delete_marker
            if not (is_current or inventory.all_versions):
                continue
            system: dict[str, str] = {}
            if needs_record:
                found = await self._engine.object(bucket, entry.name, entry.version)
                system = {} if found is None else found.system
            rows.append(row_of(inventory, bucket.name, entry, system))
        if len(page) < PAGE:
            return rows, None
        return rows, query._replace(key_marker=page[-1].name, version_marker=page[-1].version)

    async def _put(self, target: ContainerRecord, name: str, data: bytes, kind: str) -> None:
        attributes = Attributes(kind, {}, {})
        async with self._using(target) as current:
            await self._engine.put_object(
                current, name, attributes, BytesBody(data), size_bytes=len(data)
            )

    async def _last(self, mark: str) -> str:
        """Return the period in which an inventory was last written."""
        with self._request():
            container = await self._engine.container(SYSTEM_ACCOUNT, _PROGRESS)
            record = None if container is None else await self._engine.object(container, mark)
        return "" if record is None else record.system.get("period", "")

    async def _keep(self, mark: str, period: str) -> None:
        attributes = Attributes("", {}, {"period": period})
        with self._request():
            container = await ensure_container(self._engine, SYSTEM_ACCOUNT, _PROGRESS)
            await self._engine.put_object(container, mark, attributes, BytesBody(), size_bytes=0)


def _period(inventory: Inventory, now_s: int) -> str:
    """Return the current day, or the current week, which begins on Sunday."""
    day = now_s // _DAY_S
    return f"week {(day + _THURSDAY_TO_SUNDAY) // 7}" if inventory.is_weekly else f"day {day}"
