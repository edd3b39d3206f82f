"""A schedule of off-site backups follows its volume to a new disk."""

from storage.volume.offsite.catalog import OffsiteCatalog
from storage.volume.offsite.model import BackupRetention, BackupSubject
from tests.storage.volume.offsite_rig import SUBJECT, TARGET, new_catalog
from tests.volume.cinder import Cinder
from volume.service.offsite import update_schedules


async def schedule(catalog: OffsiteCatalog, subject: BackupSubject) -> None:
    await catalog.targets.change("far", lambda _: TARGET)
    await catalog.set_schedule(subject, "far", 3600, BackupRetention(hourly=1))


async def test_a_schedule_gets_the_current_disk_and_attributes(cloud: Cinder) -> None:
    volume = await cloud.admin.make("volume", size=1, name="data", metadata={"a": "b"})
    catalog = new_catalog()
    await schedule(catalog, SUBJECT)
    await schedule(catalog, BackupSubject(pool="cinder", id=volume["id"], disk="old", name=""))
    await schedule(catalog, BackupSubject(pool="cinder", id="deleted", disk="old", name=""))
    assert [await update_schedules(cloud.volumes, catalog) for _ in range(2)] == [1, 0]
    subject = (await catalog.find_schedule("data", "far")).subject
    assert (subject.disk, subject.metadata) == (volume["provider_id"], {"a": "b"})
