"""The rows that the documents show of what `measure` has found, with their tables and targets."""

from collections.abc import Iterator, Mapping, Sequence
from statistics import geometric_mean, median
from textwrap import fill
from typing import Any

import pages
from pages import Head, Row

Curves = Mapping[str, Sequence[Mapping[str, float]]]
BulkTimes = Mapping[str, Any]
Scenes = Mapping[str, Mapping[str, float]]


def summary(part, it):
    """What the record keeps of a part's result: long series stay out of it."""
    match part:
        case "endurance":
            return {"resident_mib": it["memory"]["resident_mib"], "disk_mib": it["memory"]["disk_mib"],
                    "core_percent": max(it["idle"]["core_percent"]), "kills": len(it["failover"]["longest_wait_ms"]),
                    "median_ms": it["failover"]["median_ms"], "healthy_s": it["restart"]["healthy_s"]}
        case "followers":
            p99 = it[0]["p99_ms"]
            return only(it[0], "seconds", "rate_per_s", "caught_up_s") | {"times": p99["catching"] / p99["after"]}
        case "overload":
            return only(it, "share", "recovered_s")
        case "crowd":
            return only(it, "clients", "share", "recovered_s")
        case "disk":
            took = {row["step"]: row["seconds"] for row in it if "step" in row}
            return only(it[-1], "offered", "share") | {"restart_s": took["restart"], "back_s": took["back"]}
        case "growth":
            return only(it[0], "leaders_changed") | only(it[1], "gib", "log_mib", "restart_s", "peak_mib")
        case "state":
            return [summary_of_state(row) for row in it]
        case "healing":
            return only(it, "seconds") | {"gib": it["mib"] / 1024, "faults": len(it["faults"])}
    return it


def summary_of_state(row):
    # Of one or two seconds, the p99 is chance.
    seen = [p99 for p99 in row["neighbour_p99_ms"].values() if p99["windows"] > 2]
    return (only(row, "value_bytes", "written_for_each_byte", "restart_s") | only(row["flat_out"], "share", "p99_times")
            | {"gib": row["mib"] / 1024, "puts_per_s": row["puts_per_s"]["much"],
               "resident_gib": row["resident_mib"] / 1024, "times": max(p99["full"] / p99["empty"] for p99 in seen)})


def only(it, *names):
    return {name: it[name] for name in names}


def each(numbers, form, unit=""):
    return [form.format(number) + unit for number in numbers]


def headline(it):
    def row(name, what, figure, target="", is_met=True):
        load, metric = it["loads"][name], "done/s" if figure == "per_s" else "p50"
        sides = [load[side][figure] for side in ("margay", "etcd")]
        cells = each(sides, "{:,.0f}") if figure == "per_s" else each((us / 1e3 for us in sides), "{:.2f}", " ms")
        form = "{:.1f}" if figure == "per_s" else "{:.2f}"
        times = "{} ({} to {})".format(*each(load[metric], form))
        return Row("same_api", what, [*cells, times], target, [True, True, is_met])

    def ratio(name, metric):
        return it["loads"][name][metric][0]

    yield Head("same_api", "load", ["Margay", f"etcd {it['etcd']}", "ratio, with its range"])
    for name, wanted in ("put", 8), ("get", 5):
        yield row(name, f"{name}s a second, {it['keys']:,} keys", "per_s", str(wanted), ratio(name, "done/s") >= wanted)
    yield row("txn", "transactions a second, with the keys and values of Kubernetes", "per_s")
    yield row("lease", "leases a second: grant, put, renewal and revocation", "per_s")
    yield row("alone", "p50 of the puts of one client", "p50_us")
    for name, size in ("watch", "256 bytes"), ("long_watch", "4 KiB"):
        yield row(name, f"p50 from the start of a put to its event, {size}", "p50_us", "0.9", ratio(name, "p50") <= 0.9)


def mean_of_jobs(it: dict[str, list[float]]) -> float:
    return geometric_mean(ours / theirs for ours, theirs in it.values())


def jobs(it: dict[str, list[float]]) -> Iterator[Row]:
    yield Head("jobs", "job", ["Margay, ms", "etcd, ms", "ratio"])
    for job, (ours, theirs) in it.items():
        yield Row("jobs", job, [f"{ours:,.0f}", f"{theirs:,.0f}", f"{ours / theirs:.2f}"])
    others = {job: times for job, times in it.items() if not job.startswith("count")}
    for what, mean, wanted in ((f"geometric mean of the {len(it)} jobs", mean_of_jobs(it), 0.45),
                               ("the same without the count", mean_of_jobs(others), 0.5)):
        yield Row("jobs", what, ["", "", f"{mean:.2f}"], str(wanted), [True, True, mean <= wanted])


