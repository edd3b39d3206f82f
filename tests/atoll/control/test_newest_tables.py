"""A restore finds the newest sound tables, and warns if only a copy is left."""

import shutil
import sqlite3
from contextlib import closing

import pytest

from atoll.control.backups.newest import fetch_newest
from atoll.control.backups.repository import Repository
from atoll.control.commit_log import DamagedLogError
from atoll.errors import OperatorError
from atoll.sql import DatabaseError
from atoll.sql.journal import AHEAD_NAME
from atoll.sql.snapshot import take_snapshot
from atoll.world import real_world
from tests.atoll.control.test_copies import SECRET, MemoryAccount, fill, make_files, newest

pytestmark = pytest.mark.slow


class DamagedLog:
    def __init__(self, error):
        self.exists, self.error = error is not None, error

    async def is_ready(self):
        return self.exists

    async def rebuild(self, _folder):
        raise self.error("a test")


def overwrite_a_page(file):
    with file.open("r+b") as opened:
        opened.seek(4096)
        opened.write(b"\xff" * 4096)


def start_anew(file):
    with closing(sqlite3.connect(file.with_name("sagas.sqlite"))) as connection, connection:
        connection.execute("UPDATE epochs SET number = 9")


DAMAGE = {
    "none": lambda _file: None,
    "log": lambda _file: None,
    "full disk": lambda _file: None,
    "page": overwrite_a_page,
    "file": lambda file: file.unlink(),
    "folder": lambda file: shutil.rmtree(file.parent),
    "other tables": start_anew,
}


@pytest.mark.parametrize("damage", DAMAGE)
async def test_a_copy_is_the_last_resort(tmp_path, damage):
    world, local, warnings = real_world(), tmp_path / "sql", []
    file, sagas = make_files(local, "identity.sqlite", "sagas.sqlite")
    with closing(sqlite3.connect(sagas)) as connection:
        connection.execute("CREATE TABLE epochs AS SELECT 7 AS number")
    repository = Repository(MemoryAccount(), SECRET, world)
    fill(file, 2)
    (tmp_path / "copy").mkdir()
    take_snapshot([file, sagas], tmp_path / "copy")
    await repository.put(tmp_path / "copy", 7, 30)
    fill(file, 3)
    DAMAGE[damage](file)
    log = DamagedLog({"log": DamagedLogError, "full disk": DatabaseError}.get(damage))
    arguments = world, log, repository, local, tmp_path / "newest", warnings.append
    if log.exists:
        with pytest.raises(OperatorError, match="a test"):
            await fetch_newest(*arguments, skips_damaged_log=False)
    await fetch_newest(*arguments, skips_damaged_log=True)
    result = newest(tmp_path / "newest" / file.name), len(warnings)
    assert result == ((2, 0) if damage == "none" else (1, 1))


async def test_the_log_comes_before_a_copy_if_tables_that_are_ahead_of_it_are_lost(tmp_path):
    class SoundLog(DamagedLog):
        async def rebuild(self, folder):
            folder.rmdir()
            fill(*make_files(folder, "identity.sqlite"), 5)

    world, local, warnings = real_world(), tmp_path / "sql", []
    local.mkdir()
    (local / AHEAD_NAME).touch()
    repository = Repository(MemoryAccount(), SECRET, world)
    arguments = world, SoundLog(Exception), repository, local, tmp_path / "newest", warnings.append
    await fetch_newest(*arguments, skips_damaged_log=False)
    assert (tmp_path / "newest" / "identity.sqlite").exists()
    assert ["while it was stopped" in warning for warning in warnings] == [True]
