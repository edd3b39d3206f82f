"""Resource types for the object store: Swift containers, S3 buckets and bucket policies."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote
from xml.sax.saxutils import escape

from atoll.failures import ConflictError
from orchestration.resources.managed import managing
from orchestration.resources.properties import ANY, BOOLEAN, LIST, MAP, Property
from orchestration.resources.resource_type import Job, RefusedError
from orchestration.resources.unmarked import NamedResource, Unmarked
from orchestration.template.values import as_text

OBJECTS_AT_ONCE: Final = 1000
_ACLS: Final = ("X-Container-Read", "X-Container-Write")


class Container(NamedResource):
    """OS::Swift::Container."""

    type = "OS::Swift::Container"
    about = "A container of the object store."
    properties: Mapping[str, Property] = {
        "name": Property(about="Its name."),
        "X-Container-Read": Property(is_updatable=True, about="The read ACL."),
        "X-Container-Write": Property(is_updatable=True, about="The write ACL."),
        "X-Container-Meta": Property(type=MAP, default={}, is_updatable=True, about="Metadata."),
        "PurgeOnDelete": Property(
            type=BOOLEAN,
            default=False,
            is_updatable=True,
            about="Whether to delete its objects with it.",
        ),
    }
    attributes: Mapping[str, str] = {
        "DomainName": "The host of the store.",
        "WebsiteURL": "Its URL.",
        "RootURL": "The URL of the account.",
        "ObjectCount": "How many objects it has.",
        "BytesUsed": "Its total size in bytes.",
        "HeadContainer": "Its HTTP headers.",
    }

    async def find_named(self, job: Job, name: str) -> str:
        """Return the name if such a container exists, or else an empty string."""
        answer = await job.store.swift("HEAD", quote(name, safe=""))
        return "" if answer.status == 404 else name

    async def create_named(self, job: Job, name: str) -> str:
        """Create the container."""
        await job.store.swift("PUT", quote(name, safe=""), self._headers(job))
        return name

    async def update(self, job: Job) -> None:
        """Update the container's ACLs and metadata."""
        names = self.changes(job.former, job.properties)
        async with managing(job, "X-Container-Meta") as dropped:
            cleared = [name for name in _ACLS if name in names]
            cleared += [f"X-Container-Meta-{name}" for name in dropped]
            headers = dict.fromkeys(cleared, "") | self._headers(job)
            await job.store.swift("POST", quote(job.id, safe=""), headers)

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the container's headers, usage and URLs."""
        answer = await job.store.swift("HEAD", quote(job.id, safe=""))
        if answer.status == 404:
            raise RefusedError(404, f"There is no container {job.id}.")
        return {
            "ObjectCount": answer.headers.get("x-container-object-count", "0"),
            "BytesUsed": answer.headers.get("x-container-bytes-used", "0"),
            "HeadContainer": dict(answer.headers),
            **await self._urls(job),
        }

    async def delete(self, job: Job) -> bool:
        """Delete the container, after its objects if `PurgeOnDelete` is set.

        Raises:
            ConflictError: the container is not empty.
        """
        path = quote(job.id, safe="")
        if job["PurgeOnDelete"]:
            listed = await job.store.swift("GET", f"{path}?limit={OBJECTS_AT_ONCE}")
            names = listed.body.decode().splitlines() if listed.status != 404 else []
            for name in names:
                await job.store.swift("DELETE", f"{path}/{quote(name)}")
            if names:
                return False
        try:
            await job.store.swift("DELETE", path)
        except RefusedError as error:
            if error.status == 409:
                raise ConflictError(f"The container {job.id} is not empty.") from error
            raise
        return True

    async def _urls(self, job: Job) -> dict[str, str]:
        url = job.store.url
        host = url.partition("://")[2].partition("/")[0].partition(":")[0]
        return {"DomainName": host, "RootURL": url, "WebsiteURL": f"{url}/{quote(job.id, safe='')}"}

    def _headers(self, job: Job) -> dict[str, str]:
        acls = {name: job[name] for name in _ACLS if job[name]}
        metadata = job["X-Container-Meta"]
        return acls | {f"X-Container-Meta-{name}": as_text(one) for name, one in metadata.items()}


_TAG: Final = Property(
    type=MAP, members={"Key": Property(is_required=True), "Value": Property(is_required=True)}
)
_CONFIGURATIONS: Final = {
    "VersioningConfiguration": ("versioning", "VersioningConfiguration"),
    "PublicAccessBlockConfiguration": ("publicAccessBlock", "PublicAccessBlockConfiguration"),
    "BucketEncryption": ("encryption", "ServerSideEncryptionConfiguration"),
    "OwnershipControls": ("ownershipControls", "OwnershipControls"),
    "CorsConfiguration": ("cors", "CORSConfiguration"),
}
"""Property → (S3 subresource, root element of its XML document)."""
_RENAMED: Final = {
    "ServerSideEncryptionConfiguration": "Rule",
    "ServerSideEncryptionByDefault": "ApplyServerSideEncryptionByDefault",
    "Rules": "Rule",
    "CorsRules": "CORSRule",
    "AllowedHeaders": "AllowedHeader",
    "AllowedMethods": "AllowedMethod",
    "AllowedOrigins": "AllowedOrigin",
    "ExposedHeaders": "ExposeHeader",
    "MaxAge": "MaxAgeSeconds",
    "Id": "ID",
}
"""Key in a template → element in S3's XML, where the names differ."""