def curve(it: Curves) -> Iterator[Row]:
    sides = [{point["rate"]: f"{point['p50_us'] / 1e3:.1f} / {point['p99_us'] / 1e3:.1f}" for point in side}
             for side in it.values()]
    yield Head("curve", "puts a second", [f"{name}: p50 / p99, ms" for name in it])
    for rate in max(sides, key=len):
        yield Row("curve", f"{rate:,}", [side.get(rate, "") for side in sides])


def keys(it):
    short, _, kv = (row["server_cpu_us"] for row in it)
    for row in it:
        yield Row("keys", f"`{row['machine']}`, {row['keys']:,} keys of {row['key_bytes']} bytes",
                  [f"{row['per_s']:,.0f} puts a second", f"{row['server_cpu_us']:.1f} µs"])
    yield Row("keys", "processor time for a put into `kv`, relative to `map`", [f"{kv / short:.2f}"], "1.4",
              [kv / short <= 1.4])


def bandwidth(it):
    yield Row("loads", f"commands of {it['size'] >> 10} KiB, {it['outstanding']} outstanding: payload / p99 / p99.9",
              [f"{it['per_s'] * it['size'] / 1e6:,.0f} MB/s",
               *each((it["p99_us"] / 1e3, it["p999_us"] / 1e3), "{:,.1f}", " ms")])


def connections(it):
    yield Row("loads", "commands a second on 1,000 connections: Margay / the baseline",
              each((median(turn[side] for turn in it["per_s"]) for side in ("margay", "bare")), "{:,.0f}"))
    yield Row("loads", "throughput on 1,000 connections, relative to the baseline on as many", [f"{it['share']:.2f}"],
              "0.9", [it["share"] >= 0.9])


def speed(it):
    def all_of(name, by=1):
        return [row[name] / by for row in it]

    share, times, cpu, written = map(all_of, ("share", "times", "server_cpu_us", "written_bytes"))
    yield Head("speed", "commands outstanding", each(all_of("outstanding"), "{:,.0f}"))
    yield Row("speed", "commands a second on `bench`, which stores nothing", each(all_of("per_s"), "{:,.0f}"))
    yield Row("speed", "p50 latency", each(all_of("p50_us", 1e3), "{:.2f}", " ms"))
    yield Row("speed", "p99 latency", each(all_of("p99_us", 1e3), "{:.2f}", " ms"))
    yield Row("speed", "throughput relative to the baseline", each(share, "{:.2f}"), "0.8 with 64, 0.75 with 8,192",
              [True, share[1] >= 0.8, True, share[3] >= 0.75])
    yield Row("speed", "p50 latency relative to the baseline", each(times, "{:.2f}"), "1.15 with 1",
              [times[0] <= 1.15, True, True, True])
    yield Row("speed", "processor time of all servers per command", each(cpu, "{:,.1f}", " µs"), "3 µs from 1,024 on",
              [True, True, cpu[2] <= 3, cpu[3] <= 3])
    yield Row("speed", "bytes that a node writes per command", each(written, "{:,.0f}"), "400 with 1,024",
              [True, True, written[2] <= 400, True])


def groups(it):
    few = it["8"], it["64"]
    yield Row("loads", "throughput of 1,000 clients on 8 / 64 groups, relative to one group", each(few, "{:.2f}"),
              "0.9", [share >= 0.9 for share in few])
    yield Row("loads", "throughput of 1,000 clients on 1,000 groups, relative to one group", [f"{it['1000']:.2f}"],
              "0.45", [it["1000"] >= 0.45])


def spread(it):
    yield Row("loads", "linearizable reads at the leader / at followers, relative to the throughput of writes",
              each((it["leader"], it["followers"]), "{:.1f}"))


def tls(it):
    yield Row("loads", "throughput with TLS and 1,024 outstanding, relative to plain text", [f"{it['share']:.2f}"],
              "0.75", [it["share"] >= 0.75])


def drivers(it: dict[str, list[float]]) -> list[Row]:
    share, times = median(it["per_s"]), median(it["p50_us"])
    return [Row("loads", "throughput with epoll and 1,024 outstanding, relative to io_uring", [f"{share:.2f}"], "0.7",
                [share >= 0.7]),
            Row("loads", "p50 latency with epoll and 1 outstanding, relative to io_uring", [f"{times:.2f}"], "1.5",
                [times <= 1.5])]


