//! Defines all metrics of a node in one table. The response to `/metrics`, the generated alerts and the generated
//! dashboard are all based on this table.
//!
//! The names, types and labels of the metrics are a stable interface. `/metrics` does not grow with the number of Raft
//! groups or clients. No client has its own series, and only the few busiest groups of each shard do. The number of
//! keyspaces (named sets of groups) with their own series is limited, too.
//!
//! A *shard* is one of the node's per-core threads, and a *sample* is a copy of its counters.

use super::probes::{findings, is_live};
use super::snapshot::{ShardView, Snapshot};
use margay_engine::codes::Code;
use margay_engine::limits::MemoryUse;
use margay_engine::limits::monitor::METRICS_KEYSPACES_MAX;
use margay_engine::shard::{KeyspaceInventory, Latencies, ShardSample};
use margay_wire::Refusal;
use margay_wire::admin::Formation;
use margay_wire::admin::{BackgroundLimit, BackgroundReport};
use margay_wire::code::Code as Answer;
use std::collections::BTreeMap;

/// The series of one metric. Each element is one series: its label values, and its measured value.
type Series = Vec<(Vec<String>, f64)>;

/// The type of a metric, with the function that reads its values from a snapshot.
#[derive(Clone, Copy)]
pub enum Source {
    Gauge(fn(&Snapshot) -> Series),
    Counter(fn(&Snapshot) -> Series),
    Histogram(fn(&Snapshot) -> &Latencies),
}

/// The definition of one metric.
pub struct Metric {
    pub name: &'static str,
    pub labels: &'static [&'static str],
    /// The heading under which the dashboard shows the metric.
    pub section: &'static str,
    pub title: &'static str,
    pub help: &'static str,
    pub source: Source,
}

/// Generates a `Metric` constant for each row, and the list `METRICS`. The rows are grouped by dashboard section. A row
/// has the form `CONSTANT: Type "name" [labels], "title", "help", read_function;`.
macro_rules! metrics {
    ($($section:literal {$(
        $row:ident: $kind:ident $name:literal [$($label:literal),*],
        $title:literal, $help:literal, $read:expr;
    )*})*) => {
        $($(pub const $row: Metric = Metric {
            name: concat!("margay_", $name),
            labels: &[$($label),*],
            section: $section,
            title: $title,
            help: $help,
            source: Source::$kind($read),
        };)*)*

        /// All metrics, grouped by section.
        pub const METRICS: &[&Metric] = &[$($(&$row,)*)*];
    };
}

