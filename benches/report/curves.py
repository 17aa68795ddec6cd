"""Draws latency against load as SVG, with logarithmic axes."""

import math
from dataclasses import dataclass

from measure import RATES
from tables import CLUSTERS, KAFKA, Results

SYSTEMS = {"synod": ("Synod", "#2563eb"), KAFKA: ("Kafka", "#c2410c")}

# The figures, with their names and dash patterns.
PERCENTILES = {"end_to_end_p99_ms": ("p99", "none"), "end_to_end_p50_ms": ("p50", "5 4")}

WIDTH, HEIGHT = 860, 380
PANEL_WIDTH, PANEL_HEIGHT, PANEL_TOP = 330, 250, 50
PANEL_LEFTS = {1: 80, 3: 500}


@dataclass(frozen=True)
class Panel:
    left: int
    # The powers of ten at the bottom and at the top, in ms.
    lowest: int
    highest: int

    def x(self, rate: float) -> float:
        return self.left + PANEL_WIDTH * math.log(rate / RATES[0], RATES[-1] / RATES[0])

    def y(self, ms: float) -> float:
        share = (math.log10(ms) - self.lowest) / (self.highest - self.lowest)
        return PANEL_TOP + PANEL_HEIGHT * (1 - share)


def text(x: float, y: float, words: str, anchor: str = "middle") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{words}</text>'


def line(
    points: list[tuple[float, float]], colour: str, dashes: str = "none", width: int = 2
) -> str:
    joined = " ".join(f"{x:.0f},{y:.0f}" for x, y in points)
    style = f'stroke="{colour}" stroke-width="{width}" stroke-dasharray="{dashes}"'
    return f'<polyline points="{joined}" fill="none" {style}/>'


def axes(panel: Panel, title: str) -> list[str]:
    middle = panel.left + PANEL_WIDTH / 2
    bottom = PANEL_TOP + PANEL_HEIGHT
    parts = [text(middle, PANEL_TOP - 22, f"End-to-end latency, {title}")]
    for power in range(panel.lowest, panel.highest + 1):
        y = panel.y(10.0**power)
        parts.append(line([(panel.left, y), (panel.left + PANEL_WIDTH, y)], "#d1d5db", width=1))
        parts.append(text(panel.left - 8, y + 4, f"{10.0**power:,g} ms", "end"))
    parts += [text(panel.x(rate), bottom + 20, f"{rate:,}") for rate in RATES]
    return [*parts, text(middle, bottom + 38, "records per second")]


def latency_against_load(results: Results) -> str:
    curves = {
        (brokers, system, figure): [
            results.java_figure(brokers, f"rate-{rate}", system, figure) for rate in RATES
        ]
        for brokers in CLUSTERS
        for system in SYSTEMS
        for figure in PERCENTILES
    }
    powers = [math.log10(ms) for curve in curves.values() for ms in curve]
    lowest, highest = math.floor(min(powers)), math.floor(max(powers)) + 1
    panels = {brokers: Panel(left, lowest, highest) for brokers, left in PANEL_LEFTS.items()}
    size = f'width="{WIDTH}" height="{HEIGHT}"'
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">',
        f'<rect {size} fill="white"/>',
    ]
    for brokers, panel in panels.items():
        parts += axes(panel, CLUSTERS[brokers])
    for (brokers, system, figure), curve in curves.items():
        panel = panels[brokers]
        points = [(panel.x(rate), panel.y(ms)) for rate, ms in zip(RATES, curve, strict=True)]
        parts.append(line(points, SYSTEMS[system][1], PERCENTILES[figure][1]))
    left = 200
    for name, colour in SYSTEMS.values():
        for percentile, dashes in PERCENTILES.values():
            parts.append(line([(left, HEIGHT - 18), (left + 30, HEIGHT - 18)], colour, dashes))
            parts.append(text(left + 36, HEIGHT - 14, f"{name} {percentile}", "start"))
            left += 130
    return "\n".join([*parts, "</svg>\n"])