def peers(it):
    def row(name, what, wanted):
        load = it[name]
        cells = [f"{load['margay']:,.0f}", f"{load['peer']:,.0f}", f"{load['times']:.1f}"]
        return Row("peers", what, cells, str(wanted), [True, True, load["times"] >= wanted])

    yield Head("peers", "system and load", ["Margay on `bench`, which stores nothing", "the other system", "ratio"])
    yield row("groups_1", "Dragonboat v4, which only counts: writes a second, 2,048 outstanding in one group", 4)
    yield row("groups_48", "Dragonboat: writes a second, 2,048 outstanding in 48 groups", 10)


def idle(it):
    yield Row("resources", "processor time of a node with 1,000 idle groups of `map`",
              [f"{it['core_percent']:.1f} % of a core"])
    yield Row("resources", "memory of one more empty group of `map`", [f"{it['group_kib']:.0f} KiB"])


def endurance(it):
    def is_flat(quarters):
        return quarters[-1] <= 1.1 * quarters[1]

    memory, disk, core = it["resident_mib"], it["disk_mib"], it["core_percent"]
    yield Row("resources", "processor time of a node with 8 idle groups", [f"{core:.2f} % of a core"], "1 %",
              [core < 1])
    yield Row("resources", "memory of a node in each quarter of two minutes at full load",
              each(memory, "{:.0f}", " MiB"), "300 MiB, flat", [is_flat(memory) and mib < 300 for mib in memory])
    yield Row("resources", "disk space of a node in each quarter of two minutes at full load",
              each(disk, "{:.0f}", " MiB"), "flat", [is_flat(disk)] * len(disk))
    wait, back = it["median_ms"] / 1e3, it["healthy_s"]
    yield Row("failures", f"leader killed at full load: longest wait of a command, median of {it['kills']} runs",
              [f"{wait:.2f} s"], "1 s", [wait <= 1])
    yield Row("failures", "node killed at full load: time from its restart to a healthy cluster", [f"{back:.1f} s"],
              "3 s", [back <= 3])


def followers(it):
    yield Row("failures", f"follower stopped for {it['seconds']} s at {it['rate_per_s']:,} commands a second: "
              "time to catch up", [f"{it['caught_up_s']:.1f} s"])
    yield Row("failures", "p99 latency while a follower catches up, relative to afterwards", [f"{it['times']:.1f}"],
              "2", [it["times"] <= 2])


def overload(it, clients="64 clients with 16 commands each"):
    share, normal = it["share"], it["recovered_s"]
    yield Row("failures", f"tenfold overload from {clients}: throughput, relative to the highest",
              [f"{share * 100:.0f} %"], "80 %", [share >= 0.8])
    yield Row("failures", f"time to normal latency after overload from {clients}", [f"{normal:.1f} s"], "2 s",
              [normal <= 2])


def crowd(it):
    return overload(it, f"{it['clients']:,} clients with one command each")


def disk(it):
    yield Row("failures", f"all disks full and a follower away: commands done, of {it['offered']}",
              [f"{it['share'] * 100:.0f} %"])
    yield Row("failures", "all disks full: time until a restarted node answers `status`", [f"{it['restart_s']:.1f} s"])
    yield Row("failures", "all disks full: time for a returning follower to catch up", [f"{it['back_s']:.1f} s"])


def growth(it):
    changed = it["leaders_changed"]
    yield Row("failures", "changes of leader in 1,000 groups while one node is down", [str(changed)], "0",
              [changed == 0])
    yield Row("resources", f"disk space of a node after {it['gib']} GiB of 100-byte commands, with another node away",
              [f"{it['log_mib']:,} MiB"])
    yield Row("failures", f"restart after {it['gib']} GiB of 100-byte commands: time / memory",
              [f"{it['restart_s']:.1f} s", f"{it['peak_mib']:,} MiB"])


