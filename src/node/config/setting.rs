//! Defines all settings of a node, each with its default, its unit, its range and a description of its effect. The
//! parser and `margay config reference` both use these definitions.
//!
//! The descriptions are shown to operators, and use the terms of the manual. A *shard* is one of the node's per-core
//! threads. The *door* is the proxy for etcd's API. To *found* a cluster is to create it.

use std::fmt;

/// The minimum and maximum of a numeric setting, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Range {
    /// A range of plain numbers.
    Count(u64, u64),
    /// A range of sizes in bytes, which are displayed with a unit such as `MiB`.
    Bytes(u64, u64),
}

impl Range {
    /// Returns the smallest allowed value.
    #[must_use]
    pub const fn min(self) -> u64 {
        match self {
            Self::Count(min, _) | Self::Bytes(min, _) => min,
        }
    }

    /// Returns the greatest allowed value.
    #[must_use]
    pub const fn max(self) -> u64 {
        match self {
            Self::Count(_, max) | Self::Bytes(_, max) => max,
        }
    }

    /// Formats the minimum and the maximum. Sizes include their unit.
    #[must_use]
    pub fn format_bounds(self) -> [String; 2] {
        match self {
            Self::Count(min, max) => [min, max].map(|count| count.to_string()),
            Self::Bytes(min, max) => [min, max].map(super::size::exact_size),
        }
    }
}

/// Formats the range as in `4MiB..1GiB`.
impl fmt::Display for Range {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.format_bounds().join(".."))
    }
}

/// Whether a change of a setting needs a restart. All settings need one, so there is a single variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// The change takes effect at the next start of the process.
    Needed,
}

/// The definition of one setting of a node.
#[derive(Debug)]
pub struct Setting {
    /// The setting's name, as written in files and after `--set`.
    pub key: &'static str,
    /// The default value, or `None` if the setting is required.
    pub default: Option<&'static str>,
    /// The allowed range, if the setting is a number and declares one.
    pub range: Option<Range>,
    /// The unit of a number, such as `microseconds`. For a setting that is not a number, its syntax, such as
    /// `address:port`.
    pub unit: &'static str,
    /// A description for operators: what the setting does, and what changing it costs.
    pub description: &'static str,
    /// Whether a change needs a restart.
    pub restart: Restart,
}

impl Setting {
    /// Returns the name of the setting's environment variable, such as `MARGAY_LOG_SPARES` for `log.spares`.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("MARGAY_{}", self.key.replace('.', "_").to_uppercase())
    }

    /// Formats the range together with the unit. Examples: `4MiB..1GiB, a multiple of 4096`, `2..64 segments`,
    /// `directory`.
    #[must_use]
    pub fn unit_and_range(&self) -> String {
        match self.range {
            // The formatted range already has units, so drop the word "bytes" from `unit`.
            Some(range @ Range::Bytes(..)) => {
                format!(
                    "{range}{}",
                    self.unit.strip_prefix("bytes").unwrap_or_default()
                )
            }
            Some(range @ Range::Count(..)) => format!("{range} {}", self.unit),
            None => self.unit.to_owned(),
        }
    }
}

const MEBIBYTE: u64 = 1 << 20;

pub(super) const DATA: Setting = Setting {
    key: "data",
    default: None,
    range: None,
    unit: "directory",
    description: "the directory with all data of the node; a disk of its own keeps \
                  the writes of other programs from slowing down the log",
    restart: Restart::Needed,
};

pub(super) const LISTEN: Setting = Setting {
    key: "listen",
    default: Some("[::]:7400"),
    range: None,
    unit: "address:port",
    description: "the address for clients, other nodes and operators; the cluster keeps the address that the \
                  bootstrap named, so do not change it later; [::] is all of IPv4 and IPv6, 0.0.0.0 of IPv4 alone",
    restart: Restart::Needed,
};

pub(super) const HTTP_LISTEN: Setting = Setting {
    key: "http.listen",
    default: Some("off"),
    range: None,
    unit: "off, or address:port",
    description: "the address of the node's metrics, probes and page, usually with port 7480; it changes nothing, \
                  and shows the names of nodes and keyspaces to whoever http.tls lets in",
    restart: Restart::Needed,
};