class Bucket(NamedResource):
    """AWS::S3::Bucket."""

    type = "AWS::S3::Bucket"
    about = "A bucket of the object store."
    unique = ("BucketName",)
    properties: Mapping[str, Property] = {
        "BucketName": Property(about="Its name."),
        "AccessControl": Property(
            choices=("Private", "PublicRead", "PublicReadWrite", "AuthenticatedRead"),
            is_updatable=True,
            about="Its canned ACL.",
        ),
        **{name: Property(type=MAP, is_updatable=True) for name in _CONFIGURATIONS},
        "Tags": Property(type=LIST, entries=_TAG, default=[], is_updatable=True),
    }
    attributes: Mapping[str, str] = {
        "Arn": "Its ARN.",
        "DomainName": "The host of the store.",
        "RegionalDomainName": "The same as DomainName.",
        "WebsiteURL": "Its URL.",
    }

    def physical_name(self, job: Job) -> str:
        """Return the bucket's name; the default is lower-cased and shortened as S3 requires."""
        return str(job["BucketName"] or job.full_name.lower().replace("_", "-")[-63:].strip("-."))

    async def find_named(self, job: Job, name: str) -> str:
        """Return the name if the user has such a bucket. S3 refuses to create another's."""
        try:
            answer = await job.store.s3("HEAD", name)
        except RefusedError as error:
            if error.status != 403:
                raise
            return ""
        return "" if answer.status == 404 else name

    async def create_named(self, job: Job, name: str) -> str:
        """Create the bucket."""
        await job.store.s3("PUT", name, headers=self._acl(job) if job["AccessControl"] else {})
        return name

    async def update(self, job: Job) -> None:
        """Change the ACL; `settle` sends the configurations."""
        if "AccessControl" in self.changes(job.former, job.properties):
            await job.store.s3("PUT", job.id, {"acl": ""}, headers=self._acl(job))

    def _acl(self, job: Job) -> dict[str, str]:
        access = job["AccessControl"] or "Private"
        words = "".join(f"-{one.lower()}" if one.isupper() else one for one in access)
        return {"x-amz-acl": words.strip("-")}

    async def settle(self, job: Job) -> bool:
        """Put the bucket's configurations and tags, and delete those that the template dropped."""
        for name, (subresource, document) in _CONFIGURATIONS.items():
            desired, is_dropped = job[name], job.former.get(name) is not None
            if desired is None and is_dropped and name == "VersioningConfiguration":
                desired = {"Status": "Suspended"}  # versioning cannot be switched off
            if desired is not None:
                body = f"<{document}>{_as_xml(desired)}</{document}>".encode()
                await job.store.s3("PUT", job.id, {subresource: ""}, body)
            elif is_dropped:
                await job.store.s3("DELETE", job.id, {subresource: ""})
        if job["Tags"]:
            body = f"<Tagging><TagSet>{_as_xml({'Tag': job['Tags']})}</TagSet></Tagging>".encode()
            await job.store.s3("PUT", job.id, {"tagging": ""}, body)
        elif job.former.get("Tags"):
            await job.store.s3("DELETE", job.id, {"tagging": ""})
        return True

    async def show(self, job: Job) -> Mapping[str, Any]:
        """Return the bucket's ARN, host name and URL."""
        if (await job.store.s3("HEAD", job.id)).status == 404:
            raise RefusedError(404, f"There is no bucket {job.id}.")
        origin = "/".join(job.store.url.split("/")[:3])
        host = origin.partition("://")[2].partition(":")[0]
        return {
            "Arn": f"arn:aws:s3:::{job.id}",
            "DomainName": host,
            "RegionalDomainName": host,
            "WebsiteURL": f"{origin}/{job.id}",
        }

    async def delete(self, job: Job) -> bool:
        """Delete the bucket.

        Raises:
            ConflictError: it is not empty.
        """
        try:
            await job.store.s3("DELETE", job.id)
        except RefusedError as error:
            if error.status == 409:
                raise ConflictError("The bucket you tried to delete is not empty") from error
            raise
        return True


def _as_xml(value: Any) -> str:
    """Convert a property's value to S3's XML elements."""
    if not isinstance(value, dict):
        return escape(as_text(value))
    elements = []
    for name, content in value.items():
        element = _RENAMED.get(name) or str(name)
        if not element.isalnum():
            raise ConflictError(f"There is no {element!r} in a bucket's configuration.")
        entries = content if isinstance(content, list) else [content]
        elements += [f"<{element}>{_as_xml(entry)}</{element}>" for entry in entries]
    return "".join(elements)


class BucketPolicy(Unmarked):
    """AWS::S3::BucketPolicy."""

    type = "AWS::S3::BucketPolicy"
    about = "A bucket policy."
    had_no_record = False
    properties: Mapping[str, Property] = {
        "Bucket": Property(is_required=True, about="The bucket."),
        "PolicyDocument": Property(
            type=ANY, is_required=True, is_updatable=True, about="The policy."
        ),
    }

    async def existing(self, job: Job) -> str:
        """Return the bucket's name, if it has a policy."""
        answer = await job.store.s3("GET", job["Bucket"], {"policy": ""})
        return "" if answer.status == 404 else str(job["Bucket"])

    async def add(self, job: Job) -> str:
        """Put the bucket policy."""
        await self.update(job)
        return str(job["Bucket"])

    async def update(self, job: Job) -> None:
        """Replace the bucket policy."""
        policy = job["PolicyDocument"]
        body = policy if isinstance(policy, str) else json.dumps(policy)
        await job.store.s3("PUT", job["Bucket"], {"policy": ""}, body.encode())

    async def delete(self, job: Job) -> bool:
        """Delete the bucket policy."""
        await job.store.s3("DELETE", job.id, {"policy": ""})
        return True


TYPES: Final = (Container, Bucket, BucketPolicy)
