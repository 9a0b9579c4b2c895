//! Reads and validates the settings of one node.
//!
//! Settings come from five sources. A source overrides those to its left:
//!
//! ```text
//!   default  <  tuning profile  <  configuration file  <  MARGAY_* variables  <  --set and other flags
//! ```
//!
//! Each source provides values as text. [`Layers`] collects them together with their [`Source`], and [`Config`] holds
//! the parsed values.
//!
//! Validation is strict, and all [`Problems`] are collected in one pass. An unknown key is rejected, with a suggestion
//! if a valid name is similar. The message for an invalid value names its source. No setting weakens durability.
//!
//! Cluster-wide settings, such as `election_timeout`, are not defined here. They are stored in group 0, the Raft group
//! that holds the cluster's metadata.

mod built_in_profiles;
mod cores;
// `endpoint` and `size` are source files of the client crate, and are compiled here too. The server thus parses
// addresses and sizes exactly as the client does, without depending on that crate.
#[path = "../../client/input/endpoint.rs"]
#[expect(unreachable_pub, reason = "it is public where it comes from")]
mod endpoint;
mod expectation;
mod fact;
mod file;
mod flat_profile;
mod io;
mod layers;
mod nearest;
mod problem;
mod profile;
mod profile_chain;
mod security;
mod services;
mod setting;
#[path = "../../client/input/size.rs"]
#[expect(unreachable_pub, reason = "it is public where it comes from")]
mod size;
mod source;
mod value;

pub use cores::Cores;
pub use expectation::{Condition, Expectation, Severity};
pub use fact::Fact;
pub use io::{DirectIo, Driver};
pub use layers::{Layers, ProfileOverride};
pub use problem::{Problem, Problems, Subject};
pub use profile::Profile;
pub use security::{CERTIFICATE_FILES, HttpTls, SecurityConfig, SecurityMode};
pub use services::{FoundingConfig, ProxyConfig, ServicesConfig};
pub use setting::{DEFAULT_ADMINISTRATOR, Range, Restart, SETTINGS, Setting};
pub use source::Source;

use core::net::SocketAddr;
use margay_engine::codes::Code;
use margay_engine::limits::monitor::HTTP_DESCRIPTORS;
use margay_engine::storage::LogOptions;
use std::path::PathBuf;

/// The parsed settings of a node. [`SETTINGS`] describes each setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// `data`: the directory with all data of the node.
    pub data: PathBuf,
    /// `listen`: the address that clients and other nodes connect to.
    pub listen: SocketAddr,
    /// `http.listen`: the address of the HTTP port for metrics, health probes and the status page. `None` if the port
    /// is off.
    pub http_listen: Option<SocketAddr>,
    /// `http.hosts`: the names in the `Host` header for which the HTTP port serves requests.
    pub http_hosts: margay_tls::HostPolicy,
    /// `shards.cores`: the cores that run a shard (one of the node's per-core threads).
    pub cores: Cores,
    /// `shards.poll_us`: how many microseconds a shard busy-polls after its last work before it sleeps. The node turns
    /// polling off if the shards' cores are unsuitable, for example if the shards are not pinned.
    pub poll_us: u64,
    /// `disk.iops`: the limit on disk operations per second, if any.
    pub disk_iops: Option<u64>,
    /// `disk.bandwidth`: the limit on the disk's bytes per second, if any.
    pub disk_bytes_per_second: Option<u64>,
    /// `disk.background_bandwidth`: the cap on the rate of background I/O that is not urgent, if any.
    pub background_bytes_per_second: Option<u64>,
    /// The keys and unparsed values of the tuning settings, such as `shards.*`, `io.*` and `log.*`. The node includes
    /// them in its reports.
    pub tuning: Vec<(String, String)>,
    /// `io.driver`: the choice between io_uring and epoll.
    pub driver: Driver,
    /// `io.direct`: whether the log bypasses the page cache.
    pub direct_io: DirectIo,
    /// `log.*`: the settings of each shard's log.
    pub log: LogConfig,
    /// `memory.limit`: the memory that the node may use. `None` if the setting is `auto`.
    pub memory_limit_bytes: Option<u64>,
    /// `election.least_ms`: the minimum election timeout of this node.
    pub election_timeout_min_ms: u64,
    /// Whether the only voter of a group serves at once after a restart, instead of listening for other members first.
    /// This is no setting: only `margay dev` asks for it.
    pub skips_listening: bool,
    /// `security.*`: the TLS settings. `None` if the node uses no TLS.
    pub security: Option<SecurityConfig>,
    /// The key and the address of a `listen` setting that would let strangers in: the address is not loopback, the node
    /// has no certificates, and `security.mode` is not `off`. Such a node must not start.
    pub unprotected: Option<(&'static str, SocketAddr)>,
    /// `cluster.*`, `etcd.*` and `gateway.*`: the settings for creating a new cluster, and for the etcd and JSON
    /// proxies.
    pub services: ServicesConfig,
}

