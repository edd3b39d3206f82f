"""The `mc` commands with which scripts set up buckets, and copy and remove files."""

from tests.minio_comparison.callers import ROOT, USER
from tests.minio_comparison.rows import FAILS, Row, mc, sdk

RULES = "[0].config.Rules[].[Status, Expiration, NoncurrentVersionExpiration]"
KEYS = "[].[key, size]"
RULE = {"ID": "logs", "Status": "Enabled", "Expiration": {"Days": 7}}
CORS = (
    b"<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>"
    b"<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"
)

ROWS = [
    Row(ROOT, mc("ready m", "[0].healthy")),
    Row(ROOT, mc("mb m/app-files")),
    Row(ROOT, mc("mb m/app-files"), FAILS),
    Row(ROOT, mc("mb --ignore-existing m/app-files")),
    Row(ROOT, mc("mb m/app-files/folder/")),
    Row(ROOT, mc("mb m/Upper_Case"), FAILS),
    Row(ROOT, mc("mb --region eu-west-1 m/regional")),
    Row(ROOT, mc("stat m/app-files", "[0].name")),
    Row(ROOT, mc("stat m/absent"), FAILS),
    Row(ROOT, mc("ls m/absent"), FAILS),
    # files
    Row(USER, mc("cp --attr Cache-Control=no-cache;Color=red a m/app-files/docs/", a=b"first")),
    Row(USER, mc("stat m/app-files/docs/a", "[0].[size, etag, metadata]")),
    Row(USER, mc("pipe m/app-files/empty")),
    Row(ROOT, mc("cp --storage-class REDUCED_REDUNDANCY a m/app-files/reduced")),
    Row(ROOT, mc("mirror --overwrite m/app-files/docs m/app-files/mirrored")),
    Row(USER, mc("mv m/app-files/mirrored/a m/app-files/moved")),
    Row(USER, mc("ls --recursive m/app-files", KEYS)),
    Row(USER, mc("find m/app-files --name a", "[].key")),
    Row(USER, mc("du m/app-files", "[0].[size, objects]")),
    Row(ROOT, mc("tag set m/app-files/moved color=red")),
    Row(ROOT, mc("tag list m/app-files/moved", "[0].tagset")),
    Row(ROOT, mc("tag set m/app-files team=web")),
    Row(ROOT, mc("tag list m/app-files", "[0].tagset")),
    Row(USER, mc("share download --expire 1h m/app-files/moved")),
    Row(USER, mc("rm --recursive --force m/app-files/docs")),
    # versions
    Row(ROOT, mc("version info m/app-files", "[0].versioning.status")),
    Row(ROOT, mc("version enable m/app-files")),
    Row(USER, mc("rm m/app-files/moved")),
    Row(USER, mc("ls --versions m/app-files/moved", "[].[size, isDeleteMarker]")),
    Row(ROOT, mc("undo m/app-files/moved")),
    Row(ROOT, mc("ls m/app-files", KEYS)),
    Row(ROOT, mc("version suspend m/app-files")),
    Row(
        ROOT,
        mc("version enable --excluded-prefixes tmp/ m/app-files"),
        difference="Versioning applies to a whole bucket; refused.",
    ),
    # lifecycle
    Row(ROOT, mc("ilm rule ls m/app-files"), FAILS),
    Row(ROOT, mc("ilm rule add --expire-days 30 --prefix tmp/ m/app-files")),
    Row(ROOT, mc("ilm rule add --noncurrent-expire-days 7 --expire-delete-marker m/app-files")),
    Row(ROOT, mc("ilm rule add --noncurrent-expire-newer 3 m/app-files")),
    Row(ROOT, mc("ilm rule add --expire-days 1 --tags a=b --size-gt 1MiB m/app-files")),
    Row(ROOT, mc("ilm rule ls m/app-files", RULES)),
    Row(ROOT, mc("ilm rule add --expire-days 9 --expire-delete-marker m/app-files"), FAILS),
    Row(
        ROOT,
        mc("ilm rule add --expire-days 9 --expire-all-object-versions m/app-files"),
        difference="Refused. A second action, NoncurrentVersionExpiration, removes the versions.",
    ),
    Row(
        ROOT,
        mc("ilm rule add --noncurrent-expire-newer 500 m/app-files"),
        difference="A rule keeps at most 100 versions, as at AWS.",
    ),
    Row(ROOT, mc("ilm rule rm --all --force m/app-files")),
    Row(
        ROOT,
        sdk(
            "put_bucket_lifecycle_configuration",
            Bucket="app-files",
            LifecycleConfiguration={"Rules": [RULE]},
        ),
    ),
    # locks, encryption and CORS
    Row(ROOT, mc("mb --with-lock m/locked")),
    Row(ROOT, mc("retention set --default governance 1d m/locked")),
    Row(ROOT, mc("retention info --default m/locked", "[0].[mode, validity]")),
    Row(ROOT, mc("cp a m/locked/")),
    Row(ROOT, mc("legalhold set m/locked/a")),
    Row(ROOT, mc("legalhold clear m/locked/a")),
    Row(ROOT, mc("rm --versions --force m/locked/a"), FAILS),
    Row(ROOT, mc("rm --versions --force --bypass m/locked/a")),
    Row(ROOT, mc("encrypt set sse-s3 m/locked")),
    Row(ROOT, mc("encrypt info m/locked", "[0].encryption.algorithm")),
    Row(ROOT, mc("encrypt clear m/locked")),
    Row(ROOT, mc("event ls m/locked", "@")),
    Row(ROOT, mc("cors set m/locked cors", cors=CORS), FAILS, "MinIO has no CORS rules."),
    # removal
    Row(ROOT, mc("rb m/locked")),
    Row(ROOT, mc("rb m/app-files"), FAILS),
    Row(ROOT, mc("rb --force m/app-files")),
    Row(ROOT, mc("ls m/app-files"), FAILS),
]