pub(super) const CORES: Setting = Setting {
    key: "shards.cores",
    default: Some("auto"),
    range: None,
    unit: "auto, cores, or anywhere:N",
    description: "one shard runs on each of these cores; keep interrupts and other programs off them; auto takes \
                  7 in 8 of the cores that the process may use, within its quota, or as many as the directory has \
                  shards; anywhere:N runs N shards that are not pinned, for several nodes on one host",
    restart: Restart::Needed,
};

pub(super) const POLL: Setting = Setting {
    key: "shards.poll_us",
    default: Some("0"),
    range: Some(Range::Count(0, 10_000)),
    unit: "microseconds",
    description: "for how long a shard polls after its last work before it sleeps; it saves the time to wake up, and \
                  keeps the core busy; only pinned shards poll",
    restart: Restart::Needed,
};

pub(super) const DISK_IOPS: Setting = Setting {
    key: "disk.iops",
    default: Some(NONE),
    range: Some(Range::Count(10, 10_000_000)),
    unit: "a second, or none",
    description: "the operations that the disk allows this node; the logs write larger batches to stay below it, \
                  instead of being throttled; `margay check disk --measure` finds it",
    restart: Restart::Needed,
};

pub(super) const DISK_BANDWIDTH: Setting = Setting {
    key: "disk.bandwidth",
    default: Some(NONE),
    range: Some(Range::Bytes(MEBIBYTE, MEBIBYTE << 20)),
    unit: "bytes a second, or none",
    description: "the bytes that the disk allows this node; background work gets what the logs leave, and load beyond \
                  it is refused",
    restart: Restart::Needed,
};

pub(super) const BACKGROUND_BANDWIDTH: Setting = Setting {
    key: "disk.background_bandwidth",
    default: Some(NONE),
    range: Some(Range::Bytes(MEBIBYTE, MEBIBYTE << 20)),
    unit: "bytes a second, or none",
    description: "a cap on background work that is not urgent, such as checkpoints, backups and refills; set it on a \
                  shared disk, or on a volume with burst credit",
    restart: Restart::Needed,
};

pub(super) const WRITE_INTERVAL: Setting = Setting {
    key: "log.write_interval_us",
    default: Some("0"),
    range: Some(Range::Count(0, 20_000)),
    unit: "microseconds",
    description: "the least time between two durable writes of a shard; it saves processor time and wear, and a \
                  command takes up to twice that much longer",
    restart: Restart::Needed,
};

pub(super) const IO_DRIVER: Setting = Setting {
    key: "io.driver",
    default: Some("auto"),
    range: None,
    unit: "auto, uring or epoll",
    description: "how the shards reach sockets and disk; auto takes io_uring if it works, and otherwise epoll with \
                  threads, which is slower; with uring, the node does not start without io_uring",
    restart: Restart::Needed,
};

pub(super) const IO_DIRECT: Setting = Setting {
    key: "io.direct",
    default: Some("auto"),
    range: None,
    unit: "auto, on or off",
    description: "whether the log bypasses the page cache; auto does if the file system can; buffered files are as \
                  durable, but slower; with on, the node does not start without direct I/O",
    restart: Restart::Needed,
};

pub(super) const IN_FLIGHT_WRITES: Setting = Setting {
    key: "log.in_flight_writes",
    default: Some("1"),
    range: Some(Range::Count(1, 4)),
    unit: "writes",
    description: "durable writes of a log that are under way at once; more of them use a disk with deep queues \
                  better, but make each write smaller",
    restart: Restart::Needed,
};

pub(super) const SEGMENT_BYTES: Setting = Setting {
    key: "log.segment_bytes",
    default: Some("64MiB"),
    range: Some(Range::Bytes(4 * MEBIBYTE, 1024 * MEBIBYTE)),
    unit: "bytes, a multiple of 4096",
    description: "the size of a segment, the unit in which the log takes and frees disk space; a log keeps the size \
                  that it was made with",
    restart: Restart::Needed,
};

pub(super) const SPARES: Setting = Setting {
    key: "log.spares",
    default: Some("2"),
    range: Some(Range::Count(2, 64)),
    unit: "segments",
    description: "segments that each shard keeps ready for use; more of them absorb longer bursts of writes",
    restart: Restart::Needed,
};

