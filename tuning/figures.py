"""What stands in the documents of what `measure` has found. A figure that is not what is wanted is bold."""

from textwrap import fill

BEGIN, END = "<!-- figures: written by tuning/measure -->", "<!-- end of figures -->"


def each(numbers, form, unit=""):
    return " / ".join(form.format(number) for number in numbers) + unit


def speed(it):
    def all_of(name, by=1):
        return [row[name] / by for row in it]

    share, times, cpu = all_of("share"), all_of("times"), all_of("server_cpu_us")
    yield "commands a second, with 1 / 64 / 1,024 / 8,192 outstanding", each(all_of("per_s"), "{:,.0f}")
    yield ("of these, share of a bare replicated append", each(share, "{:.2f}"), "0.8 with 64, 0.75 with more",
           share[1] >= 0.8 and min(share[2:]) >= 0.75)
    yield "p50", each(all_of("p50_us", 1e3), "{:.2f}", " ms")
    yield "p50, times that of a bare replicated append", each(times, "{:.2f}"), "1.15 for one", times[0] <= 1.15
    yield "p99", each(all_of("p99_us", 1e3), "{:.2f}", " ms")
    yield ("processor time of all servers for a command", each(cpu, "{:,.1f}", " µs"), "3 µs from 1,024 on",
           max(cpu[2:]) <= 3)
    written = all_of("written_bytes")
    yield "bytes that a node writes for a command", each(written, "{:,.0f}"), "400 with 1,024", written[2] <= 400


def spread(it):
    yield ("linearizable reads, at the leader / at followers, times the writes",
           f"{it['leader']:.1f} / {it['followers']:.1f}")
    few = it["8"], it["64"]
    yield "1,000 clients on 8 / 64 groups, share of one group", each(few, "{:.2f}"), "0.9", min(few) >= 0.9
    yield "1,000 clients on 1,000 groups, share of one group", f"{it['1000']:.2f}", "0.7", it["1000"] >= 0.7
    yield ("1,000 connections with one command each, share of 8 with 1,024 in all", f"{it['connections']:.2f}", "0.5",
           it["connections"] >= 0.5)
    yield "p99.9 at half of the maximum, times p50", f"{it['tail']:.2f}", "4", it["tail"] <= 4


def peers(it):
    def row(name, what, wanted):
        load = it[name]
        figure = f"{load['times']:.1f} ({load['margay']:,.0f} and {load['peer']:,.0f})"
        return what, figure, str(wanted), load["times"] >= wanted

    one = it["one"]
    yield row("writes", f"writes a second of 1,000 clients on 100 connections, times those of etcd {it['etcd']}", 30)
    yield row("connections", "the same on 1,000 connections", 12)
    yield row("reads", "linearizable reads on 100 connections, times those of etcd", 80)
    yield ("p50 of one client, times that of etcd",
           f"{one['times']:.2f} ({one['margay'] / 1e3:.2f} and {one['peer'] / 1e3:.1f} ms)", "0.25",
           one["times"] <= 0.25)
    yield row("groups_1", "writes a second with 2,048 outstanding in one group, times those of Dragonboat v4", 4)
    yield row("groups_48", "the same in 48 groups", 10)


def idle(it):
    yield "1,000 groups that nobody uses, on each node", f"{it['core_percent']:.1f} % of a core"
    yield "memory of one more group", f"{it['group_kib']:.0f} KiB"


def endurance(it):
    def is_flat(quarters):
        return quarters[-1] <= 1.1 * quarters[1]

    memory, disk = it["memory"]["resident_mib"], it["memory"]["disk_mib"]
    yield ("memory of a node at full load, by quarters of two minutes", each(memory, "{:.0f}", " MiB"), "300, flat",
           is_flat(memory) and max(memory) < 300)
    yield "disk of a node meanwhile", each(disk, "{:.0f}", " MiB"), "flat", is_flat(disk)
    core = max(it["idle"]["core_percent"])
    yield "8 groups that nobody uses, on each node", f"{core:.2f} % of a core", "1 %", core < 1
    wait = it["failover"]["median_ms"] / 1e3
    yield "longest wait of any command when the leader is killed at full load", f"{wait:.2f} s", "1 s", wait <= 1
    back = it["restart"]["healthy_s"]
    yield "a node that was killed at full load is started: all is well again after", f"{back:.1f} s", "3 s", back <= 3