/// The settings of each shard's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `log.in_flight_writes`: the maximum number of durable writes in flight. The log may add one more write, which
    /// has no records and only confirms that earlier writes are durable.
    pub in_flight_writes: u64,
    /// `log.write_interval_us`: the usual minimum time between two durable writes. A full batch or an urgent record,
    /// such as a vote, does not wait for it.
    pub write_interval_us: u64,
    /// `log.segment_bytes`: the size of a segment, which is one file of the log. An existing log keeps its size.
    pub segment_bytes: u64,
    /// `log.spares`: the number of unused segments that are kept ready, besides the one that is reserved for
    /// emergencies.
    pub spares: u64,
    /// `log.reserve_checkpoints`: whether disk space is reserved for the next checkpoints (snapshots of the machines'
    /// states). `None` stands for `auto`, which a starting node resolves from its data directory.
    pub reserves_checkpoints: Option<bool>,
}

impl LogConfig {
    /// Converts these settings to the options of a log.
    #[must_use]
    pub fn options(self) -> LogOptions {
        let count = |number: u64| usize::try_from(number).expect("settings have small ranges");
        LogOptions {
            segment_bytes: self.segment_bytes,
            writes_in_flight: count(self.in_flight_writes),
            write_interval_ns: self.write_interval_us * 1_000,
            spares: count(self.spares),
            reserves_checkpoints: self.reserves_checkpoints.unwrap_or(true),
            ..LogOptions::default()
        }
    }
}

impl Config {
    /// Parses the values of all settings.
    ///
    /// # Errors
    /// Returns all problems that were found in any source, sorted by location.
    pub fn new(layers: &Layers) -> Result<Self, Problems> {
        let mut problems = layers.problems();
        let has_unread_file = problems
            .iter()
            .any(|problem| matches!(problem.code, Code::FileUnreadable | Code::FileMalformed));
        let config = Self::read(layers, &mut problems);
        if has_unread_file {
            // A setting that seems to be missing may be in the part of a file that could not be read.
            problems.retain(|problem| problem.code != Code::ValueMissing);
        }
        match (Problems::sorted(problems), config) {
            (None, Some(config)) => Ok(config),
            (None, None) => unreachable!("a setting without a value is a problem"),
            (Some(problems), _) => Err(problems),
        }
    }

    /// Disables busy-polling. Also sets `shards.poll_us` to 0 in the field `tuning`, so that reports show the value
    /// that is in effect.
    pub fn turn_polling_off(&mut self) {
        self.poll_us = 0;
        for (_, text) in self
            .tuning
            .iter_mut()
            .filter(|it| it.0 == setting::POLL.key)
        {
            *text = "0".to_owned();
        }
    }

    /// Returns the number of file descriptors to reserve for the HTTP port, which is 0 if the port is off.
    #[must_use]
    pub fn http_descriptors(&self) -> usize {
        self.http_listen.map_or(0, |_| HTTP_DESCRIPTORS)
    }

    /// Parses all settings, and adds their errors to `problems`. Each `?` comes after the last setting is parsed, so
    /// that one error does not hide the others.
    fn read(layers: &Layers, problems: &mut Vec<Problem>) -> Option<Self> {
        let data = layers.value(&setting::DATA, value::path, problems);
        let listen = layers.value(&setting::LISTEN, value::address, problems);
        let http_listen = layers.value(&setting::HTTP_LISTEN, value::optional_address, problems);
        let services = ServicesConfig::read(layers, problems);
        let addresses = listen_addresses(listen, http_listen.flatten(), &services);
        problems.extend(port_conflict(layers, &addresses));
        let cores = layers.value(&setting::CORES, Cores::parse, problems);
        let poll_us = layers.value(&setting::POLL, value::number, problems);
        let iops = layers.value(&setting::DISK_IOPS, value::iops, problems);
        let bandwidth = layers.value(&setting::DISK_BANDWIDTH, value::bandwidth, problems);
        let background = layers.value(&setting::BACKGROUND_BANDWIDTH, value::bandwidth, problems);
        let write_interval_us = layers.value(&setting::WRITE_INTERVAL, value::number, problems);
        let driver = layers.value(&setting::IO_DRIVER, Driver::parse, problems);
        let direct_io = layers.value(&setting::IO_DIRECT, DirectIo::parse, problems);
        let in_flight_writes = layers.value(&setting::IN_FLIGHT_WRITES, value::number, problems);
        let segment_bytes =
            layers.value(&setting::SEGMENT_BYTES, value::block_aligned_size, problems);
        let spares = layers.value(&setting::SPARES, value::number, problems);
        let reserves = layers.value(&setting::RESERVE_CHECKPOINTS, value::auto_boolean, problems);
        let memory_limit_bytes = layers.value(&setting::MEMORY_LIMIT, value::memory, problems);
        let timeout_ms = layers.value(&setting::ELECTION_TIMEOUT_MIN, value::number, problems);
        let security = SecurityConfig::read(layers, data.as_deref(), problems);
        let unprotected = addresses
            .into_iter()
            .find(|(_, it)| !it.ip().to_canonical().is_loopback())
            .filter(|_| security.is_none() && !security::is_turned_off(layers));
        let http_hosts = layers.value(&setting::HTTP_HOSTS, security::parse_host_policy, problems);
        Some(Self {
            unprotected,
            security,
            services,
            memory_limit_bytes: memory_limit_bytes?,
            election_timeout_min_ms: timeout_ms?,
            skips_listening: false,
            data: data?,
            listen: listen?,
            http_listen: http_listen?,
            http_hosts: http_hosts?,
            cores: cores?,
            poll_us: poll_us?,
            disk_iops: iops?,
            disk_bytes_per_second: bandwidth?,
            background_bytes_per_second: background?,
            tuning: tuning(layers),
            driver: driver?,
            direct_io: direct_io?,
            log: LogConfig {
                in_flight_writes: in_flight_writes?,
                segment_bytes: segment_bytes?,
                write_interval_us: write_interval_us?,
                spares: spares?,
                reserves_checkpoints: reserves?,
            },
        })
    }
}