metrics! {
    "Health" {
        LIVE: Gauge "live" [], "Live",
            "1 unless a shard hangs: the answer of /livez.",
            |it| single(u64::from(is_live(it)));
        READY: Gauge "ready" [], "Ready",
            "1 if the node is ready for clients: the answer of /readyz.",
            |it| single(u64::from(findings(it).is_empty()));
        REASONS: Gauge "health_reasons" ["code"], "Reasons",
            "Problems that this node reports to `margay health`, by their code.",
            reasons;
        PEER_UP: Gauge "peer_up" ["peer"], "Peers that are heard",
            "1 if this node is connected to the node with this number, and hears from it.",
            peers;
        HANGING: Gauge "shards_hanging" [], "Shards that hang",
            "Shards that have not answered for 3 s. Their replicas are missing in all gauges.",
            |it| count_shards(it, ShardView::is_hanging);
        RECOVERING: Gauge "shards_recovering" [], "Shards that recover",
            "Shards that still read their log.",
            |it| count_shards(it, ShardView::is_recovering);
    }
    "Clients" {
        COMMANDS: Counter "commands_total" [], "Commands",
            "Commands that this node has appended and applied as leader.",
            |it| single(it.counts.commands.count());
        COMMAND_TIME: Histogram "command_duration_seconds" [], "Latency of commands",
            "Time from the append of a command at its leader until it is committed and applied there.",
            |it| &it.counts.commands;
        QUERIES: Counter "queries_total" [], "Queries",
            "Queries that the replicas of this node have received.",
            |it| single(it.counts.queries);
        REFUSALS: Counter "refusals_total" ["code"], "Refusals",
            "Requests that were refused, by the code of the answer. Clients repeat most of them.",
            refusals;
        WAITING: Gauge "commands_waiting" [], "Commands under way",
            "Requests that wait for their entry to be committed and applied.",
            |it| single(it.inventory.waiting_commands);
        SESSIONS: Gauge "sessions" [], "Sessions",
            "Open sessions of the groups that this node leads.",
            |it| single(it.inventory.sessions);
        REQUESTS: Counter "requests_total" [], "Requests",
            "Requests of all kinds from clients and operators.",
            |it| sum(it, |sample| sample.requests);
        FORWARDED: Counter "requests_hopped_total" [], "Requests through another shard",
            "Requests that arrived at a shard that does not have their group.",
            |it| sum(it, |sample| sample.forwarded_requests);
        CONNECTIONS: Gauge "connections" ["shard"], "Connections",
            "Connections of clients and operators.",
            |it| by_shard(it, |sample| sample.connections);
        BROKEN_FRAMES: Counter "broken_frames_total" [], "Damaged frames",
            "Connections that were closed because a frame was damaged on its way, or invalid.",
            |it| single(it.broken_frames);
        CONNECTIONS_LIMIT: Gauge "connections_limit" [], "Limit of connections",
            "Most connections of clients and operators that one shard takes.",
            |it| single(it.clients_max as u64);
    }
    "Groups" {
        LEADERS: Gauge "leaders" [], "Leaders",
            "Groups that this node leads.",
            |it| single(it.inventory.leaders);
        SHARD_LEADERS: Gauge "shard_leaders" ["shard"], "Leaders by shard",
            "Groups that each shard of this node leads.",
            shard_leaders;
        REPLICAS: Gauge "replicas" [], "Replicas",
            "Replicas on this node that take part in their groups.",
            |it| single(it.inventory.replicas);
        WITHOUT_LEADER: Gauge "replicas_without_leader" [], "Replicas without a leader",
            "Replicas that know no leader of their group.",
            |it| single(it.inventory.without_leader);
        STOPPED: Gauge "replicas_stopped" [], "Stopped machines",
            "Replicas whose machine applies nothing.",
            |it| single(it.inventory.stopped);
        ELECTIONS: Counter "elections_won_total" [], "Elections won",
            "Times that a replica here became leader, also because another one handed over.",
            |it| single(it.counts.elections_won);
        MEMBER_LAG: Gauge "member_lag_entries" [], "Lag of the slowest member",
            "Most committed entries that a member lacks, in the groups that this node leads.",
            |it| single(it.inventory.member_lag_max);
        APPLY_LAG: Gauge "apply_lag_entries" [], "Entries to apply",
            "Entries that the replicas here know to be committed, and have not applied.",
            |it| single(it.inventory.apply_lag);
        APPLY_TIME: Histogram "apply_duration_seconds" [], "Latency of apply",
            "Time that a replica takes to apply one entry.",
            |it| &it.counts.applies;
    }
    "Keyspaces" {
        FULL: Gauge "keyspace_full_ratio" ["keyspace"], "State against its limit",
            "How much of its limit the fullest replica here uses. At 1 its machine refuses to grow.",
            |it| by_keyspace(it, |keyspace| keyspace.ratio);
        STATE: Gauge "keyspace_state_bytes" ["keyspace"], "State",
            "Size of the states of the replicas here, as their machine counts it.",
            |it| by_keyspace(it, |keyspace| keyspace.state_bytes.map(|bytes| bytes as f64));
        KEYSPACE_SESSIONS: Gauge "keyspace_sessions" ["keyspace"], "Sessions by keyspace",
            "Open sessions of the groups of the keyspace that this node leads.",
            |it| by_keyspace(it, |keyspace| Some(keyspace.sessions as f64));
        KEYSPACE_REPLICAS: Gauge "keyspace_replicas" ["keyspace"], "Replicas by keyspace",
            "Replicas of the keyspace on this node.",
            |it| by_keyspace(it, |keyspace| Some(keyspace.replicas as f64));
        MACHINE: Gauge "machine_gauge" ["keyspace", "name"], "Gauges of machines",
            "What the machine of the keyspace reports about the groups that this node leads.",
            machine_gauges;
        BACKUP: Gauge "keyspace_backup_timestamp_seconds" ["keyspace"], "Last backup",
            "When the last finished backup of the keyspace began, or 0. Only the 100 oldest have series.",
            backups;
        OMITTED: Gauge "keyspaces_omitted" [], "Keyspaces without series",
            "Keyspaces that have no series, because only the 100 fullest have.",
            |it| single(
                it.inventory.keyspaces.len().saturating_sub(METRICS_KEYSPACES_MAX) as u64
            );
    }
    "Disk" {
        WRITE_TIME: Histogram "log_write_duration_seconds" [], "Latency of log writes",
            "Time of a durable write to the log, as its shard sees it.",
            |it| &it.counts.writes;
        WRITE_HOLD: Counter "log_held_seconds_total" [], "Wait for the budget",
            "Time for which the limits of the disk, or the interval between writes, held writes back.",
            |it| vec![(Vec::new(), it.counts.holds.sum_seconds())];
        WRITTEN: Counter "log_written_bytes_total" [], "Log writes",
            "Bytes that were written to the logs.",
            |it| sum(it, |sample| sample.written_bytes);
        ALLOWANCE: Gauge "background_allowance_bytes_per_second" [], "Allowance for background I/O",
            "The rate that the node allows for background I/O that is not urgent.",
            |it| background(it).map(|report| single(report.allowance_bytes_per_second))
                .unwrap_or_default();
        BACKGROUND: Counter "background_bytes_total" ["class"], "Background I/O",
            "Bytes of background I/O, by class: urgent, catch-up, operator, checkpoint or maintenance.",
            background_bytes;
        BACKGROUND_LIMIT: Gauge "background_limit" ["limit"], "Limit of background I/O",
            "1 for what limits background I/O now: no-work, device, clients, budget or cap.",
            background_limits;
        LOG_SIZE: Gauge "log_size_bytes" [], "Size of the logs",
            "Size of the segments that are in use.",
            |it| sum(it, |sample| sample.log_bytes);
        DISK_FREE: Gauge "disk_free_bytes" [], "Free space",
            "Free space on the file system of the data directory. Missing while that does not answer.",
            |it| it.usage.disk_free_bytes.map(single).unwrap_or_default();
        DISK_SIZE: Gauge "disk_size_bytes" [], "Size of the file system",
            "Size of the file system of the data directory.",
            |it| it.usage.disk_size_bytes.map(single).unwrap_or_default();
    }
    "Process" {
        CPU: Counter "process_cpu_seconds_total" [], "Processor",
            "Processor time of the process, in user and kernel mode.",
            |it| it.usage.cpu_seconds.map(|seconds| (Vec::new(), seconds)).into_iter().collect();
        MEMORY: Gauge "process_resident_bytes" [], "Memory",
            "Resident memory of the process.",
            |it| it.usage.resident_bytes.map(single).unwrap_or_default();
        MEMORY_USED: Gauge "memory_used_bytes" [], "Memory in use",
            "Memory that counts against the limit: the resident memory, less what the allocator can use again.",
            |it| memory(it, |usage| usage.used_bytes);
        MEMORY_LIMIT: Gauge "memory_limit_bytes" [], "Limit of memory",
            "The least of the limits of the process. At 90 % of it the node refuses to grow.",
            |it| memory(it, |usage| usage.limit_bytes);
        UPTIME: Gauge "uptime_seconds" [], "Time since the start",
            "Time since the process started.",
            |it| vec![(Vec::new(), it.up_seconds.floor())];
        BUSY: Counter "shard_busy_seconds_total" ["shard"], "Utilisation by shard",
            "Time in which each shard had work. Its rate is the shard's utilisation. Busy-polling is not counted.",
            busy_seconds;
        BUSIEST: Gauge "shard_busiest_group_operations" ["shard", "group", "keyspace"], "Busiest groups",
            "Entries applied plus queries received in the last second, for the three busiest groups of each shard.",
            busiest_groups;
        TURNS: Counter "shard_turns_total" ["shard"], "Turns",
            "Passes of the loop of a shard. An idle one makes about 100 a second.",
            |it| by_shard(it, |sample| sample.turns);
        INFO: Gauge "node_info" ["cluster", "node", "version"], "Versions",
            "Always 1. Cluster and node are empty while the node is blank, or reads its log.",
            info;
        DRIVER: Gauge "io_info" ["driver", "files", "reason"], "I/O drivers",
            "Always 1. The reason says why the driver is not uring, or the files are not direct.",
            driver;
    }
    "Security" {
        EXPIRY: Gauge "certificate_expiry_timestamp_seconds" [], "Expiry of the certificates",
            "When the certificate of the node, or the first that vouches for it, expires. Missing without TLS.",
            |it| it.shard_0_sample().and_then(|sample| sample.expiry_seconds)
                .map(single).unwrap_or_default();
        TLS_REFUSALS: Counter "tls_refusals_total" [], "Refused connections",
            "Connections that failed because of a certificate, or because only one side has TLS.",
            |it| single(it.tls_refusals);
        DENIALS: Counter "access_denials_total" [], "Denied requests",
            "Requests for which the principal lacked the role.",
            |it| single(it.counts.refusals.get(&Refusal::DENIED.code()).copied().unwrap_or(0));
    }
}