def followers(it):
    row = it[0]
    times = row["p99_ms"]["catching"] / row["p99_ms"]["after"]
    yield (f"a follower that was stopped for {row['seconds']} s at {row['rate_per_s']:,}/s has caught up after",
           f"{row['caught_up_s']:.1f} s")
    yield "p99 of the others while it catches up, times that of afterwards", f"{times:.1f}", "2", times <= 2


def overload(it):
    share, normal = it["share"], it["recovered_s"]
    yield ("ten times the load that it can take, from 64 clients with 16 commands each: "
           "throughput, of the maximum"), *at_least(share)
    yield "latency is normal again after such a load", f"{normal:.1f} s", "2 s", normal <= 2


def crowd(it):
    yield f"the same from {it['clients']:,} clients with one command each", *at_least(it["share"])
    yield "latency is normal again after that", f"{it['recovered_s']:.1f} s", "2 s", it["recovered_s"] <= 2


def at_least(share):
    return f"{share * 100:.0f} %", "80 %", share >= 0.8


def disk(it):
    took = {row["step"]: row["seconds"] for row in it if "step" in row}
    yield (f"all disks are full, and a follower is away: commands done, of {it[-1]['offered']}",
           f"{it[-1]['share']:.0%}")
    yield "another node is killed then: started again, it answers `status` after", f"{took['restart']:.1f} s"
    yield "the follower returns to its full disk, and has caught up after", f"{took['back']:.1f} s"


def growth(it):
    groups, log = it
    changed = groups["leaders_changed"]
    yield "leaders that change while 1,000 groups go on without a killed node", str(changed), "0", changed == 0
    yield f"disk of a node after {log['gib']} GiB of commands while another one is away", f"{log['log_mib']:,} MiB"
    yield "it is killed and started again: time, memory", f"{log['restart_s']:.1f} s, {log['peak_mib']:,} MiB"


def state(it):
    sizes = each((row["value_bytes"] for row in it), "{:,}")
    gib = it[0]["mib"] / 1024
    # Of one or two seconds, the p99 is chance.
    seen = [[p99 for p99 in row["neighbour_p99_ms"].values() if p99["windows"] > 2] for row in it]
    p99 = [max(p99["full"] / p99["empty"] for p99 in row) for row in seen]
    yield (f"puts a second into a `map` of {gib:.1f} GiB, with values of {sizes} bytes",
           each((row["puts_per_s"]["much"] for row in it), "{:,}"))
    yield ("bytes that a node writes for each byte that is put",
           each((row["written_for_each_byte"] for row in it), "{:.1f}"))
    yield "p99 of another keyspace on the same shard, times that on empty nodes", each(p99, "{:.2f}")
    shares, tails = ([row["flat_out"][name] for row in it] for name in ("share", "p99_times"))
    yield "its highest throughput, share of that on empty nodes", each(shares, "{:.2f}"), "0.9", min(shares) >= 0.9
    yield "its p99 then, times that on empty nodes", each(tails, "{:.2f}"), "1.33", max(tails) <= 4 / 3
    yield "memory of a node", each((row["resident_mib"] / 1024 for row in it), "{:.1f}", " GiB")
    yield "a node that was killed is back after", each((row["restart_s"] for row in it), "{:.1f}", " s")


def events(it):
    yield "puts that publish an event, share of those that do not", f"{it['share']:.2f}", "0.7", it["share"] >= 0.7
    p99 = it["calm_ms"], it["timers_ms"], it["sessions_ms"]
    yield (f"p99 of others at half of their maximum: calm / {it['count']:,} timers fire / as many sessions expire",
           each(p99, "{:.0f}", " ms"), "20 ms", max(p99) < 20)