pub(super) const RESERVE_CHECKPOINTS: Setting = Setting {
    key: "log.reserve_checkpoints",
    default: Some("auto"),
    range: None,
    unit: "auto, true or false",
    description: "whether each shard keeps disk space for a checkpoint of all its states, so that deleting always \
                  frees space; states are then refused growth at about half of the disk; auto does so unless the \
                  data directory was first started without it, as before release 0.2",
    restart: Restart::Needed,
};

pub(super) const MEMORY_LIMIT: Setting = Setting {
    key: "memory.limit",
    default: Some("auto"),
    range: None,
    unit: "auto, or bytes",
    description: "the memory that the node may use, if that is less than its host, its control group and its resource \
                  limits allow; set it if other programs need memory, too; at 90 % the node refuses to grow",
    restart: Restart::Needed,
};

pub(super) const ELECTION_TIMEOUT_MIN: Setting = Setting {
    key: "election.least_ms",
    default: Some("50"),
    range: Some(Range::Count(50, 60_000)),
    unit: "milliseconds",
    description: "the least election timeout of this node, whatever `election_timeout` of the cluster says; nodes \
                  that are far apart need it to elect their first leader; give all nodes the same",
    restart: Restart::Needed,
};

/// The value that marks an optional setting as unset.
pub(super) const NONE: &str = "none";

pub(super) const SECURITY_MODE: Setting = Setting {
    key: "security.mode",
    default: Some("auto"),
    range: None,
    unit: "auto, off, mixed or required",
    description: "whether connections need TLS and a certificate; auto is required if the node has certificates, and \
                  otherwise starts only on loopback; mixed takes both kinds, for the time in which a cluster changes; \
                  a connection without TLS may do everything",
    restart: Restart::Needed,
};

pub(super) const SECURITY_CA: Setting = Setting {
    key: "security.ca",
    default: Some(NONE),
    range: None,
    unit: "file",
    description: "the authorities whose certificates the node accepts, in PEM; with none, ca.crt in the data \
                  directory; the three files are read again when they change, and on SIGHUP",
    restart: Restart::Needed,
};

pub(super) const SECURITY_CERT: Setting = Setting {
    key: "security.cert",
    default: Some(NONE),
    range: None,
    unit: "file",
    description: "the certificate of the node, and those between it and an authority; it names the cluster, and the \
                  host by which the cluster knows the node; with none, node.crt in the data directory",
    restart: Restart::Needed,
};

pub(super) const SECURITY_KEY: Setting = Setting {
    key: "security.key",
    default: Some(NONE),
    range: None,
    unit: "file",
    description: "the key of that certificate; whoever reads it can do everything in the cluster; with none, node.key \
                  in the data directory",
    restart: Restart::Needed,
};

/// The default of `security.admin`.
pub const DEFAULT_ADMINISTRATOR: &str = "root";

pub(super) const SECURITY_ADMIN: Setting = Setting {
    key: "security.admin",
    default: Some(DEFAULT_ADMINISTRATOR),
    range: None,
    unit: "names, with commas",
    description: "the principals that may do everything at this node, whatever is granted, and also without a quorum; \
                  give all nodes the same",
    restart: Restart::Needed,
};

pub(super) const HTTP_TLS: Setting = Setting {
    key: "http.tls",
    default: Some("auto"),
    range: None,
    unit: "auto, open-probes, server or off",
    description: "TLS of the HTTP port; auto follows security.mode; open-probes also answers /livez and /readyz in \
                  plain text; server needs TLS but no certificate of the client, for browsers; off has no TLS",
    restart: Restart::Needed,
};

pub(super) const HTTP_HOSTS: Setting = Setting {
    key: "http.hosts",
    default: Some("auto"),
    range: None,
    unit: "auto, any or local",
    description: "with local, the HTTP port answers only requests for localhost or an IP address, so that no web page \
                  can read it by turning its own name to this host; auto means local on loopback without TLS",
    restart: Restart::Needed,
};

pub(super) const CLUSTER_NAME: Setting = Setting {
    key: "cluster.name",
    default: Some(NONE),
    range: None,
    unit: "name",
    description: "the name of the cluster that the nodes of cluster.nodes found",
    restart: Restart::Needed,
};

