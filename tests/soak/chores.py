"""The ordinary events of a soak, done as the manual says."""

import shutil
import socket
import ssl
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness import HOST, attempts
from plant import Plant
from stock import AISLES, Stock


def back_up(plant: Plant) -> None:
    folder = plant.folder / "backup"
    plant.must("backup", "create", "--to", folder)
    plant.must("backup", "verify", folder)
    shutil.rmtree(folder)


def restart_in_turn(plant: Plant) -> None:
    for node in plant.members:
        plant.demand("node", "stop-check", node.address)
        plant.turn_off(node)
        plant.turn_on(node)
        plant.must("health", "--wait")


def restart_all(plant: Plant) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(plant.turn_off, plant.members))
    for node in plant.members:
        plant.turn_on(node)
    plant.must("health", "--wait")


def delete_in_mass(stocks: list[Stock], aisle: int) -> None:
    with ThreadPoolExecutor(len(stocks)) as pool:
        list(pool.map(lambda it: it.empty(aisle), stocks))


def renew_certificates(plant: Plant) -> None:
    plant.must("certs", "node", plant.certs, "node", "--hosts", HOST, "--renew")
    plant.must("certs", "client", plant.certs, "root", "--renew")
    renewed = ssl.PEM_cert_to_DER_cert((plant.certs / "node.crt").read_text())
    for node, port in plant.http_ports.items():
        for _ in attempts(lambda: f"{node.name} still shows its old certificate", pause=1):
            with plant.tls.wrap_socket(socket.create_connection((HOST, port), 60), server_hostname=HOST) as connection:
                if connection.getpeercert(binary_form=True) == renewed:
                    break


def schedule(plant: Plant, stocks: list[Stock], rounds: int) -> Iterator[tuple[float, str, Callable[[], None]]]:
    """Each event with its time, in rounds. All quarters of a run are alike, so that they can be compared."""
    for number in range(rounds):
        yield number + 0.05, "renewal", partial(renew_certificates, plant)
        # A restart hides what has leaked, so a longer run has no more of them.
        if number % max(1, rounds // 4) == 0:
            yield number + 0.1, "rolling restart", partial(restart_in_turn, plant)
            yield number + 0.28, "full restart", partial(restart_all, plant)
        yield number + 0.5, "backup", partial(back_up, plant)
        yield number + 0.7, "mass deletion", partial(delete_in_mass, stocks, number % AISLES)
