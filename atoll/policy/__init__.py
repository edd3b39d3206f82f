"""Permissions as data, and one function that checks them.

Each service has a table of permissions. A rule names roles, and the scope in which the caller must
have them:

    PERMISSIONS = {
        "identity:list_users": "reader@system or reader@domain",
        "identity:get_user": "reader@system or reader@domain or @user",
        "compute:create_server": "member@project",
        "identity:issue_token": "public",
    }

An operator can replace rules in the file that `control.policy_file` names.
"""

from atoll.policy.caller import NOBODY, Caller
from atoll.policy.rule import Rule, parse_rule, permits
from atoll.policy.table import read_rules, require

__all__ = ["NOBODY", "Caller", "Rule", "parse_rule", "permits", "read_rules", "require"]
