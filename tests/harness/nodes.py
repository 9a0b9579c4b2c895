"""The commands that make a cluster."""

import time
from collections.abc import Callable, Iterable
from pathlib import Path

from .process import Answer, Process, Words

# Types the words of a verb. A script has its own if it keeps a journal, or repeats what is refused.
Verb = Callable[..., Answer]


def verbs_of(margay: Path, endpoints: str = "", timeout: int = 0, seconds: float = 180) -> Verb:
    """`timeout` is the option of that name. A verb that takes more than `seconds` hangs."""
    options = (["-e", endpoints] if endpoints else []) + (["--timeout", f"{timeout}s"] if timeout else [])
    return lambda *words: Process([margay, *options, *words]).answer(seconds)


def format_node(verb: Verb, data: Path) -> None:
    verb("format", "--data", data).must()


def node_words(data: Path, address: str, settings: Iterable[str] = (), profile: str = "", shards: int = 1) -> Words:
    words = ["run", "--data", data, "--cores", f"anywhere:{shards}", *(["--profile", profile] if profile else [])]
    return words + [word for setting in (f"listen={address}", *settings) for word in ("--set", setting)]


def founding_settings(host: str, hosts: list[str]) -> list[str]:
    """For a node that founds its cluster within an hour, and brings a door."""
    until = time.strftime("%FT%TZ", time.gmtime(time.time() + 3600))
    return ["cluster.name=prod", f"cluster.nodes={','.join(hosts)}", f"cluster.found_until={until}",
            f"etcd.listen={host}:2379"]


def bootstrap(verb: Verb, name: str, nodes: str) -> str:
    """Returns its report, so that `eventually` can repeat it."""
    return verb("bootstrap", "--name", name, "--nodes", nodes).must()