/// The codes of the health problems that put data or availability at immediate risk. The metric `health_reasons` has a
/// series for each of these codes even while its count is zero. Most other codes have a series only while the problem
/// lasts.
pub const URGENT_REASONS: [Code; 10] = [
    Code::ReplicaDiverged,
    Code::GroupSplit,
    Code::DamagedReplica,
    Code::StoppedMachine,
    Code::LittleSpace,
    Code::LostReplica,
    Code::DiskHangs,
    Code::KeptEntriesLost,
    Code::MemoryFull,
    Code::StateDoesNotFit,
];

/// Returns a single series without labels.
fn single(value: u64) -> Series {
    vec![(Vec::new(), value as f64)]
}

/// Returns one series with one label.
fn labelled(label: impl ToString, value: u64) -> (Vec<String>, f64) {
    (vec![label.to_string()], value as f64)
}

/// Returns a single series with the sum of a value over all shards.
fn sum(snapshot: &Snapshot, value_of: fn(&ShardSample) -> u64) -> Series {
    single(snapshot.samples().map(value_of).sum())
}

/// Returns a single series with a figure about the node's memory, from the first sample that has such figures.
fn memory(snapshot: &Snapshot, value_of: fn(MemoryUse) -> u64) -> Series {
    snapshot
        .samples()
        .find_map(|it| it.memory)
        .map(value_of)
        .map(single)
        .unwrap_or_default()
}

