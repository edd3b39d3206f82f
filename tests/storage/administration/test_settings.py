"""How nodes inherit the cluster's settings, and compare their own."""

import pytest

from atoll.cluster import create_cluster, write_cluster
from atoll.config import Config
from atoll.config.cluster_settings import ClusterSettings, adopt_settings, apply_shared, inherit
from atoll.errors import ConfigError
from atoll.up.flags import display_value
from atoll.world import real_world
from storage.administration.settings import edit_settings
from storage.fleet.agreement import disagreements, setting_fingerprints

WORLD = real_world()
CLUSTER = create_cluster(WORLD)


def config_of(values):
    return Config().replace("test", values)


def test_a_node_overrides_the_cluster_and_ignores_what_it_cannot_use(tmp_path):
    values = {"s3.buckets_max": 5, "log.level": "error", "supervisor.user": "root", "s3.new": 1}
    write_cluster(WORLD.disk, tmp_path, adopt_settings(CLUSTER, (1, values)))
    config, names, problems = inherit(config_of({"log.level": "debug"}), WORLD.disk, tmp_path)
    assert config.explicit() == {"s3.buckets_max": 5, "log.level": "debug"}
    assert names == {"s3.buckets_max"}
    assert [problem.split()[0] for problem in problems] == ["supervisor.user", "s3.new"]


@pytest.mark.parametrize("name", ["s3.new", "new.setting", "log.level"])
def test_a_setting_of_another_release_blocks_no_change_and_can_be_unset(name):
    old = ClusterSettings(1, {name: "new", "s3.buckets_max": 5})
    new, changes = edit_settings(old, {"s3.buckets_max": 6}, ())
    assert (new.values[name], changes) == ("new", [("s3.buckets_max", "5", "6")])
    new, changes = edit_settings(new, {}, [name])
    assert (new, changes) == ((3, {"s3.buckets_max": 6}), [(name, "ignored", "unset")])
    for assigned, unset in (({name: "newer"}, ()), ({}, ["s3.typo"])):
        with pytest.raises(ConfigError):
            edit_settings(old, assigned, unset)


def test_a_copy_never_returns_to_an_older_revision():
    cluster = adopt_settings(adopt_settings(CLUSTER, (2, {})), (1, {"log.level": "error"}))
    assert ClusterSettings.of(cluster) == (2, {})


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("s3.bucket_max", 1, "did you mean"),
        ("s3.x.region", "a", "unknown setting"),
        ("s3.buckets_max", "many", "must be an integer"),
        ("server.listen", "a:1", "belongs to one node"),
        ("transit.url", "http://vault.example", "must use https"),
        ("transit.url", "https://vault.example", "belongs to one node"),
        ("image.stores", {"a": {"kind": "file", "folder": "/etc"}}, "paths belong"),
    ],
)
def test_refusals(name, value, message):
    with pytest.raises(ConfigError, match=message):
        apply_shared(Config(), {name: value})


@pytest.mark.slow
def test_every_setting_can_be_shown_and_no_secret_is():
    config = config_of({"s3.replication_targets": {"arn:aws:s3:::b": "https://id:hush@host/b"}})
    for section in config.kinds():
        for name in config.expand(section):
            assert "hush" not in display_value(config, name)


def test_cors_origins_must_agree():
    config = config_of({"s3.cors_origins": ["https://app.example"]})
    assert list(setting_fingerprints(config, CLUSTER)) == ["s3.cors_origins"]


def test_only_settings_that_must_agree_are_named():
    nodes = {
        "a": {"storage.object_encryption": True, "log.level": "debug"},
        "b": {"storage.object_encryption": False},
        "c": {},
    }
    prints = {name: setting_fingerprints(config_of(own), CLUSTER) for name, own in nodes.items()}
    (sentence,) = disagreements(prints)
    assert "storage.object_encryption must agree, but differs between (a) and (b, c)" in sentence
