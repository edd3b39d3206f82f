"""Gives services that open in this process a copy of an SQLite file that is migrated once a run.

Migrations take three quarters of the time to open a service. Tests of migrations are not affected:
they call `open_engines` and `upgrade` themselves.

The copies also share SQLAlchemy's compiled statements, which each test would otherwise compile
anew, and do not wait for the disk: no test in this process cuts the power under them.
"""

from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from sqlalchemy import event
from sqlalchemy.util import LRUCache

from atoll.sql import DatabaseSettings, Schema, opening
from atoll.sql.engines import Engines
from atoll.sql.migration import upgrade
from atoll.sql.opening import FOLDER, open_engines
from atoll.world import World, real_world


class _SharedStatements(LRUCache):
    """A statement cache for many engines: ignores the engine's dialect, which begins each key."""

    def get(self, key, default=None):
        return super().get(key[1:], default)

    def __setitem__(self, key, value):
        super().__setitem__(key[1:], value)


_templates: dict[tuple[str, ...], bytes] = {}
_statements = _SharedStatements(5000)


@pytest.fixture(scope="session", autouse=True)
def _databases_start_migrated() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(opening, "open_engines", _open_copy)
        yield


def _open_copy(schema: Schema, settings: DatabaseSettings, data: Path, world: World) -> Engines:
    engines = open_engines(schema, settings, data, world)  # connects only when first used
    if settings.url:
        return engines
    if not _file(schema, data).exists():
        _file(schema, data).write_bytes(_template(schema))
    for engine in (engines.reader, engines.writer):
        engine.update_execution_options(compiled_cache=_statements)
        event.listen(engine, "connect", _skip_syncs)
    return engines


def _skip_syncs(connection, _record) -> None:
    connection.execute("PRAGMA synchronous=OFF")


def _template(schema: Schema) -> bytes:
    key = (schema.name, str(schema.folder), *schema.revisions)
    if key not in _templates:
        with TemporaryDirectory() as folder:
            engines = open_engines(schema, DatabaseSettings(), Path(folder), real_world())
            try:
                upgrade(engines, schema)
            finally:
                engines.dispose()  # moves the write-ahead log into the file
            _templates[key] = _file(schema, Path(folder)).read_bytes()
    return _templates[key]


def _file(schema: Schema, data: Path) -> Path:
    return data / FOLDER / f"{schema.name}.sqlite"
