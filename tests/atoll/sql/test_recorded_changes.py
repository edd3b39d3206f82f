"""Recorded changes reproduce a SQLite file exactly, whatever the schema and the statements."""

import random
import sqlite3
from contextlib import closing

import pytest

from atoll.control.commit_log import DamagedLogError
from atoll.control.commit_log.entry import (
    CONTEXT,
    LogCheckpoint,
    LogEntry,
    decode,
    encode,
    pack_statements,
)
from atoll.crypto.sealer import Sealer
from atoll.errors import RefusedError
from atoll.sql import DatabaseError
from atoll.sql.changes import LogPosition, RowRecorder, SqlStatement, apply_changes
from atoll.sql.journal import MARK_NAME, read_mark
from atoll.world import real_world
from tests.atoll.control.logged_cluster import dump

SCHEMA = """
PRAGMA foreign_keys=ON;
CREATE TABLE parent (id INTEGER PRIMARY KEY AUTOINCREMENT, name UNIQUE, "a ""b" DEFAULT (random()));
CREATE TABLE child (a, b REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE, twice AS (a * 2),
    PRIMARY KEY (a, b)) WITHOUT ROWID;
CREATE TABLE keyless (value);
CREATE TABLE late (id PRIMARY KEY REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
CREATE TRIGGER history AFTER DELETE ON child BEGIN INSERT INTO keyless VALUES (OLD.a); END;
"""
STATEMENTS = (
    "INSERT INTO parent (name) VALUES (:n)",
    "REPLACE INTO parent (name) VALUES (:n)",
    "INSERT INTO parent (name) VALUES (:n) ON CONFLICT (name) DO UPDATE SET name = name + 1",
    "INSERT INTO child SELECT :n, id FROM parent",
    "UPDATE parent SET id = id + 1000 WHERE name = :n",
    "UPDATE parent SET name = name - 1",
    "DELETE FROM parent WHERE name = :n",
    "INSERT INTO keyless VALUES (randomblob(3)), (0.1), (NULL), (9e999), ('é' || char(0) || :n)",
    "UPDATE keyless SET value = julianday('now') WHERE value IS NULL",
    "DELETE FROM keyless",
)
ENTRY = LogEntry(
    sequence=7,
    term=5,
    history="h",
    epoch=3,
    checkpoint=LogCheckpoint("copy", 6),
    changes={"a.sqlite": pack_statements([SqlStatement("DELETE ?", [(b"\0", 1.5, None)], True)])},
)
VERSION_1 = bytes.fromhex(
    "41544f4c434c4f470100cd072cd8be6f9f62ac4c09c2abe9c52f711634cab00caefb87f3af44a5d3059633c9dd"
    "0ec92021421fe7e369cd71076d85600d3275e32af700a7f380fa56a0a3db5ec469742f766fa7aeb5f44208fa36"
    "d57c0168dd"
)


@pytest.fixture
def leader(tmp_path):
    with closing(sqlite3.connect(tmp_path / "copy")) as copy:
        copy.executescript(SCHEMA)
    with closing(sqlite3.connect(tmp_path / "leader", isolation_level=None)) as driver:
        driver.executescript(SCHEMA)
        yield driver


@pytest.mark.parametrize("seed", range(3))
def test_random_statements_are_reproduced_once(tmp_path, leader, seed):
    dice, recorder, changes = random.Random(seed), RowRecorder(leader), []
    leader.execute("BEGIN")
    for sequence in range(1, 200):
        try:
            leader.execute(dice.choice(STATEMENTS), {"n": dice.randrange(8)})
        except sqlite3.IntegrityError:
            continue
        changes.append((LogPosition("h", sequence), recorder.collect()))
    leader.execute("COMMIT")
    apply_changes(tmp_path / "copy", changes[:100])
    apply_changes(tmp_path / "copy", changes)
    assert dump(tmp_path / "copy") == dump(tmp_path / "leader")


@pytest.mark.parametrize("statement", ["INSERT INTO late VALUES (1)", "CREATE TABLE new (a)"])
def test_what_could_not_be_committed_or_repeated_is_refused_before_the_log(leader, statement):
    recorder = RowRecorder(leader)
    leader.execute("BEGIN")
    leader.execute(statement)
    with pytest.raises(DatabaseError):
        recorder.collect()


def test_changes_of_other_rows_are_refused(tmp_path, leader):
    leader.execute("INSERT INTO keyless VALUES (1)")
    recorder = RowRecorder(leader)
    leader.execute("DELETE FROM keyless")
    with pytest.raises(DatabaseError, match="0 rows instead of 1"):
        apply_changes(tmp_path / "copy", [(LogPosition("h", 1), recorder.collect())])


def test_an_entry_of_version_1_stays_readable_and_any_damage_is_noticed():
    sealer = Sealer(bytes(32), CONTEXT, random.Random(0))
    assert decode(VERSION_1, 7, sealer) == decode(encode(ENTRY, sealer), 7, sealer) == ENTRY
    for index in range(len(VERSION_1)):
        flipped = bytearray(VERSION_1)
        flipped[index] ^= 2
        for data in (bytes(flipped), VERSION_1[:index]):
            with pytest.raises((DamagedLogError, RefusedError)):
                decode(data, 7, sealer)


@pytest.mark.parametrize("text", ["", "[]", '{"version": 2, "history": "h", "sequence": 1}'])
def test_a_mark_that_cannot_be_read_is_refused(tmp_path, text):
    (tmp_path / MARK_NAME).write_text(text)
    with pytest.raises(RefusedError, match="rebuilds it"):
        read_mark(real_world().disk, tmp_path)