fn background(snapshot: &Snapshot) -> Option<&BackgroundReport> {
    snapshot.shard_0_sample()?.background.as_ref()
}

fn background_bytes(snapshot: &Snapshot) -> Series {
    let uses = background(snapshot).into_iter().flat_map(|it| &it.uses);
    uses.map(|it| labelled(&it.class, it.total_bytes)).collect()
}

fn background_limits(snapshot: &Snapshot) -> Series {
    let series = |report: &BackgroundReport| {
        let limits = BackgroundLimit::ALL.iter();
        let series = limits.map(|it| labelled(it.name(), u64::from(*it == report.limit)));
        series.collect()
    };
    background(snapshot).map(series).unwrap_or_default()
}

fn count_shards(snapshot: &Snapshot, predicate: fn(&ShardView) -> bool) -> Series {
    single(
        snapshot
            .shards
            .iter()
            .filter(|shard| predicate(shard))
            .count() as u64,
    )
}

fn by_shard(snapshot: &Snapshot, value_of: fn(&ShardSample) -> u64) -> Series {
    let shards = snapshot.shards.iter().enumerate();
    let shards =
        shards.map(|(number, it)| labelled(number, it.sample.as_ref().map_or(0, value_of)));
    shards.collect()
}

fn busy_seconds(snapshot: &Snapshot) -> Series {
    let series = by_shard(snapshot, |sample| sample.load.busy_ns).into_iter();
    series.map(|(labels, ns)| (labels, ns / 1e9)).collect()
}

/// Returns the busiest groups of each shard. Omits a shard that hangs, because its last sample is out of date.
fn busiest_groups(snapshot: &Snapshot) -> Series {
    let serving = snapshot.shards.iter().filter(|shard| shard.is_serving());
    let mut series = Series::new();
    for ShardSample { load, .. } in serving.flat_map(|it| &it.sample) {
        series.extend(load.busiest_groups.iter().map(|it| {
            let labels = [
                load.shard.number().to_string(),
                it.group.number().to_string(),
                it.keyspace.clone(),
            ];
            (labels.into(), it.operations_per_second as f64)
        }));
    }
    series
}

fn shard_leaders(snapshot: &Snapshot) -> Series {
    let shards = snapshot.leaders_by_shard.iter();
    shards
        .map(|(shard, count)| labelled(shard.number(), *count))
        .collect()
}