def state(it):
    def all_of(name):
        return [row[name] for row in it]

    shares, tails = all_of("share"), all_of("p99_times")
    yield Head("state", "bytes per value", each(all_of("value_bytes"), "{:,}"))
    yield Row("state", f"puts a second that fill a `map` to {it[0]['gib']:.1f} GiB", each(all_of("puts_per_s"), "{:,}"))
    yield Row("state", "bytes that a node writes per byte put", each(all_of("written_for_each_byte"), "{:.1f}"))
    yield Row("state", "memory of a node", each(all_of("resident_gib"), "{:.1f}", " GiB"))
    yield Row("state", "time from the restart of a killed node to a healthy cluster",
              each(all_of("restart_s"), "{:.1f}", " s"))
    yield Row("state", "p99 of a neighbouring keyspace at light load, relative to empty nodes",
              each(all_of("times"), "{:.2f}"))
    yield Row("state", "p99 of a neighbouring keyspace at full load, relative to empty nodes", each(tails, "{:.2f}"),
              "1.33", [times <= 4 / 3 for times in tails])
    yield Row("state", "highest throughput of a neighbouring keyspace, relative to empty nodes", each(shares, "{:.2f}"),
              "0.9", [share >= 0.9 for share in shares])


def events(it):
    yield Row("loads", "throughput of puts into a `map` with an event each, relative to plain puts",
              [f"{it['share']:.2f}"], "0.7", [it["share"] >= 0.7])
    p99 = it["calm_ms"], it["timers_ms"], it["sessions_ms"]
    yield Row("loads", f"p99 of a neighbouring keyspace at half load: calm / while {it['count']:,} timers fire / "
              "while as many sessions expire", each(p99, "{:.0f}", " ms"))


def healing(it):
    yield Row("failures", f"time to refill a wiped node ({it['gib']:.1f} GiB of `map`, {it['faults']} injected faults)",
              [f"{it['seconds']:.0f} s"])


def bulk(it: BulkTimes) -> Iterator[Row]:
    """Each job reads the data once. The disk's time adds the copies that the job must write."""
    def cell(seconds: float) -> str:
        return f"{seconds:.1f} s, {it['mib'] / seconds:,.0f} MiB/s"

    yield Head("bulk", f"job, with {it['mib']:,} MiB",
               ["Margay", f"etcd v{it['etcd_version']}", "the disk alone", "Margay's time relative to etcd's"])
    for job, copies in ("restart", 0), ("refill", 1), ("backup", 1), ("restore", 3):
        ours, theirs, disk = it["margay"][job], it["etcd"][job], it["disk"]["read"] + copies * it["disk"]["write"]
        yield Row("bulk", job, [cell(ours), cell(theirs), cell(disk), f"{ours / theirs:.2f}"])


def kept(it: Scenes) -> Iterator[Row]:
    def both(name: str) -> list[float]:
        return [it[scene][name] for scene in ("kept-map", "map")]

    live_mib, disk = it["map"]["live_mib"], both("disk")
    yield Head("kept", f"{live_mib:,.0f} MiB of values", ["in kept entries", "in a checkpointed `map`"])
    yield Row("kept", "writes a second", each(both("per_s"), "{:,.0f}"))
    yield Row("kept", "bytes written to the log per byte put", each(both("log_written"), "{:.2f}"))
    yield Row("kept", "most disk space, relative to the values", each(disk, "{:.2f}"),
              "2.2 plus 512 MiB, for kept entries", [disk[0] <= 2.2 + 512 / live_mib, True])
    yield Row("kept", "time from a restart to the first answer", each(both("restart_s"), "{:.1f}", " s"))

    space = it["stuck"]["second_tenth_mib"], it["stuck"]["last_tenth_mib"]
    yield Row("scenes", "kept entries, `stuck`: most disk space in the second / last tenth of the run",
              each(space, "{:,.0f}", " MiB"), "flat", [space[1] <= 1.1 * space[0]] * 2)
    flow, restart = it["flow"], it["restart"]
    yield Row("scenes", "kept entries, `flow`: items a second", [f"{flow['per_s']:,.0f}"])
    yield Row("scenes", "kept entries, `flow`: bytes written / copied per byte pushed",
              each((flow["log_written"], flow["copied"]), "{:.2f}"), "1.3 / 0",
              [flow["log_written"] <= 1.3, flow["copied"] == 0])
    yield Row("scenes", "kept entries, `restart`: time to the first answer / memory of an entry",
              [f"{restart['restart_s']:.1f} s", f"{restart['entry_bytes']:.0f} bytes"], "30 s / 40 bytes",
              [restart["restart_s"] <= 30, restart["entry_bytes"] <= 40])


