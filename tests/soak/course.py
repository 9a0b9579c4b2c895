"""The course of a soak: fill the cluster, let clients work through the rounds of events, and check all once more."""

import contextlib
import threading
import time
from collections.abc import Callable
from functools import partial

from backlog import Backlog
from chores import schedule
from drawing import plot
from holders import TTL, LeaseHolder, hold_lock
from pager import Pager
from plant import MIB, Event, Plant
from readings import Readings, demand_level, rotate_logs
from stock import SWEEP_SECONDS, Mix, Stock, create_stocks
from tenant import Tenant
from watcher import Watcher

# A shorter run has no time for four rounds, and so no quarters to compare.
LEVEL_MINUTES_MIN = 20
ROWS_MAX = 4000


class Course:
    def __init__(self, plant: Plant, minutes: float) -> None:
        self.plant, self.journal, self.minutes = plant, plant.journal, minutes
        self.rounds = 4 * max(1, round(minutes / 45)) if minutes >= LEVEL_MINUTES_MIN else 1
        self.mix = Mix(60 * minutes / self.rounds)
        self._ends = threading.Event()
        self._threads: list[threading.Thread] = []

    def run(self, state_mib: int, seed: int, prometheus: str) -> None:
        plant = self.plant
        plant.form()
        stocks = create_stocks(plant, state_mib * MIB, self.mix, seed)
        readings = Readings(plant, stocks)
        with contextlib.ExitStack() as at_end:
            pager = Pager(plant, prometheus, max(1800, 2 * self.mix.period))
            at_end.callback(pager.process.end)
            readings.take()
            at_end.callback(self._report, readings)
            at_end.callback(self._ends.set)
            self._repeat(readings.take, max(5, 60 * self.minutes / ROWS_MAX))
            self._repeat(partial(self._report, readings), max(60, self.minutes / 5))
            self._repeat(pager.check, 5)
            self._repeat(plant.demand_running, 1)
            self._await(self.journal.thread(lambda: fill(stocks)))
            pager.demand_scrapes()
            self._go_through_rounds(stocks, seed)
        if self.minutes < LEVEL_MINUTES_MIN:
            plant.tell(f"whether memory and disk are level is not judged in less than {LEVEL_MINUTES_MIN} minutes")
        else:
            began = (self.mix.began - self.journal.began) / 60
            plant.tell(f"level: {demand_level(readings.rows, began, began + self.minutes)}")

    def _go_through_rounds(self, stocks: list[Stock], seed: int) -> None:
        plant = self.plant
        backlog, watcher, tenant = Backlog(plant), Watcher(plant.door), Tenant(plant.door, seed)
        plant.tell(f"filled; each round takes {self.mix.period / 60:.1f} min")
        self.mix.began = time.monotonic()
        for stock in stocks:
            self._repeat(stock.visit, SWEEP_SECONDS / len(stock.shelves))
        for name in "a", "b":
            self._repeat(LeaseHolder(plant, name).renew, TTL / 5)
            self._repeat(partial(hold_lock, plant), 1)
        self._repeat(backlog.step, 2)
        turn = threading.Lock()

        def rent() -> None:
            with turn:
                tenant.step()

        def check_door() -> None:
            with turn:
                tenant.check(was_recovered=False)
                watcher.check(was_recovered=False)

        self._repeat(rent, 0.3)
        for due, kind, chore in schedule(plant, stocks, self.rounds):
            self._rest_until(due)
            plant.events.append(event := Event(kind, time.monotonic()))
            self._await(self.journal.thread(chore))
            event.ended = time.monotonic()
            plant.tell(f"{kind} took {event.ended - event.began:.0f} s")
            check_door()
        self._rest_until(self.rounds)
        check_door()
        self._ends.set()
        self._await(*self._threads)
        plant.tell("reading everything back")
        backlog.take_down_to(0)
        self._await(*(self.journal.thread(it.check_all) for it in stocks))
        plant.must("health", "--wait")
        for node in plant.members:
            plant.demand_room_so_far(node)
        self.journal.demand_no_fault()

    def _repeat(self, step: Callable[[], object], seconds: float) -> None:
        """Steps that an outage has delayed are not made up for."""

        def repeat() -> None:
            began = time.monotonic()
            while not self._ends.wait(began + seconds - time.monotonic()):
                began = time.monotonic()
                step()

        self._threads.append(self.journal.thread(repeat))

    def _await(self, *threads: threading.Thread) -> None:
        for thread in threads:
            while thread.is_alive():
                self.journal.demand_no_fault()
                thread.join(0.5)
        self.journal.demand_no_fault()

    def _rest_until(self, rounds: float) -> None:
        while time.monotonic() < self.mix.began + rounds * self.mix.period:
            self.journal.demand_no_fault()
            time.sleep(0.5)

    def _report(self, readings: Readings) -> None:
        self.plant.tell(readings.summary())
        (self.plant.folder / "soak.svg").write_text(plot(readings.rows[:], self.plant.events[:], self.journal.began))
        rotate_logs(self.plant.folder)


def fill(stocks: list[Stock]) -> None:
    for stock in stocks:
        for _ in stock.shelves:
            stock.visit()
