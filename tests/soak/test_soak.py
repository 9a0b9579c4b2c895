"""The verdicts of the soak that a short run cannot reach."""

import math
import time
import unittest
from functools import partial
from unittest import mock

from soak import Plant, Wrong  # This also puts the modules of the walks on the path.
from pager import Pager
from plant import Event
from readings import demand_level


class Verdicts(unittest.TestCase):
    def test_what_swings_with_the_rounds_is_level(self):
        demand_level([{"minute": it, "resident_mib.n1": it % 10 * 100 or math.nan} for it in range(40)], 0, 40)

    def test_what_grows_is_not_level(self):
        for name in "resident_mib.door", "disk_mib.n1":
            with self.assertRaisesRegex(Wrong, f"{name} is not level"):
                demand_level([{"minute": it, name: 500 + 50 * it} for it in range(40)], 0, 40)

    def test_an_alert_needs_a_recent_event_that_can_cause_it(self):
        def fire(name, kind, seconds_ago):
            pager = mock.Mock(_firing=set())
            pager._ask.return_value = {"alerts": [{"labels": {"alertname": name}, "state": "firing"}]}
            pager.plant.events = [Event(kind, 0, time.monotonic() - seconds_ago)]
            pager.plant.has_had = partial(Plant.has_had, pager.plant)
            Pager.check(pager)

        fire("MargayNodeDown", "rolling restart", 0)
        self.assertRaises(Wrong, fire, "MargayNodeDown", "rolling restart", 60)
        self.assertRaises(Wrong, fire, "MargayNodeDown", "backup", 0)
        self.assertRaises(Wrong, fire, "MargayMemoryFilling", "full restart", 0)