def shares(it):
    yield Head("shares", "load",
               ["servers: own / kernel", "generator: own / kernel", "other", "idle", "busiest server functions"])
    for shape, row in it.items():
        ours, our_kernel, load, load_kernel, other, idle = (round(100 * share) for share in row["shares"].values())
        most = ", ".join(f"{name} {100 * share:.0f}" for name, share in row["functions"].items())
        yield Row("shares", shape, [f"{ours} / {our_kernel}", f"{load} / {load_kernel}", str(other), str(idle), most])


def benches(it):
    yield Head("benches", "bench", ["instructions", "allocations"])
    for name, (instructions, allocations) in it.items():
        yield Row("benches", f"`{name}`", [f"{instructions:,.0f}", f"{allocations:.3f}"])


ROWS = {rows.__name__: rows
        for rows in (headline, jobs, curve, keys, speed, bandwidth, connections, groups, spread, tls, drivers, peers,
                     idle, endurance, followers, overload, crowd, disk, growth, state, events, healing, bulk, kept,
                     shares, benches)}
# The marks on the pages, beside those of the hosts and the targets.
MARKS = ("headline everyday native bulk_ratios same_api jobs curve keys speed loads peers resources failures state "
         "bulk kept scenes shares benches").split()


def machine(host):
    kind = "virtual " if host["virtual"] else ""
    disk = f"{host['disk']['file_system']} (write cache: {host['disk']['write_cache']})"
    return f"{host['cores']} {kind}cores ({host['cpu']}), Linux {host['kernel'].split('-')[0]}, {disk}"


def words_of_headline(it):
    put, get, watch = (it["loads"][name] for name in ("put", "get", "watch"))
    rates = (f"{round(put[side]['per_s'], -2):,.0f}" for side in ("margay", "etcd"))
    delays = (f"{watch[side]['p50_us'] / 1e3:.1f} ms" for side in ("margay", "etcd"))
    return (f"**Through etcd's API, Margay handles {put['done/s'][0]:.1f} times as many puts as etcd {it['etcd']},** "
            f"{' a second against '.join(rates)}, and {get['done/s'][0]:.1f} times as many gets. A watcher has its "
            f"event in {', against '.join(delays)}. The same client drives each in turn, and servers and load "
            "share one host.")


def words_of_jobs(it: dict[str, list[float]]) -> str:
    slower = sum(ours > theirs for ours, theirs in it.values())
    return (f"**Over {len(it)} everyday jobs with etcd's own client, Margay needs {100 * mean_of_jobs(it):.0f} % of "
            f"etcd's time,** as a geometric mean. It is [slower](tuning/figures.md#everyday-jobs) in {slower} of them.")


def words_of_native(it):
    return (f"**With its own protocol, Margay handles {round(it[0]['per_s'], -3):,.0f} durable puts a second** into a "
            f"`map` of {it[0]['keys']:,} keys.")


def words_of_bulk(it: BulkTimes) -> str:
    restart, refill, backup, restore = (it["margay"][job] / it["etcd"][job]
                                        for job in ("restart", "refill", "backup", "restore"))
    return (f"With a store of {it['mib']:,} MiB, [a restart](tuning/figures.md#restart-refill-backup-and-restore) "
            f"takes {restart:.1f} times as long as with etcd, a refill {refill:.1f} times, a backup {backup:.1f} times "
            f"and a restore {restore:.1f} times.")


def readme(record):
    """Its paragraphs, by their marks. The last one says where and at which commits they were measured."""
    parts = {"native": ("keys", words_of_native), "headline": ("headline", words_of_headline),
             "everyday": ("jobs", words_of_jobs), "bulk_ratios": ("bulk", words_of_bulk)}
    results = {mark: (record[part], words) for mark, (part, words) in parts.items() if part in record}
    texts = {mark: words(result["numbers"]) for mark, (result, words) in results.items()}
    commits_by_host: dict[str, list[str]] = {}
    for result, _ in results.values():
        commits_by_host.setdefault(result["host"].split(", ")[0], []).append(f"`{result['commit']}`")
    sources = [f"at {' and '.join(dict.fromkeys(commits))} on {host}" for host, commits in commits_by_host.items()]
    for mark in list(texts)[-1:]:
        texts[mark] += f" Measured {' and '.join(sources)}."
    return {mark: fill(text, 120) for mark, text in texts.items()}


def blocks(record):
    """The text for each pair of marks that the parts of this record fill."""
    rows = [(part, row) for part in ROWS if part in record for row in ROWS[part](record[part]["numbers"])]
    return pages.blocks(rows, record) | readme(record)


def all_blocks(record):
    return dict.fromkeys(MARKS, "Not measured yet.") | blocks(record)
