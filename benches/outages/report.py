"""The results as a Markdown table, and as a chart in the style of `benches/ensemble`."""

import math
from collections.abc import Callable
from statistics import median
from typing import TypeVar

from outage import LIMIT

# The pause of each round in seconds, by the fault's title and then by the system's name.
Results = dict[str, dict[str, list[float]]]
# What one round has measured for one cell of a table.
Sample = TypeVar("Sample")

# Both colours are readable on a light and on a dark page.
GREY, BLUE = "#737b85", "#2678e8"
PANEL_WIDTH, BAR_START, BAR_WIDTH, ROW_HEIGHT = 381, 77, 210, 19


def duration(seconds: float, decimals: int = 1) -> str:
    return "no end" if math.isinf(seconds) else f"{seconds:.{decimals}f} s"


def cell(rounds: list[float], decimals: int = 1) -> str:
    low, high = duration(min(rounds), decimals), duration(max(rounds), decimals)
    return low if low == high else f"{duration(median(rounds), decimals)} ({low} to {high})"


def table(heading: str, results: dict[str, dict[str, list[Sample]]], cell: Callable[[list[Sample]], str]) -> str:
    names = list(next(iter(results.values())))
    rows = [f"| {title} | {' | '.join(map(cell, systems.values()))} |" for title, systems in results.items()]
    return "\n".join([f"| {heading} | {' | '.join(names)} |", "|---|" + "--:|" * len(names), *rows])


def bar(row: int, name: str, seconds: float, longest: float) -> str:
    """Draws one system's row. A pause without an end is an arrow that is longer than all bars."""
    top = 23 + ROW_HEIGHT * row
    if math.isinf(seconds):
        width = BAR_WIDTH
        shape = f"<path d='M{BAR_START} {top}h{width - 8}l8 6.5l-8 6.5H{BAR_START}z' opacity='0.5'/>"
    else:
        width = max(2, round(0.8 * BAR_WIDTH * seconds / longest))
        shape = f"<rect x='{BAR_START}' y='{top}' width='{width}' height='13' rx='1.5'/>"
    style = f" fill='{BLUE}' font-weight='bold'" if name == "quorate" else ""
    figure = f"<text x='{BAR_START + width + 6}' y='{top + 11}'>{duration(seconds)}</text>"
    return f"<g{style}><text x='0' y='{top + 11}'>{name}</text>{shape}{figure}</g>"


def chart(results: Results, caption: str) -> str:
    """Draws the medians in one panel for each fault. All panels have the same scale."""
    names = list(next(iter(results.values())))
    medians = [median(rounds) for systems in results.values() for rounds in systems.values()]
    longest = max(filter(math.isfinite, medians), default=LIMIT)
    panel_height = 35 + ROW_HEIGHT * len(names)
    bottom = panel_height * math.ceil(len(results) / 2)
    width, height = 2 * PANEL_WIDTH, bottom + 38
    size = f"width='{width}' height='{height}' viewBox='0 0 {width} {height}'"
    style = f"font-family='Helvetica, Arial, sans-serif' font-size='13' fill='{GREY}'"
    lines = [
        f"<svg xmlns='http://www.w3.org/2000/svg' {size} role='img' {style}>",
        f"<title>The longest pause of writes after a fault, for {', '.join(names)}</title>",
    ]
    for panel, (title, systems) in enumerate(results.items()):
        lines.append(f"<g transform='translate({panel % 2 * PANEL_WIDTH} {panel // 2 * panel_height})'>")
        lines.append(f"<text x='0' y='14' font-size='14' font-weight='bold'>{title}</text>")
        lines.extend(bar(row, name, median(rounds), longest) for row, (name, rounds) in enumerate(systems.items()))
        lines.append("</g>")
    legend = f"The longest pause of writes at a healthy server; shorter is better. No end: no write for {LIMIT} s."
    lines.extend(f"<text x='0' y='{bottom + y}' font-size='12'>{text}</text>" for y, text in [(14, legend), (31, caption)])
    return "\n".join([*lines, "</svg>\n"])
