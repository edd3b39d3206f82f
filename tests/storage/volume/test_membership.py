"""Registers follow a node that gets an address, and forget nodes that are lost."""

import pytest

from storage.volume.catalog.membership import (
    may_lack_flushes,
    with_node_renamed,
    without_lost_nodes,
)
from storage.volume.catalog.register import Attachment, Copy, Listing, Register
from storage.volume.cluster import LOST_NODE, Site


def written_on(*nodes):
    copies = tuple(Copy(Site(node, device), "file") for device, node in enumerate(nodes))
    attachments = (Attachment("guest", "token", nodes[0]),)
    state = {"owner": nodes[0], "writer": nodes[0], "log": (Listing(0, 0, 0, copies, 2),)}
    return Register("pool/disk", "id", "id", 4096, 0, attachments=attachments, **state)


def test_a_renamed_node_keeps_everything():
    assert with_node_renamed(written_on("local", "b"), "local", "a") == written_on("a", "b")


@pytest.mark.parametrize(("survivor", "holder"), [("a", "a"), ("c", "c"), ("d", LOST_NODE)])
def test_only_a_surviving_writer_keeps_its_attachment(survivor, holder):
    def is_lost(site):
        return site.node != survivor

    old = written_on(*"abc")
    new = without_lost_nodes(old, is_lost)
    (listing,) = new.log
    assert ([copy.site.node for copy in listing.copies], listing.quorum) == ([holder], 1)
    assert bool(new.attachments) == bool(new.owner) == (survivor == "a")
    assert may_lack_flushes(old, is_lost) == (survivor != "a")
    assert new.generation > old.generation
    assert without_lost_nodes(new, is_lost) is new
