"""Memory, disk and latency over time, and whether the first two are level."""

import contextlib
import math
import os
import shutil
import statistics
import time
from pathlib import Path

from harness import Wrong, memory_mib
from plant import MIB, Plant
from stock import Stock

# By how much the median of the last quarter may exceed that of the third: a factor, and then some MiB.
LEVEL = {"resident_mib": (1.1, 16), "disk_mib": (1.2, 64)}
LOG_BYTES_MAX = 32 * MIB

# All columns but `minute` are named `quantity.of`. What could not be measured is NaN.
Row = dict[str, float]


class Readings:
    def __init__(self, plant: Plant, stocks: list[Stock]) -> None:
        self.plant, self.stocks = plant, stocks
        self.rows: list[Row] = []

    def take(self) -> None:
        plant = self.plant
        row = {"minute": (time.monotonic() - plant.journal.began) / 60}
        for node in plant.members:
            metrics = plant.check_room(node)
            states = (value for name, value in metrics.items() if name.startswith("keyspace_state_bytes"))
            row[f"resident_mib.{node.name}"] = metrics.get("process_resident_bytes", math.nan) / MIB
            row[f"used_mib.{node.name}"] = metrics.get("memory_used_bytes", math.nan) / MIB
            row[f"state_mib.{node.name}"] = sum(states) / MIB or math.nan
            row[f"disk_mib.{node.name}"] = disk_mib(node.data)
        for name, proxy in ("gateway", plant.gateway), ("door", plant.door):
            row[f"resident_mib.{name}"] = memory_mib(proxy.process_id(), "VmRSS")
        seconds = sorted(it.latencies.popleft() for it in self.stocks for _ in range(len(it.latencies))) or [math.nan]
        for name, rank in ("median", 0.5), ("p90", 0.9), ("max", 1):
            row[f"write_ms.{name}"] = 1000 * seconds[round(rank * (len(seconds) - 1))]
        with (plant.folder / "soak.csv").open("a") as file:
            if not self.rows:
                print(*row, sep=",", file=file)
            print(*("" if math.isnan(it) else f"{it:.2f}" for it in row.values()), sep=",", file=file)
        self.rows.append(row)

    def summary(self) -> str:
        parts = []
        for quantity in "state_mib", "resident_mib", "disk_mib", "write_ms":
            values = (f"{value:.0f}" for name, value in self.rows[-1].items() if name.startswith(quantity))
            parts.append(f"{quantity} {'/'.join(values)}")
        return f"{', '.join(parts)}, {self.plant.journal.counts['bytes'] // MIB} MiB written"


def demand_level(rows: list[Row], began: float, ended: float) -> str:
    """Takes the minutes between which the rounds ran. Returns the figures."""
    quarters = [[it for it in rows if (it["minute"] - began) * 4 // (ended - began) == number] for number in (2, 3)]
    figures = []
    for quantity, (factor, slack) in LEVEL.items():
        for name in (it for it in rows[0] if it.startswith(quantity)):
            third, last = (statistics.median(it[name] for it in part if not math.isnan(it[name])) for part in quarters)
            if last > third * factor + slack:
                raise Wrong(f"{name} is not level: {third:.0f} in the third quarter, and {last:.0f} in the last")
            figures.append(f"{name} {third:.0f} to {last:.0f}")
    return ", ".join(figures)


def disk_mib(folder: Path) -> float:
    blocks = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                blocks += Path(parent, name).stat().st_blocks
    return blocks * 512 / MIB


def rotate_logs(folder: Path) -> None:
    for log in folder.glob("*.log"):
        if log.stat().st_size > LOG_BYTES_MAX:
            shutil.copy(log, f"{log}.1")
            os.truncate(log, 0)