pub(super) const CLUSTER_NODES: Setting = Setting {
    key: "cluster.nodes",
    default: Some(NONE),
    range: None,
    unit: "hosts, with commas",
    description: "the nodes that found the cluster, by the addresses at which all others reach them; give all the \
                  same list; a member ignores it",
    restart: Restart::Needed,
};

pub(super) const FOUND_UNTIL: Setting = Setting {
    key: "cluster.found_until",
    default: Some(NONE),
    range: None,
    unit: "time with Z or an offset, at most a day ahead",
    description: "until then, blank nodes found the cluster, and a node formats an empty directory unless systemd \
                  runs it; so until then, losing all disks makes a new, empty cluster",
    restart: Restart::Needed,
};

pub(super) const ETCD_LISTEN: Setting = Setting {
    key: "etcd.listen",
    default: Some("off"),
    range: None,
    unit: "off, or addresses with ports",
    description: "the node runs a door for the clients of etcd there, usually with port 2379; door and gateway take \
                  up to a quarter of the memory",
    restart: Restart::Needed,
};

pub(super) const ETCD_CREATE: Setting = Setting {
    key: "etcd.create",
    default: Some("true"),
    range: None,
    unit: "true or false",
    description: "whether the keyspace of the door is created when the cluster is founded; with false, the door \
                  waits for an import",
    restart: Restart::Needed,
};

pub(super) const ETCD_OPTIONS: Setting = Setting {
    key: "etcd.options",
    default: Some(NONE),
    range: None,
    unit: "options of `margay etcd`",
    description: "further options of the door; unless they name others, it has the certificate of the node, and \
                  checks the roles of its callers",
    restart: Restart::Needed,
};

pub(super) const GATEWAY_LISTEN: Setting = Setting {
    key: "gateway.listen",
    default: Some("off"),
    range: None,
    unit: "off, or address:port",
    description: "the node runs a gateway for JSON there, usually with port 7580",
    restart: Restart::Needed,
};

pub(super) const GATEWAY_OPTIONS: Setting = Setting {
    key: "gateway.options",
    default: Some(NONE),
    range: None,
    unit: "options of `margay gateway`",
    description: "further options of the gateway; with the certificate of the node, it always checks the roles of \
                  its callers",
    restart: Restart::Needed,
};

/// All settings, in the order in which `margay config reference` lists them.
pub const SETTINGS: [&Setting; 32] = [
    &DATA,
    &LISTEN,
    &HTTP_LISTEN,
    &CLUSTER_NAME,
    &CLUSTER_NODES,
    &FOUND_UNTIL,
    &ETCD_LISTEN,
    &ETCD_CREATE,
    &ETCD_OPTIONS,
    &GATEWAY_LISTEN,
    &GATEWAY_OPTIONS,
    &CORES,
    &POLL,
    &IO_DRIVER,
    &IO_DIRECT,
    &DISK_IOPS,
    &DISK_BANDWIDTH,
    &BACKGROUND_BANDWIDTH,
    &IN_FLIGHT_WRITES,
    &WRITE_INTERVAL,
    &SEGMENT_BYTES,
    &SPARES,
    &RESERVE_CHECKPOINTS,
    &MEMORY_LIMIT,
    &ELECTION_TIMEOUT_MIN,
    &SECURITY_MODE,
    &SECURITY_CA,
    &SECURITY_CERT,
    &SECURITY_KEY,
    &SECURITY_ADMIN,
    &HTTP_TLS,
    &HTTP_HOSTS,
];

/// A deliberate limit on the number of settings, which keeps them few enough for an operator to know.
const SETTINGS_MAX: usize = 32;

const _: () = assert!(SETTINGS.len() <= SETTINGS_MAX);

/// Returns the setting with this key.
pub(super) fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.into_iter().find(|setting| setting.key == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_is_combined_with_the_range() {
        assert_eq!(SPARES.unit_and_range(), "2..64 segments");
        assert_eq!(
            SEGMENT_BYTES.unit_and_range(),
            "4MiB..1GiB, a multiple of 4096"
        );
        assert_eq!(DATA.unit_and_range(), "directory");
        for setting in SETTINGS {
            let is_size = matches!(setting.range, Some(Range::Bytes(..)));
            assert!(
                !is_size || setting.unit.starts_with("bytes"),
                "{}",
                setting.key
            );
        }
    }
}