/// Returns the keys and unparsed values of the tuning settings.
fn tuning(layers: &Layers) -> Vec<(String, String)> {
    let prefixes = ["shards.", "io.", "disk.", "log.", "memory.", "election."];
    let keys = SETTINGS.iter().map(|it| it.key);
    keys.filter(|key| prefixes.iter().any(|it| key.starts_with(it)))
        .filter_map(|key| Some((key.to_owned(), layers.get(key)?.0.trim().to_owned())))
        .collect()
}

/// Returns all addresses on which the node and its proxies listen, each with the key of its setting. The order is
/// `listen`, `http.listen`, `etcd.listen`, `gateway.listen`.
fn listen_addresses(
    listen: Option<SocketAddr>,
    http: Option<SocketAddr>,
    services: &ServicesConfig,
) -> Vec<(&'static str, SocketAddr)> {
    let node_addresses = [
        (setting::LISTEN.key, listen),
        (setting::HTTP_LISTEN.key, http),
    ];
    let node_addresses = node_addresses
        .into_iter()
        .filter_map(|(key, it)| Some((key, it?)));
    let proxy_addresses = services
        .proxies()
        .flat_map(|(key, door)| door.listen.iter().map(move |it| (key, *it)));
    node_addresses.chain(proxy_addresses).collect()
}

/// Returns a problem if two of the listening addresses in `all` conflict. The problem is attributed to the later one.
fn port_conflict(layers: &Layers, all: &[(&str, SocketAddr)]) -> Option<Problem> {
    let in_conflict = |one: SocketAddr, other: SocketAddr| {
        let has_wildcard = one.ip().is_unspecified() || other.ip().is_unspecified();
        one.port() == other.port() && (has_wildcard || one.ip() == other.ip())
    };
    let (key, earlier_key) = all.iter().enumerate().find_map(|(at, (key, address))| {
        let (earlier_key, _) = all[..at].iter().find(|it| in_conflict(it.1, *address))?;
        Some((*key, earlier_key))
    })?;
    let (text, source) = layers.get(key)?;
    let problem = Problem::new(Code::ValueRefused, Subject::Setting(key.to_owned()));
    let problem = problem.value(text).source(source.clone());
    Some(problem.reason(format!("`{earlier_key}` has this port")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_and_a_directory_make_a_configuration() {
        let mut layers = Layers::new();
        layers.add_assignment("data=/data/n1");
        let config = Config::new(&layers).expect("nothing is wrong");
        assert_eq!(config.data, PathBuf::from("/data/n1"));
        assert_eq!(config.cores, Cores::Auto);
    }

    #[test]
    fn http_listen_is_off_or_a_full_address_without_conflict() {
        let read = |text: &str| {
            let mut layers = Layers::new();
            layers.add_assignment("data=/data/n1");
            layers.add_assignment(&format!("http.listen={text}"));
            Config::new(&layers).ok().map(|config| config.http_listen)
        };
        assert_eq!(read("off"), Some(None));
        assert_eq!(read("[::1]:7480"), Some("[::1]:7480".parse().ok()));
        for wrong in [
            "",
            "on",
            "7480",
            "127.0.0.1",
            "127.0.0.1:0",
            "127.0.0.1:7400",
        ] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn everything_that_is_wrong_is_found_at_once() {
        let mut layers = Layers::new();
        for assignment in [
            "log.spares=1",
            "listen=here",
            "spare=3",
            "log.segment_bytes",
        ] {
            layers.add_assignment(assignment);
        }
        let problems = Config::new(&layers).expect_err("four things are wrong, one is missing");
        let codes: Vec<Code> = problems.all().iter().map(|problem| problem.code).collect();
        let count = |code| codes.iter().filter(|found| **found == code).count();
        assert_eq!(count(Code::ValueRefused), 3, "{codes:?}");
        assert_eq!(count(Code::UnknownSetting), 1, "{codes:?}");
        assert_eq!(codes.last(), Some(&Code::ValueMissing));
    }

    #[test]
    fn an_overridden_value_must_still_be_valid() {
        let mut layers = Layers::new();
        for assignment in ["data=/data/n1", "log.spares=1", "log.spares=2"] {
            layers.add_assignment(assignment);
        }
        let problems = Config::new(&layers).expect_err("the first of them is out of range");
        assert_eq!(problems.all().len(), 1);
    }
}