fn by_keyspace(snapshot: &Snapshot, value_of: fn(&KeyspaceInventory) -> Option<f64>) -> Series {
    let keyspaces = snapshot.keyspaces().into_iter();
    let keyspaces = keyspaces.filter_map(|(name, it)| Some((vec![name.clone()], value_of(it)?)));
    keyspaces.collect()
}

/// Returns the time of each keyspace's last backup, or 0 if it has none. If there are too many keyspaces, those with
/// the oldest backups are chosen.
fn backups(snapshot: &Snapshot) -> Series {
    let mut all: Vec<_> = snapshot.inventory.backups.iter().collect();
    all.sort_by_key(|it| it.taken_seconds);
    let oldest = all.into_iter().take(METRICS_KEYSPACES_MAX);
    oldest
        .map(|it| labelled(&it.keyspace, it.taken_seconds.unwrap_or(0)))
        .collect()
}

fn machine_gauges(snapshot: &Snapshot) -> Series {
    let mut series = Series::new();
    for (keyspace, inventory) in snapshot.keyspaces() {
        let gauges = inventory.gauges.iter();
        series.extend(gauges.map(|it| (vec![keyspace.clone(), it.name.to_owned()], it.value)));
    }
    series
}

/// Returns the number of health problems for each message code. A code is written as `M` followed by its number.
fn reasons(snapshot: &Snapshot) -> Series {
    let mut counts: BTreeMap<u16, u64> = URGENT_REASONS.map(|code| (code.number(), 0)).into();
    counts.insert(Code::CertificateExpires.number(), 0);
    counts.extend(&snapshot.inventory.reasons);
    let hanging = snapshot.shards.iter().filter(|shard| shard.is_hanging());
    counts.insert(Code::ShardSilent.number(), hanging.count() as u64);
    let counts = counts.into_iter();
    let counts = counts.map(|(code, count)| labelled(format!("M{code}"), count));
    counts.collect()
}

fn peers(snapshot: &Snapshot) -> Series {
    // Only shard 0 reports the peers. Omit them while it hangs, because its last sample is out of date.
    let shard_0 = snapshot.shards.first().filter(|shard| shard.is_serving());
    let peers = shard_0
        .into_iter()
        .flat_map(|it| &it.sample)
        .flat_map(|it| &it.peers);
    let peers = peers.map(|(node, (_, is_heard))| labelled(node.number(), u64::from(*is_heard)));
    peers.collect()
}

/// Returns the number of refused requests for each code that can refuse a request, labelled with the code's name in
/// snake case. Each of these codes has a series even while its count is zero, because Prometheus' `rate` would
/// otherwise miss the first refusals.
fn refusals(snapshot: &Snapshot) -> Series {
    // `VersionRefused` and the later codes refuse a connection, not a request, so they are left out.
    let is_refusal = |code: &&Answer| (Answer::NotLeader..Answer::VersionRefused).contains(*code);
    let series = |code: &Answer| {
        let mut name = String::new();
        for character in format!("{code:?}").chars() {
            if character.is_uppercase() && !name.is_empty() {
                name.push('_');
            }
            name.push(character.to_ascii_lowercase());
        }
        labelled(
            name,
            snapshot.counts.refusals.get(code).copied().unwrap_or(0),
        )
    };
    Answer::ALL.iter().filter(is_refusal).map(series).collect()
}

/// Returns a series with the value 1, labelled with the cluster's name, the node's number and the version.
fn info(snapshot: &Snapshot) -> Series {
    let (cluster, node) = match snapshot.shard_0_sample().map(|sample| &sample.formation) {
        Some(Formation::Member { name, node, .. }) => (name.clone(), node.number().to_string()),
        Some(Formation::Blank) | None => (String::new(), String::new()),
    };
    vec![(
        vec![cluster, node, env!("CARGO_PKG_VERSION").to_owned()],
        1.0,
    )]
}

/// Returns a series with the value 1, labelled with the I/O driver, the kind of file access, and the reasons for any
/// fallback to epoll or buffered files.
fn driver(snapshot: &Snapshot) -> Series {
    let series = |ShardSample { driver: io, .. }: &ShardSample| {
        let reasons = io.epoll_because.iter().chain(&io.buffered_because);
        let reason = reasons.cloned().collect::<Vec<_>>().join("; ");
        (
            vec![io.driver().to_owned(), io.files().to_owned(), reason],
            1.0,
        )
    };
    snapshot.shard_0_sample().map(series).into_iter().collect()
}
