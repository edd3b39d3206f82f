"""An operator's change of the rings, in a form that can wait in their file until its turn."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

from ring import Device


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeRequest:
    """What an operator wants to change; `storage.node.change_queue` turns it into a plan.

    Attributes:
        title: for the operator, such as "drain device 3".
        epoch: in which it was queued; this identifies it.
        is_forced: whether it starts even if the data does not fit.
        weights: by device, each with its word; see `storage.placement.weights.Weight`.
        scaled: the same, but only for devices whose weights then still follow their sizes.
        classes: by device.
        policies: the new file of storage policies; empty to keep them.
        lineage: for the rings of new policies.
    """

    title: str
    epoch: int = 0
    is_forced: bool = False
    added: Device | None = None
    removed: tuple[int, ...] = ()
    weights: Mapping[int, tuple[float, str]] = field(default_factory=dict)
    scaled: Mapping[int, tuple[float, str]] = field(default_factory=dict)
    classes: Mapping[int, str] = field(default_factory=dict)
    policies: bytes = b""
    lineage: str = ""

    def dump(self) -> dict[str, Any]:
        """Return it for msgpack, which reads no maps with integer keys."""
        body = asdict(self)
        return body | {key: sorted(body[key].items()) for key in ("weights", "scaled", "classes")}

    @classmethod
    def load(cls, body: dict[str, Any]) -> ChangeRequest:
        """Parse the result of `dump`."""
        parsed: dict[str, Any] = {
            "added": body["added"] and Device(**body["added"]),
            "removed": tuple(body["removed"]),
            "weights": {number: tuple(weight) for number, weight in body["weights"]},
            "scaled": {number: tuple(weight) for number, weight in body["scaled"]},
            "classes": dict(body["classes"]),
        }
        return cls(**body | parsed)
