"""The services use the shared mechanisms in `atoll/`, and keep no copies of them."""

import ast
import importlib
import re

import pytest

from atoll.failures import Failure
from metering.api import policies
from tests.project.source_tree import LAYERS, sources

SERVICES = LAYERS[LAYERS.index("identity") :]

# What to use instead → the source text that betrays a copy, and an example of that text.
COPIES = {
    "atoll.sql.transaction.Caller": (
        r"^class Caller\b|^    is_admin: bool( = \w+)?$",
        "class Caller:",
    ),
    "atoll.sql.transaction.Transaction": (r"^class (Work|\w*Transaction):", "class Work:"),
    "Transaction.rows and Transaction.row": (
        r"def rows?\(self, \w+: (Select|Executable|Any)",
        "def rows(self, statement: Select[Any])",
    ),
    "atoll.sql.runner.TransactionRunner": (
        r"async def (read|until)\(\s*self,\s*(caller: Caller|function: Callable\[\[)",
        "async def read(\n    self,\n    caller: Caller,",
    ),
    "NotFoundError.template or FormattedFailure": (
        r"self\.args = ",
        "self.args = (sentence,)",
    ),
    "atoll.failures.wire_name_of": (r"type\(failure\)\.__name__", "type(failure).__name__"),
    "atoll.web.errors.fault_body": (r'"computeFault"', 'names.get(status, "computeFault")'),
    "atoll.times.format_time": (r"%Y-%m-%dT", 'f"{now:%Y-%m-%dT%H:%M:%SZ}"'),
    "atoll.times.parse_datetime": (r"datetime\.fromisoformat", "datetime.fromisoformat(text)"),
    "atoll.booleans.parse_boolean": (
        r'\((?=[^()\n]*"true")(?=[^()\n]*"1")("\w*", )+"\w*"\)',
        'text in ("1", "true", "yes")',
    ),
    "atoll.ids.new_uuid": (r"UUID\(bytes=[\w.]*randbytes", "UUID(bytes=random.randbytes(16))"),
    "atoll.sql.columns": (
        r"return Column\(name, (String\(length\)|Text|BigInteger|Boolean|JSON), nullable=False",
        "return Column(name, Boolean, nullable=False, default=False)",
    ),
    "call.query.flag and call.query.number": (
        r"def (flag|number|is_asked)\(call|parse_boolean\(.*query",
        "def flag(call: Call[Any], name: str) -> bool:",
    ),
    "call.query.tag_filters": (r'"(not-)?tags-any"', 'names = ("tags", "tags-any")'),
    "atoll.web.links and call.page_url": (
        r'"rel": "bookmark"|def next_links|next_query\(|!= "marker"',
        '{"rel": "bookmark", "href": url}',
    ),
    "call.at_least, call.since and call.until": (
        r"call\.version\b|def (since|until|added)\(call|^class Versions\b",
        "if call.version.minor >= 37:",
    ),
    "atoll.web.version_document": (
        r'"status": "(CURRENT|stable)"|"min_version": str',
        '{"id": "v1.0", "status": "CURRENT"}',
    ),
    "atoll.web.Resource": (r'handler\.__doc__ = f"', 'handler.__doc__ = f"List {plural}."'),
    "atoll.web.caller_of": (r"is_admin=permits\(", "is_admin=permits(call.rule, call.caller, {})"),
    "atoll.aws.sigv4 and atoll.aws.signer": (r"aws4_request|b\"AWS4\" \+", 'b"AWS4" + secret'),
    "atoll.aws.dialect.QueryDialect": (
        r"^    is_signed = True|\"(ResponseMetadata|ErrorResponse)\"",
        "    is_signed = True",
    ),
    "atoll.web.quotas.QuotaApi": (
        r'\{"quota(_set|_class_set)?": ',
        'return {"quota_set": limits}',
    ),
    "atoll.quotas": (
        r"(quotas|limits)(\(.*\))?\)?\.get\([\w.\"]+, -1\)|\"reserved\": 0\}",
        "limit = caller.quotas.get(name, -1)",
    ),
}


@pytest.mark.parametrize("shared", COPIES)
def test_no_service_keeps_a_copy(shared):
    pattern, example = COPIES[shared]
    assert re.search(pattern, example, re.MULTILINE)
    copies = [
        source.name
        for source in sources(*SERVICES)
        # A migration repeats its column types, so that later changes cannot affect it.
        if "/migrations/" not in source.name and re.search(pattern, source.text, re.MULTILINE)
    ]
    assert not copies, f"use {shared}"


@pytest.mark.parametrize(
    "module",
    ["atoll.failures", "identity.errors", "metering.errors", "net.errors", "orchestration.errors"],
)
def test_errors_whose_type_clients_see_state_their_wire_name(module):
    values = vars(importlib.import_module(module)).values()
    errors = [value for value in values if isinstance(value, type) and issubclass(value, Failure)]
    assert errors
    assert [error.__name__ for error in errors if "wire_name" not in vars(error)] == []


def test_the_store_signs_and_speaks_the_query_protocol_through_atoll_aws():
    pattern = r'aws4_request|b"AWS4" \+|"(ResponseMetadata|ErrorResponse)"'
    assert [one.name for one in sources("storage/s3") if re.search(pattern, one.text)] == []


def test_services_are_assembled_in_their_declarations():
    assembly = re.compile(r"\bService\(\s+kind=")
    services = sources(*(name for name in SERVICES if name != "dashboard"))
    names = [source.name for source in services if assembly.search(source.text)]
    assert "compute/declaration.py" in names
    assert [name for name in names if not name.endswith("/declaration.py")] == []


def test_only_runners_create_transactions():
    creators = {
        f"{source.name}: {function.name}"
        for source in sources(*SERVICES)
        for function in source.nodes
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
        and function.name != "new_transaction"
        for node in ast.walk(function)
        if isinstance(node, ast.Call) and getattr(node.func, "id", "") == "Transaction"
    }
    assert not creators, "subclass atoll.sql.runner.TransactionRunner"


def test_archive_policies_have_no_handlers_of_their_own():
    assert {route.handler.__module__ for route in policies.ROUTES} == {"atoll.web.resource"}
