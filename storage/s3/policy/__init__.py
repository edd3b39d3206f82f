"""The policy language of AWS, as far as S3 needs it: parses, checks and evaluates documents.

No I/O. `document` contains statements and verdicts, `condition` the operators, `principal` callers
and principals, `glob` patterns, `public` the test for public access, `actions` the actions of S3,
`spelling` those of other services, `keys` the known condition keys, and `accounts` the names of
accounts.
"""

from storage.s3.policy.accounts import account_text
from storage.s3.policy.document import (
    ARN_PREFIX,
    BYTE_ORDER_MARK,
    POLICY_BYTES_MAX,
    Kind,
    Policy,
    Question,
    Verdict,
    decode_json,
    judge_all,
    normalized_size,
    parse_new_policy,
    parse_policy,
)
from storage.s3.policy.error import PolicyError
from storage.s3.policy.principal import ANONYMOUS, Caller
from storage.s3.policy.public import is_public

__all__ = [
    "ANONYMOUS",
    "ARN_PREFIX",
    "BYTE_ORDER_MARK",
    "POLICY_BYTES_MAX",
    "Caller",
    "Kind",
    "Policy",
    "PolicyError",
    "Question",
    "Verdict",
    "account_text",
    "decode_json",
    "is_public",
    "judge_all",
    "normalized_size",
    "parse_new_policy",
    "parse_policy",
]
