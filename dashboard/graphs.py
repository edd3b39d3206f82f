"""Line graphs, which the macro `graphs` draws."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple


class Graph(NamedTuple):
    """One graph.

    Attributes:
        points: SVG coordinates in a box of 100 by 100; empty if there are no measures.
    """

    title: str
    caption: str
    points: str


def plot(
    title: str, values: Sequence[float], top: float, describe: Callable[[float], str]
) -> Graph:
    """Return the graph of evenly spaced values, whose scale reaches at least `top`."""
    peak = max(values)
    points = " ".join(
        f"{100 * index / (len(values) - 1):.1f},{100 - 100 * value / max(top, peak):.1f}"
        for index, value in enumerate(values)
    )
    return Graph(title, f"{describe(values[-1])}, peak {describe(peak)}", points)
