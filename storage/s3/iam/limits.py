"""The limits of an account: AWS's quotas ("IAM and AWS STS quotas")."""

from __future__ import annotations

from typing import Final

USERS_MAX: Final = 5000
GROUPS_MAX: Final = 300
ROLES_MAX: Final = 1000
INSTANCE_PROFILES_MAX: Final = 1000
POLICIES_MAX: Final = 1500
POLICY_VERSIONS_MAX: Final = 5
ATTACHED_MAX: Final = 10
"""Managed policies of one user, group or role."""
KEYS_MAX: Final = 2
"""Access keys of a user."""
MINIO_KEYS_MAX: Final = 100
"""The same in MinIO's admin API, and with `s3.minio_compatibility`."""
GROUPS_OF_USER_MAX: Final = 10
TAGS_MAX: Final = 50
CLIENT_IDS_MAX: Final = 100
THUMBPRINTS_MAX: Final = 5
"""Of one OpenID Connect provider, as is the number of client ids."""

MANAGED_POLICY_SIZE_MAX: Final = 6144
"""Characters, not counting white space, as for all limits of policies."""
MINIO_POLICY_SIZE_MAX: Final = 64 * 1024
"""The same with `s3.minio_compatibility`. MinIO allows 20 KiB, which grow in the translation."""
INLINE_SIZE_MAX: Final = {"user": 2048, "group": 5120, "role": 10_240}
"""Total size of all inline policies of one user, group or role."""
TRUST_POLICY_SIZE_MAX: Final = 2048
SESSION_POLICY_SIZE_MAX: Final = 2048

DIRECTORY_BYTES_MAX: Final = 8 * 2**20
"""Size of an account's stored directory."""
BODY_BYTES_MAX: Final = 256 * 1024
"""Size of a request."""
FIELDS_MAX: Final = 1000
"""Number of fields in a request's form."""

PAGE_SIZE: Final = 100
PAGE_SIZE_MAX: Final = 1000

DURATION_S_MIN: Final = 900
ROLE_DURATION_S: Final = 3600
ROLE_DURATION_S_MAX: Final = 43_200
CHAINED_DURATION_S_MAX: Final = 3600
"""Duration of a role's session that was begun by another role's session ("role chaining")."""
SESSION_DURATION_S: Final = 43_200
SESSION_DURATION_S_MAX: Final = 129_600
MINIO_DURATION_S_MAX: Final = 7 * 86_400
"""Duration of a session from AssumeRole without a role."""
