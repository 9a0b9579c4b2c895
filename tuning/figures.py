"""The rows that the documents show of what `measure` has found, with their tables and targets."""

from math import isfinite
from statistics import median
from textwrap import fill

import pages
from pages import Head, Row


def summary(part, it):
    """What the record keeps of a part's result: long series stay out of it."""
    match part:
        case "knee":
            return summary_of_sweep(it)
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
            was_overloaded = it["p99_ms_by_second"][it["wiped_at"] - 1] > 10 * it["p99_ms"]["after"]
            return only(it, "seconds", "times", "worst_ms") | {"gib": it["mib"] / 1024, "faults": len(it["faults"]),
                                                               "was_overloaded": was_overloaded}
    return it


def summary_of_sweep(it):
    held, steps = it.get("knee_per_s"), it["steps"]
    return {"per_s": held, "first_per_s": steps[0]["rate_per_s"], "is_invalid": "INVALID" in it["text"],
            "is_steady": "not steady" not in it["text"]}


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
    ours, theirs, ratios = it["margay"], it["peer"], it["ratios"]
    times = median(ratios)
    yield Head("same_keys", f"{it['keys']:,} keys", ["Margay's `map`", f"etcd {it['etcd']}", "ratio, with its range"])
    yield Row("same_keys", "puts a second, 1,000 outstanding on one connection",
              [*each((ours["per_s"], theirs["per_s"]), "{:,.0f}"),
               f"{times:.1f} ({min(ratios):.1f} to {max(ratios):.1f})"], "15", [True, True, times >= 15])
    for name in "p50", "p99":
        latencies = [side[f"{name}_us"] / 1e3 for side in (ours, theirs)]
        yield Row("same_keys", f"{name} latency", [*each(latencies, "{:,.1f}", " ms"), ""])
    yield from keys([ours | {"machine": "map", "keys": it["keys"], "key_bytes": 16, "runs": len(ratios)}])


def keys(it):
    for row in it:
        runs = "one run" if row["runs"] == 1 else f"median of {row['runs']} runs"
        yield Row("keys", f"`{row['machine']}`, {row['keys']:,} keys of {row['key_bytes']} bytes, {runs}",
                  [f"{row['per_s']:,.0f} puts a second", f"{row['server_cpu_us']:.1f} µs"])


def bandwidth(it):
    yield Row("loads", f"commands of {it['size'] >> 10} KiB, {it['outstanding']} outstanding: payload / p99 / p99.9",
              [f"{it['per_s'] * it['size'] / 1e6:,.0f} MB/s",
               *each((it["p99_us"] / 1e3, it["p999_us"] / 1e3), "{:,.1f}", " ms")])


def knee(it):
    if it["per_s"]:
        text = f"{it['per_s']:,} a second"
        text += " or more: the runs above were invalid, limited by the generator" if it["is_invalid"] else ""
        text += "" if it["is_steady"] else "; not steady: a run at 70 % of it failed"
    elif it["is_invalid"]:
        text = "not measurable on this host"
    else:
        text = f"none: the first rate, {it['first_per_s']:,} a second, failed"
    yield Row("loads", "highest rate within a p99 of 5 ms: open loop, Poisson arrivals, one sweep of 3 s steps", [text])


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
    yield Row("loads", "p99.9 latency at half of the highest throughput, relative to p50", [f"{it['tail']:.2f}"], "4",
              [it["tail"] <= 4])


def tls(it):
    yield Row("loads", "throughput with TLS and 1,024 outstanding, relative to plain text", [f"{it['share']:.2f}"],
              "0.75", [it["share"] >= 0.75])


def peers(it):
    def row(name, what, wanted):
        load = it[name]
        cells = [f"{load['margay']:,.0f}", f"{load['peer']:,.0f}", f"{load['times']:.1f}"]
        return Row("peers", what, cells, str(wanted), [True, True, load["times"] >= wanted])

    one, etcd = it["one"], f"etcd {it['etcd']}, which stores every key"
    yield Head("peers", "system and load", ["Margay on `bench`, which stores nothing", "the other system", "ratio"])
    yield row("writes", f"{etcd}: writes a second, 1,000 clients on 100 connections", 30)
    yield row("connections", "etcd: writes a second, 1,000 clients on 1,000 connections", 12)
    yield row("reads", "etcd: linearizable reads a second, 1,000 clients on 100 connections", 80)
    yield Row("peers", "etcd: p50 latency of the writes of one client",
              [f"{one['margay'] / 1e3:.2f} ms", f"{one['peer'] / 1e3:.1f} ms", f"{one['times']:.2f}"], "0.25",
              [True, True, one["times"] <= 0.25])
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
              "while as many sessions expire", each(p99, "{:.0f}", " ms"), "20 ms", [ms < 20 for ms in p99])


