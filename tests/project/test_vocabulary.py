"""Names and docstrings use the terms of the field; STYLE.md lists the replacements."""

import ast
import re
from collections import Counter

import pytest

from tests.project.source_tree import LAYERS, ROOT, sources
from tests.project.test_service_shape import SERVICES, only_forwards

pytestmark = pytest.mark.smoke

RETIRED_MODULES = {
    "compute": """
        wanted report questions lack leftovers beginning operator service/compute service/work
        service/documents service/metered service/fleet/hearing service/fleet/placing
        placement/choosing agent/following agent/answers agent/door agent/moving agent/place
        driver/choosing driver/stationary driver/qemu/growing metadata/answering ec2/sight
        ec2/places ec2/absent api/service api/fleet/__init__
    """,
    "compute/service/sagas": """
        building removing plugging running
    """,
    "net": """
        wanted balancing lack leftovers service/net service/beginning service/kinds
        service/hosts/answering service/hosts/documents
    """,
    "net/agent": """
        following answering doors ground handing inside judging observing watching inspecting
        kernel/changing
    """,
    "volume": """
        volumes wanted leftovers service/orders service/settling service/replacing service/bases
        agent/archives agent/converting
    """,
    "image": """
        asking data importing web content/wrappings jobs/intake stores/own stores/opening
    """,
    "metering": """
        metering calling axis service/looking service/proving
    """,
    "orchestration": """
        service/orchestration service/rights engine/acting engine/making engine/asking
        engine/settling engine/within api/leaving cloudformation/asking cloudformation/looking
        cloudformation/changing resources/kind resources/kinds
    """,
    "dashboard": """
        telling visit questions origin addresses
    """,
    "identity": """
        service/identity guesses driver/asking driver/outsiders service/visiting
    """,
    "atoll": """
        control/home control/copies/shelf control/copies/thinning edited supervisor/held jobs/asking
        cluster_secret sealer
    """,
    "storage": """
        s3/events/errand s3/iam/bearing auth/several fleet/look ledger/stock ledger/elsewhere
        proxy/payloads/side_by_side volume/upkeep model/seal proxy/quotas/ledger
    """,
}
RETIRED_NAMES = re.compile(
    r"Work|Asker|Asked|MissingError|ITSELF|Refusal|Wish"
    r"|(\w*_)?(work|told|said|asker|neighbours|bury|blame|complaints?|troubles)(_\w*)?"
)
RETIRED_NAMES_MAX = 100
REMOVED_NAMES = re.compile(
    r"_?(Order|NoWayOut|Letter|Parcel|Shelf|Errand|Intake|Tripwire|Surroundings|StrangerError)"
    r"|Forget|Rights|Adopting|lacks?|lack_of_\w+"
)
RETIRED_NAMES_IN_STORAGE = 641
"""Uses of the names above that are left in the store. Lower it as they go, and never raise it."""
REMOVED_FROM_STORAGE = re.compile(r"[Ee]rrand|ERRAND|[Ss]tock|STOCK|[Bb]arred|BARRED")
ARP = "net/agent/", "net/plugins/"
"""Here `neighbours` is the kernel's own term."""

EMPTY_DESCRIPTION = re.compile(r"^ +\*{0,2}\w+: (of|that|whose|which)\b", re.MULTILINE)
EMPTY_DESCRIPTIONS_MAX = 150


def test_retired_modules_are_gone_or_only_forward():
    retired = {
        f"{folder}/{name}.py" for folder, names in RETIRED_MODULES.items() for name in names.split()
    }
    assert all((ROOT / folder).is_dir() for folder in RETIRED_MODULES)
    remaining = [source for source in sources() if source.name in retired]
    assert [source.name for source in remaining if not only_forwards(source)] == []


def identifiers(source):
    for node in source.nodes:
        for field in ("id", "attr", "arg", "name"):
            if isinstance(name := getattr(node, field, None), str):
                yield name


def test_retired_names_are_rare():
    uses = Counter(
        source.name.partition("/")[0]
        for source in sources(*(layer for layer in LAYERS if layer != "storage"))
        for name in identifiers(source)
        if RETIRED_NAMES.fullmatch(name)
        and not ("neighbours" in name and source.name.startswith(ARP))
    )
    assert uses.total() <= RETIRED_NAMES_MAX, uses


def test_removed_names_do_not_return():
    """None of them was released, so none needs an alias."""
    uses = {
        f"{source.name}: {name}"
        for source in sources("atoll", *SERVICES)
        for name in identifiers(source)
        if REMOVED_NAMES.fullmatch(name)
    }
    assert not uses


def test_retired_names_in_the_store_only_become_fewer():
    uses = Counter(
        name
        for source in sources("storage")
        for name in identifiers(source)
        if RETIRED_NAMES.fullmatch(name) or REMOVED_NAMES.fullmatch(name)
    )
    count = uses.total()
    assert count <= RETIRED_NAMES_IN_STORAGE, f"STYLE.md lists the replacements: {uses}"
    assert count == RETIRED_NAMES_IN_STORAGE, f"lower RETIRED_NAMES_IN_STORAGE to {count}"


def test_ambiguous_names_do_not_return_to_the_store():
    uses = {
        f"{source.name}: {name}"
        for source in sources("storage")
        for name in identifiers(source)
        if REMOVED_FROM_STORAGE.search(name)
        or ("seal" in name.lower() and source.name.startswith("storage/device/"))
        or ("ledger" in name.lower() and source.name.startswith("storage/proxy/quotas/"))
    }
    assert not uses


def test_only_released_classes_are_called_place():
    modules = {
        source.name
        for source in sources()
        for node in source.nodes
        if isinstance(node, ast.ClassDef) and node.name.lstrip("_") == "Place"
    }
    assert modules == {"native/volume_log.py", "net/agent/shape.py"}


def test_descriptions_of_arguments_say_more_than_their_names():
    """A line such as "server_id: of the server" is to be deleted."""
    lines = Counter(
        source.name.partition("/")[0]
        for source in sources()
        for node in source.nodes
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        for _ in EMPTY_DESCRIPTION.finditer(str(node.value.value))
    )
    assert lines.total() <= EMPTY_DESCRIPTIONS_MAX, lines
