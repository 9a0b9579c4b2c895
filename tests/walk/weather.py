"""Faults that go on in the background of a scene, and lose no data."""

import random
import signal
import threading
import time

from hosts import Hosts, Node


class Weather:
    """Lasts from its making until `calm`."""

    def __init__(self, hosts: Hosts, kinds: list[str], seed: int) -> None:
        self.hosts, self._is_calm = hosts, threading.Event()
        hosts.journal.say(f"weather: {', '.join(kinds) or 'calm'}")
        hosts.network.is_flipping = "flips" in kinds
        self._threads: list[threading.Thread] = []
        if "pauses" in kinds:
            self._threads.append(hosts.journal.thread(lambda: self._pause(random.Random(seed))))
        if "starvation" in kinds:
            self._threads.append(hosts.journal.thread(lambda: self._starve(random.Random(seed + 1))))

    def calm(self) -> None:
        self.hosts.network.is_flipping = False
        self._is_calm.set()
        for thread in self._threads:
            thread.join()
        self.hosts.journal.say("weather: over")

    def _pause(self, draw: random.Random) -> None:
        """Around the election timeout, so that some pauses cost a leader its place and some just do not."""
        while not self._is_calm.wait(draw.uniform(0.05, 0.5)):
            node, seconds = draw.choice(list(self.hosts.members)), draw.uniform(0.05, 0.5)
            self.hosts.journal.say(f"pause {node.name} for {seconds * 1000:.0f} ms")
            self.hosts.journal.count("pauses")
            hold([node], seconds)

    def _starve(self, draw: random.Random) -> None:
        """Gives nodes a tenth of the time, in slices, as a quota does. Busy loops would starve the host, too."""
        members = list(self.hosts.members)
        starved = draw.sample(members, draw.randint(1, 2))
        self.hosts.journal.say(f"starve {', '.join(it.name for it in starved)}")
        while not self._is_calm.wait(draw.uniform(0.002, 0.015)):
            hold(starved, draw.uniform(0.04, 0.12))


def hold(nodes: list[Node], seconds: float) -> None:
    for node in nodes:
        node.send(signal.SIGSTOP)
    time.sleep(seconds)
    for node in nodes:
        if not node.is_paused:
            node.send(signal.SIGCONT)