def healing(it):
    yield (f"a wiped node has {it['mib'] / 1024:.1f} GiB again, through {len(it['faults'])} cuts, kills and full "
           "disks, after", f"{it['seconds']:.0f} s")
    if it["p99_ms_by_second"][it["wiped_at"] - 1] > 10 * it["p99_ms"]["after"]:
        yield "p99 of others meanwhile", "unknown: their load was too much when the node was wiped", "1.5", False
        return
    yield ("p99 of others at half of their maximum meanwhile, times that when calm (medians of the seconds)",
           f"{it['times']:.2f}", "1.5", it["times"] <= 1.5)
    yield "p99 of their worst second", f"{it['worst_ms']:,.0f} ms"


def profiles(it):
    for name, metrics in it.items():
        ratios = ("{ratio:.2f} ({low:.2f} to {high:.2f})".format(**metrics[metric]) for metric in ("done/s", "p99"))
        yield f"profile `{name}` under its own load, times the defaults: commands a second / p99", " / ".join(ratios)


ROWS = {rows.__name__: rows
        for rows in (speed, spread, peers, idle, endurance, followers, overload, crowd, disk, growth, state, events,
                     healing, profiles)}


def machine(first):
    host, kind = first["host"], "virtual " if first["host"]["virtual"] else ""
    disk = f"{host['disk']['file_system']} (write cache: {host['disk']['write_cache']})"
    return (f"{host['cores']} {kind}cores ({host['cpu']}), Linux {host['kernel'].split('-')[0]}, {disk}. "
            "Three nodes of one shard and the load share them.")


def headline(rows):
    """The lines of the README."""
    one, most, host = rows[0], rows[2], rows[0]["host"]
    kind = "virtual " if host["virtual"] else ""
    text = (f"{round(most['per_s'], -4):,.0f} commands of 256 bytes a second with {most['outstanding']:,} outstanding, "
            f"and {one['p50_us'] / 1e3:.2f} ms for one alone: on {host['cores']} {kind}cores, which three nodes and "
            "the load share.")
    return "\n".join([BEGIN, fill(text, 120), END])


def shares(it):
    yield ("| time of all cores, in % | servers: own / kernel | load: own / kernel | other | idle "
           "| busiest server functions |")
    yield "| --- | --- | --- | --- | --- | --- |"
    for shape, row in it.items():
        ours, our_kernel, load, load_kernel, other, idle = (round(100 * share) for share in row["shares"].values())
        most = ", ".join(f"{name} {100 * share:.0f}" for name, share in row["functions"].items())
        yield f"| {shape} | {ours} / {our_kernel} | {load} / {load_kernel} | {other} | {idle} | {most} |"


def section(kept, parts, commit):
    """The table of all parts, one of where the time goes, and one of the benches."""
    place = f"Commit `{commit}`." + (" " + machine(kept["speed"][0]) if "speed" in kept else "")
    lines = [BEGIN, "", fill(place, 120), "", "| what | figure | wanted |", "| --- | --- | --- |"]
    for part in parts:
        if part not in kept:
            lines.append(f"| `{part}` | not measured | |")
        for what, figure, *wanted in ROWS[part](kept[part]) if part in ROWS and part in kept else ():
            wanted, is_met = wanted or ("", True)
            lines.append(f"| {what} | {figure if is_met else f'**{figure}**'} | {wanted} |")
    if "shares" in kept:
        lines += ["", *shares(kept["shares"])]
    if "benches" in kept:
        lines += ["", "| bench | median |", "| --- | --- |"]
        for name, ns in kept["benches"].items():
            lines.append(f"| `{name}` | " + (f"{ns / 1e3:,.1f} µs |" if ns >= 1e3 else f"{ns:.0f} ns |"))
    return "\n".join([*lines, "", END])


def write(page, written):
    """Puts it between the two marks of a page."""
    before, behind = page.read_text().split(BEGIN)
    page.write_text(before + written + behind.split(END)[1])
