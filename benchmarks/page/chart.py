"""The chart of the ratios to other stores."""

from __future__ import annotations

from pathlib import Path

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator

from benchmarks.page.ratios import Ratio, fingerprint, peer_ratios
from benchmarks.page.results import Results, release_commit
from benchmarks.report import format_number

AHEAD, BEHIND = "#56a0d3", "#e07020"  # distinct with any colour vision
ROW_INCHES = 0.175
STYLE = {
    "font.size": 8.5,
    "font.sans-serif": ["DejaVu Sans", "Verdana"],
    "savefig.facecolor": "white",  # opaque, so that it reads the same on a dark page
    "svg.fonttype": "none",
    "svg.hashsalt": "atoll",  # the same data gives the same file
    "ytick.major.size": 0,
}


@rc_context(STYLE)
def draw(results: Results, file: Path) -> None:
    """Write the chart, with a panel for each group."""
    groups = peer_ratios(results) or {"Not measured": []}
    heights = [len(ratios) + 0.4 for ratios in groups.values()]
    inches = 0.7 + ROW_INCHES * (sum(heights) + 3 * len(heights))
    figure = Figure((10, inches), layout="constrained")
    figure.get_layout_engine().set(w_pad=0.15)  # a browser may choose a wider font
    commit = release_commit(results)
    figure.suptitle(
        f"Atoll against other stores ({f'commit {commit}' if commit else 'provisional figures'})\n"
        "Right of 1, Atoll is better. Bars: the measured ratio. Diamonds: that of CPU time."
    )
    panels = figure.subplots(len(groups), sharex=True, squeeze=False, height_ratios=heights)
    for axes, (title, ratios) in zip(panels.flat, groups.items(), strict=True):
        axes.set_title(title, loc="left", fontweight="bold")
        _panel(axes, ratios)
    figure.savefig(file, metadata={"Date": None, "Identifier": fingerprint(results)})


def _panel(axes: Axes, ratios: list[Ratio]) -> None:
    places = range(len(ratios))
    colors = [BEHIND if one.advantage < 1 else AHEAD for one in ratios]
    axes.set_xscale("log", base=2)
    axes.hlines(places, 1, [one.advantage for one in ratios], colors, linewidth=8)
    axes.plot([one.cpu_advantage for one in ratios], places, "kD", markersize=3)
    axes.axvline(1, color="black", linewidth=0.8)
    axes.xaxis.set_major_locator(LogLocator(2, numticks=20))
    axes.xaxis.set_major_formatter("{x:g}")
    axes.tick_params(labelbottom=True)
    axes.grid(color="#e8e8e8")
    axes.set_ylim(len(ratios) - 0.3, -0.7)
    axes.set_yticks(places, [one.label for one in ratios])
    axes.secondary_yaxis("right").set_yticks(places, list(map(_figures, ratios)))


def _figures(ratio: Ratio) -> str:
    ours, theirs = format_number(ratio.row["value"]), format_number(ratio.row["reference"])
    missed = "*" if ratio.row["ok"] is False else ""
    return f"{format_number(ratio.advantage)}{missed} ({ours}; {ratio.peer} {theirs})"
