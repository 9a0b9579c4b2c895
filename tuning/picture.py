"""Draws the result of peers/curve.py. The pictures of `loadgen report` have one store each."""

from collections.abc import Iterator, Mapping, Sequence
from math import ceil, floor, log10

Curves = Mapping[str, Sequence[Mapping[str, float]]]

WIDTH, HEIGHT = 760, 340
LEFT, RIGHT, TOP, BOTTOM = 72, 730, 44, 290
# Those of `loadgen`, which differ for the colour-blind, too.
COLOURS = "#0072B2", "#D55E00"
DASHES = {"p50": "none", "p99": "5 4"}
RATE_STEP = 8_000


def text(x: float, y: float, words: str, anchor: str = "middle") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{words}</text>'


def line(points: Sequence[tuple[float, float]], style: str = 'stroke="#ddd"') -> str:
    places = " ".join(f"{x:.0f},{y:.0f}" for x, y in points)
    return f'<polyline points="{places}" fill="none" {style}/>'


def shapes(curves: Curves) -> Iterator[str]:
    points = [point for curve in curves.values() for point in curve]
    rate_max = RATE_STEP * ceil(max(it["rate"] for it in points) / RATE_STEP)
    low, high = floor(log10(min(it["p50_us"] for it in points))), floor(log10(max(it["p99_us"] for it in points))) + 1

    def x(rate: float) -> float:
        return LEFT + (RIGHT - LEFT) * rate / rate_max

    def y(us: float) -> float:
        return BOTTOM - (BOTTOM - TOP) * (log10(us) - low) / (high - low)

    for us in (10.0**it for it in range(low, high + 1)):
        yield line([(LEFT, y(us)), (RIGHT, y(us))])
        yield text(LEFT - 8, y(us) + 4, f"{us / 1e3:,g} ms", "end")
    for rate in range(0, rate_max + 1, RATE_STEP * ceil(rate_max / RATE_STEP / 8)):
        yield line([(x(rate), TOP), (x(rate), BOTTOM)])
        yield text(x(rate), BOTTOM + 20, f"{rate:,}")
    yield text(x(rate_max / 2), BOTTOM + 40, "durable puts a second; a curve ends at the last rate that was sustained")
    legend = iter(range(LEFT, RIGHT, (RIGHT - LEFT) // 4))
    for (name, curve), colour in zip(curves.items(), COLOURS, strict=True):
        for (rank, dashes), left in zip(DASHES.items(), legend):
            style = f'stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}"'
            places = [(x(it["rate"]), y(it[f"{rank}_us"])) for it in curve]
            yield line(places, style)
            yield from (f'<circle cx="{cx:.0f}" cy="{cy:.0f}" r="3" fill="{colour}"/>' for cx, cy in places)
            yield line([(left, 20), (left + 24, 20)], style)
            yield text(left + 30, 24, f"{name}, {rank}", "start")


def svg(curves: Curves) -> str:
    head = (f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" '
            f'viewBox="0 0 {WIDTH} {HEIGHT}" font-family="sans-serif" font-size="13">')
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *shapes(curves), "</svg>\n"])
