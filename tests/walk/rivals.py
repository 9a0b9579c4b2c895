"""The scene in which doors and gateways restart under holders of locks, each of whom uses all that it was promised."""

import contextlib
import itertools
import signal
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from gateway_socket import GatewaySocket
from harness import Wrong, attempts
from ledger import LOCKS
from proxies import Proxy, encoded
from stage import Stage
from tenant import SLACK, TTL

# What a true answer to `Confirm` promises.
PROMISE = 5
RENEWALS, PAUSE = 8, 0.2


@dataclass
class Tenure:
    proxy: Proxy
    fence: int
    began: float
    # The end of its last promise, or when it let go.
    until: float = 0


def hold_at_gateway(gateway: Proxy, tenures: list[Tenure]) -> None:
    with contextlib.suppress(OSError):
        session = GatewaySocket(gateway.port, LOCKS)
        [request] = session.call("Acquire", name="edge").values()
        while not session.call("Confirm", **request):
            time.sleep(PAUSE / 4)
        tenures.append(tenure := Tenure(gateway, request["fence"], time.monotonic()))
        for _ in range(RENEWALS):
            sent = time.monotonic()
            if session.call("Confirm", **request):
                tenure.until = sent + PROMISE - SLACK
            time.sleep(PAUSE)
        tenure.until = min(tenure.until, time.monotonic())
        session.close()


def hold_at_door(door: Proxy, tenures: list[Tenure]) -> None:
    status, granted = door.post("/v3/lease/grant", {"TTL": TTL})
    if status != 200:
        return
    key, lease = encoded("lease/lock"), {"ID": granted["ID"]}
    put = {"request_put": {"key": key, "value": encoded("x"), "lease": lease["ID"]}}
    _, answer = door.post("/v3/kv/txn", {"compare": [{"key": key, "version": 0}], "success": [put]})
    if answer.get("succeeded"):
        tenures.append(tenure := Tenure(door, int(answer["header"]["revision"]), time.monotonic()))
        for _ in range(RENEWALS):
            sent = time.monotonic()
            if not door.post("/v3/lease/keepalive", lease)[1].get("result", {}).get("TTL"):
                return
            tenure.until = sent + TTL - SLACK
            time.sleep(PAUSE)
        tenure.until = min(tenure.until, time.monotonic())
        # The rival does not wait in line, and needs a moment in which the lock is free.
        door.post("/v3/lease/revoke", lease)
        time.sleep(2 * PAUSE)


def restart_under_holders(stage: Stage, proxy: Proxy, hold: Callable[[Proxy, list[Tenure]], None]) -> None:
    rival, rests = Proxy(stage.hosts, *proxy.words), threading.Event()
    tenures: list[Tenure] = []

    def compete(at: Proxy) -> None:
        while not rests.wait(PAUSE):
            hold(at, tenures)

    def await_holder(at: Proxy) -> None:
        count = len(tenures)
        for _ in attempts(lambda: f"nobody gets the lock through {at.words[0]}", pause=0.05):
            if len(tenures) > count and tenures[-1].proxy is at:
                break

    rival.restart(stage.binary)
    threads = [stage.journal.thread(partial(compete, it)) for it in (proxy, rival)]
    for how, stopped in (signal.SIGTERM, [proxy]), (signal.SIGKILL, stage.draw.choice([[proxy], [proxy, rival]])):
        await_holder(proxy)
        stage.nap(0.2, 1)
        for it in stopped:
            it.stop(how)
        stage.nap(0, 3)
        for it in stopped:
            it.restart(stage.binary)
    await_holder(rival)
    rests.set()
    for thread in threads:
        thread.join()
    rival.stop(signal.SIGTERM)
    stage.journal.count("locks", len(tenures))
    for one, later in itertools.combinations(sorted(tenures, key=lambda it: it.fence), 2):
        if later.began < one.until:
            raise Wrong(f"through {proxy.words[0]}, the holders of the fences {one.fence} and {later.fence} "
                        f"had the lock at once, for {one.until - later.began:.2f} s")


def holders(stage: Stage) -> None:
    restart_under_holders(stage, stage.clients.gateway, hold_at_gateway)
    restart_under_holders(stage, stage.clients.door, hold_at_door)