def healing(it):
    yield Row("failures", f"time to refill a wiped node ({it['gib']:.1f} GiB of `map`, {it['faults']} injected faults)",
              [f"{it['seconds']:.0f} s"])
    what = "p99 of 32-byte commands at half load during a refill"
    if it["was_overloaded"]:
        yield Row("failures", what, ["unknown: the load was too much when the node was wiped"], "1.5", [False])
        return
    # After an outage of seconds, the latency is that of the generator's queue, and says nothing about the refill.
    was_queued = it["worst_ms"] >= 1000 and it["times"] > 10
    times = "not measurable on this host: commands queued behind an outage" if was_queued else f"{it['times']:.2f}"
    yield Row("failures", f"{what}: median second, relative to calm", [times], "1.5", [it["times"] <= 1.5])
    worst = f"{it['worst_ms']:,.0f} ms" if isfinite(it["worst_ms"]) else "nothing was answered"
    yield Row("failures", f"{what}: worst second", [worst])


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
        for rows in (headline, keys, speed, bandwidth, knee, connections, groups, spread, tls, peers, idle, endurance,
                     followers, overload, crowd, disk, growth, state, events, healing, shares, benches)}
# The marks on the pages, beside those of the hosts and the targets.
MARKS = "native headline same_keys keys speed loads peers resources failures state shares benches".split()


def machine(host):
    kind = "virtual " if host["virtual"] else ""
    disk = f"{host['disk']['file_system']} (write cache: {host['disk']['write_cache']})"
    return f"{host['cores']} {kind}cores ({host['cpu']}), Linux {host['kernel'].split('-')[0]}, {disk}"


def words_of_native(it):
    rate = round(it["margay"]["per_s"], -3)
    return f"With its own client, and a map that keeps no history, Margay takes {rate:,.0f} puts a second."


def words_of_headline(it):
    return (f"**{round(it['margay']['per_s'], -3):,.0f} durable puts a second** into a `map` of {it['keys']:,} keys, "
            f"where etcd {it['etcd']} does {round(it['peer']['per_s'], -2):,.0f} on the same keys. The ratio is "
            f"{median(it['ratios']):.1f}; all are medians of {len(it['ratios'])} rounds in turns. Values have 256 "
            "bytes, and 1,000 puts are outstanding on one connection. Margay is driven by its Rust client over its own "
            "protocol, and etcd by its Go client over gRPC. etcd also keeps old revisions, which `map` does not.")


def words_of_speed(it):
    one, _, most, _ = it
    return (f"The state machine `bench`, which stores nothing, takes {round(most['per_s'], -4):,.0f} durable commands "
            f"of 256 bytes a second with {most['outstanding']:,} outstanding, and {one['p50_us'] / 1e3:.2f} ms for one "
            "alone.")


def readme(record):
    """Its paragraphs. Those of one commit and host name them once."""
    by_source = {}
    for part, words in ("headline", words_of_headline), ("speed", words_of_speed):
        if result := record.get(part):
            source = f"at commit `{result['commit']}`, with three nodes and the load on one host: {result['host']}"
            by_source.setdefault(source, []).append(words(result["numbers"]))
    return "\n\n".join(fill(text, 120) for source, texts in by_source.items()
                       for text in (*texts, f"Measured {source}."))


def blocks(record):
    """The text for each pair of marks that the parts of this record fill."""
    rows = [(part, row) for part in ROWS if part in record for row in ROWS[part](record[part]["numbers"])]
    texts = pages.blocks(rows, record)
    if "headline" in record:
        texts["native"] = words_of_native(record["headline"]["numbers"])
    return texts | ({"headline": text} if (text := readme(record)) else {})


def all_blocks(record):
    return dict.fromkeys(MARKS, "Not measured yet.") | blocks(record)
