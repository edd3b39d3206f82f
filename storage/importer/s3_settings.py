"""Reads the configuration of a bucket from an S3 endpoint, and finds what this store lacks."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

from atoll.aws.s3_client import RemoteS3Error, S3Client
from atoll.aws.xml import Element, XmlError, content_of, document, parse
from storage.importer.minio_export import in_order
from storage.importer.s3_findings import UNSUPPORTED, has_grants, is_minio
from storage.importer.source import DOCUMENT, Settings
from storage.model.policies import Policies
from storage.s3.access.decision import OWNERSHIP, PUBLIC_BLOCK, Ownership, PublicBlock
from storage.s3.access.gate import POLICY
from storage.s3.access.granting import WITHOUT_ACLS
from storage.s3.access.publication import without_shown_referrers
from storage.s3.attributes.retention import BUCKET_DEFAULT, parse_configuration
from storage.s3.attributes.tags import to_xml
from storage.s3.errors import S3Error
from storage.s3.lifecycle.document import parse_lifecycle
from storage.s3.lifecycle.expiration import LIFECYCLE
from storage.s3.lifecycle.transition_checks import check_mapped
from storage.s3.marks import OBJECT_LOCK, ON, VERSIONING
from storage.s3.policy import Kind, PolicyError, decode_json, parse_new_policy
from storage.s3.subresources.cors import CORS
from storage.s3.subresources.encryption import ENCRYPTION
from storage.s3.subresources.public_access import BLOCK_ELEMENTS
from storage.s3.subresources.tagging import TAGGING, parse_tagging
from storage.s3.subresources.website import SITE

_ESSENTIAL: Final = ("versioning", "object-lock")
"""Without these, objects would be imported wrongly."""
_SETTINGS: Final = {
    "versioning": (VERSIONING,),
    "object-lock": (OBJECT_LOCK, BUCKET_DEFAULT),
    "policy": (DOCUMENT + POLICY,),
    "lifecycle": (DOCUMENT + LIFECYCLE,),
    "publicAccessBlock": (PUBLIC_BLOCK,),
    "ownershipControls": (OWNERSHIP,),
    **{name: (DOCUMENT + name,) for name in ("encryption", CORS.name, SITE.name, TAGGING.name)},
}
"""The names of the settings that each sub-resource provides."""
_LIFECYCLE_ROOT: Final = "LifecycleConfiguration"
_CLUSTER_KEY: Final = document(
    "ServerSideEncryptionConfiguration",
    [("Rule", [("ApplyServerSideEncryptionByDefault", [("SSEAlgorithm", "AES256")])])],
).decode()
_NOT_CARRIED: Final = {
    "notification": ("NotificationConfiguration", "event notifications"),
    "replication": ("ReplicationConfiguration", "replication rules"),
    "logging": ("BucketLoggingStatus", "access logging"),
    "inventory": ("ListInventoryConfigurationsResult", "inventories"),
}
"""These name targets that exist only at the source."""
_MINIO_RISKS: Final = (
    (
        "MinIO serves a key such as photo/thumbnail, but does not list it if photo exists; "
        "name such keys with --keys"
    ),
    (
        "MinIO strips leading slashes, but here /photo and photo are different keys; "
        "change the clients, or name such keys with --keys"
    ),
)
_CORS_RISK: Final = (
    "MinIO allows every CORS origin by default; here, browsers need CORS rules on each bucket"
)


async def read_settings(client: S3Client, bucket: str, policies: Policies) -> Settings:
    """Return the configuration of a bucket.

    Raises:
        RemoteS3Error: the bucket does not exist, or an essential setting cannot be read.
    """
    translation = _Translation(bucket, policies)
    translation.is_minio = is_minio((await client.request("HEAD", bucket)).headers)
    for name, translate in translation.steps().items():
        try:
            translate(name, (await client.request("GET", bucket, query={name: ""})).body)
        except (RemoteS3Error, S3Error, XmlError, PolicyError, ValueError) as error:
            reason = f"its {name} configuration: {error}"
            unknown = dict.fromkeys(_SETTINGS.get(name, ()), reason)
            if isinstance(error, RemoteS3Error):
                if error.is_transient or error.code == "NoSuchBucket":
                    raise
                if error.status == 404 and error.code:  # only this says that it is not set
                    continue
                if error.status in (404, *UNSUPPORTED):
                    translation.settings.unsupported.update(unknown)
                    continue
            if name in _ESSENTIAL:
                raise RemoteS3Error(f"cannot read ?{name} of {bucket}: {error}", 400) from error
            translation.omit(reason)
            translation.settings.unreadable.update(unknown)
    if translation.is_minio:
        _add_minio_behavior(translation.settings)
    return translation.settings


def _add_minio_behavior(settings: Settings) -> None:
    """Ignore ACLs, as MinIO does, and name what it does differently without any setting."""
    settings.values.update(WITHOUT_ACLS)
    settings.unsupported.pop(OWNERSHIP, None)
    settings.unreadable.pop(OWNERSHIP, None)
    settings.risks.extend(_MINIO_RISKS)
    if DOCUMENT + CORS.name not in settings.values:
        settings.risks.append(_CORS_RISK)


class _Translation:
    """Collects settings. Each step takes the name of a sub-resource and its document."""

    def __init__(self, bucket: str, policies: Policies) -> None:
        self._bucket = bucket
        self._policies = policies
        self.settings = Settings({}, [])
        self.is_minio = False
        self._values = self.settings.values
        self.omit = self.settings.omissions.append

    def steps(self) -> dict[str, Callable[[str, bytes], None]]:
        return {
            "versioning": self._versioning,
            "object-lock": self._object_lock,
            "policy": self._policy,
            "lifecycle": self._lifecycle,
            "encryption": self._encryption,
            "publicAccessBlock": self._public_block,
            "ownershipControls": self._ownership,
            "acl": self._acl,
            **dict.fromkeys((CORS.name, SITE.name), self._document),
            TAGGING.name: self._tagging,
            **dict.fromkeys(_NOT_CARRIED, self._not_carried),
        }

    def _versioning(self, _name: str, data: bytes) -> None:
        root = parse(data, "VersioningConfiguration")
        status = root.value("Status")
        if status in (ON, "Suspended"):
            self._values[VERSIONING] = status
        if root.find("ExcludedPrefixes") is not None or root.value("ExcludeFolders") == "true":
            self.omit("the exclusion of prefixes or folders from versioning")
        if root.value("MfaDelete") == ON:
            self.omit("MFA delete")

    def _object_lock(self, _name: str, data: bytes) -> None:
        root = parse(data, "ObjectLockConfiguration")
        if root.value("ObjectLockEnabled") == ON:
            self._values[OBJECT_LOCK] = ON
            self._values[BUCKET_DEFAULT] = str(parse_configuration(root) or "")

    def _policy(self, _name: str, data: bytes) -> None:
        text = decode_json(data)
        parse_new_policy(text, Kind.BUCKET, self._bucket, is_like_minio=self.is_minio)
        stored = without_shown_referrers(text.encode())
        if stored != text.encode():
            self.omit("the referrers of the Swift ACL, which S3 does not serve")
        if stored:
            self._values[DOCUMENT + POLICY] = json.dumps(in_order(json.loads(stored)))

    def _lifecycle(self, _name: str, data: bytes) -> None:
        rules = []
        for rule in parse(data, _LIFECYCLE_ROOT).all("Rule"):
            subject = f"lifecycle rule {rule.value('ID') or ''!r}"
            if problem := self._problem_of(rule):
                rule.children = [one for one in rule if not one.name.endswith("Transition")]
                if self._problem_of(rule):
                    self.omit(f"{subject}: {problem}")
                    continue
                self.omit(f"the transitions of {subject}: {problem}")
            rules.append(rule)
        if rules:
            self._values[DOCUMENT + LIFECYCLE] = _lifecycle_of(rules).decode()

    def _problem_of(self, rule: Element) -> str:
        try:
            check_mapped(parse_lifecycle(_lifecycle_of([rule])), self._policies)
        except S3Error as error:
            return str(error)
        return ""

    def _encryption(self, name: str, data: bytes) -> None:
        if b"aws:kms" in data:
            self.omit("its default KMS key; the cluster's own key encrypts instead")
            self._values[DOCUMENT + name] = _CLUSTER_KEY
        else:
            ENCRYPTION.parse(data)
            self._values[DOCUMENT + name] = data.decode()

    def _document(self, name: str, data: bytes) -> None:
        (CORS if name == CORS.name else SITE).parse(data)
        self._values[DOCUMENT + name] = data.decode()

    def _tagging(self, name: str, data: bytes) -> None:
        self._values[DOCUMENT + name] = document("Tagging", to_xml(parse_tagging(data))).decode()

    def _public_block(self, _name: str, data: bytes) -> None:
        root = parse(data, "PublicAccessBlockConfiguration")
        block = PublicBlock(*(root.value(name) == "true" for name in BLOCK_ELEMENTS))
        self._values[PUBLIC_BLOCK] = block.format()

    def _ownership(self, _name: str, data: bytes) -> None:
        for rule in parse(data, "OwnershipControls").all("Rule"):
            self._values[OWNERSHIP] = Ownership(rule.value("ObjectOwnership")).value

    def _acl(self, _name: str, data: bytes) -> None:
        acl = parse(data, "AccessControlPolicy")
        if (owner := acl.find("Owner")) is not None and not owner.value("ID"):
            self.is_minio = True  # its placeholder shows even if a proxy replaces the Server header
        if has_grants(acl):
            self.omit("the grants of its ACL; use a bucket policy")

    def _not_carried(self, name: str, data: bytes) -> None:
        root, subject = _NOT_CARRIED[name]
        if any(child.children for child in parse(data, root)):
            self.omit(f"its {subject}; configure the targets here, and set it again")


def _lifecycle_of(rules: list[Element]) -> bytes:
    return document(_LIFECYCLE_ROOT, [("Rule", content_of(rule)) for rule in rules])
