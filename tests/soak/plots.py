"""Draws the record of a run on one page."""

from pathlib import Path

from matplotlib.figure import Figure

from tests.soak.monitor import Monitor

PANELS = {
    "health": "atoll health",
    "memory": "anonymous memory, MiB",
    "descriptors": "open descriptors",
    "disks": "% full",
    "space": "% full, between events",
    "machine": "CPU time, ms",
    "latency": "latency without load, ms",
    "requests": "latency, ms",
}
_PER_PROCESS = ("memory", "descriptors")


def draw(monitor: Monitor, title: str, path: Path) -> None:
    figure = Figure(figsize=(16, 16), layout="constrained")
    figure.suptitle(title, parse_math=False)
    heights = [1 if kind in ("health", "machine") else 3 for kind in PANELS]
    rows = figure.subplots(len(PANELS), sharex=True, height_ratios=heights)
    panels = dict(zip(PANELS, rows, strict=True))
    for kind, axes in panels.items():
        colors, lines = {}, {}
        style = "-" if kind in (*_PER_PROCESS, "disks") else "."
        for name, samples in sorted(monitor.series[kind].items()):
            label = name.split()[0].partition("-")[0] if kind in _PER_PROCESS else name
            color = colors.setdefault(label, f"C{len(colors)}")
            minutes, values = zip(*((at_s / 60, value) for at_s, value in samples), strict=True)
            (lines[label],) = axes.plot(minutes, values, style, color=color, linewidth=0.8, ms=3)
        for start_s, _ in monitor.phases:
            axes.axvline(start_s / 60, color="0.85", linewidth=0.6, zorder=0)
        axes.set_ylabel(PANELS[kind])
        axes.legend(lines.values(), lines, loc="upper left", bbox_to_anchor=(1, 1), frameon=False)
    starts, names = zip(*((at_s / 60, name) for at_s, name in monitor.phases), strict=True)
    panels["health"].secondary_xaxis("top").set_ticks(starts, names, rotation=90, fontsize=7)
    panels["health"].set_yticks((0, 1, 3), ("OK", "WARNING", "CRITICAL"))
    panels["requests"].set(yscale="log", xlabel="minutes")
    figure.savefig(path)
