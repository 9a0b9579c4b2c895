"""The readings as an SVG, with a band for each event."""

import math

from plant import Event
from readings import Row

PANELS = {"resident_mib": "resident memory, MiB", "used_mib": "memory in use, MiB", "state_mib": "state, MiB",
          "disk_mib": "disk, MiB", "write_ms": "latency of writes, ms"}
COLOURS = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00"]
LEFT, WIDTH, HEIGHT, GAP = 70, 1000, 140, 60


def label(x: float, y: float, text: str, colour: str = "black", anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" fill="{colour}" text-anchor="{anchor}">{text}</text>'


def plot(rows: list[Row], events: list[Event], began: float) -> str:
    minutes = rows[-1]["minute"]
    kinds = dict(zip(dict.fromkeys(it.kind for it in events), COLOURS))
    parts = [label(LEFT + 140 * at, 20, f"&#9632; {kind}", kinds[kind]) for at, kind in enumerate(kinds)]

    def x_of(minute: float) -> float:
        return round(LEFT + WIDTH * min(minute / minutes, 1), 1)

    for number, (quantity, title) in enumerate(PANELS.items(), 1):
        floor, is_log = number * (HEIGHT + GAP), quantity == "write_ms"
        names = [it for it in rows[0] if it.startswith(quantity)]
        most = max((row[it] for row in rows for it in names if row[it] > 1), default=10)
        ticks = math.ceil(math.log10(most)) if is_log else 4
        top = 10 ** ticks if is_log else math.ceil(most / 100) * 100
        parts.append(label(LEFT, floor - HEIGHT - 8, title))
        for event in events:
            left, right = x_of((event.began - began) / 60), x_of((event.ended - began) / 60)
            parts.append(f'<rect x="{left}" y="{floor - HEIGHT}" width="{right - left + 0.2:.1f}" height="{HEIGHT}" '
                         f'fill="{kinds[event.kind]}" opacity="0.2"/>')
        for tick in range(ticks + 1):
            y = floor - HEIGHT * tick / ticks
            parts.append(f'<path d="M{LEFT} {y:.0f}h{WIDTH}" stroke="#ddd"/>')
            parts.append(label(LEFT - 6, y + 4, str(10 ** tick if is_log else top * tick // ticks), anchor="end"))
        for minute in range(0, int(minutes) + 1, math.ceil(minutes / 10)):
            parts.append(label(x_of(minute), floor + 16, f"{minute} min", anchor="middle"))
        for at, (name, colour) in enumerate(zip(names, COLOURS)):
            path, pen = "", "M"
            for row in rows:
                if math.isnan(row[name]):
                    pen = "M"
                    continue
                share = math.log(max(row[name], 1), top) if is_log else row[name] / top
                path, pen = f"{path}{pen}{x_of(row['minute'])} {floor - HEIGHT * share:.1f}", "L"
            parts.append(f'<path d="{path}" fill="none" stroke="{colour}"/>')
            parts.append(label(LEFT + WIDTH + 8, floor - HEIGHT + 12 + 16 * at, name.split(".")[1], colour))
    size = f'width="{WIDTH + 2 * LEFT}" height="{len(PANELS) * (HEIGHT + GAP) + 30}"'
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12">',
                      f'<rect {size} fill="white"/>', *parts, "</svg>\n"])
