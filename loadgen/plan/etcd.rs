//! The options of `loadgen etcd`.

use crate::plan::keys::Skew;
use crate::plan::rate::{Arrival, Rate};
use crate::plan::target::key_count;
use clap::{Args, ValueEnum, value_parser};
use margay_client::input::{size, time};
use serde::Serialize;
use std::time::Duration;

/// A value begins with the number of its key, and the time of its put.
pub(crate) const VALUE_BYTES_MIN: u32 = 12;
/// A request must fit the window that HTTP/2 gives a new stream.
const VALUE_BYTES_MAX: u32 = 60 << 10;

pub(crate) const HELP: &str = "\
Only keys below loadgen/ are written. They stay, and nothing is compacted.

Examples:
  loadgen etcd 127.0.0.1:2379 --op get --check
  loadgen etcd door1:2379,door2:2379 --against etcd1:2379,etcd2:2379,etcd3:2379
  loadgen etcd door1:2379 --op watch --rate 200 --kubernetes";

/// What each operation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Op {
    /// Replaces a value.
    Put,
    /// Reads a value, linearizably.
    Get,
    /// Replaces a value unless it has changed, and else reads it, as Kubernetes does.
    Txn,
    /// Four calls: grants a lease, puts a key with it, renews it and revokes it.
    Lease,
    /// A put that all --watchers get. An event counts from the start of its put.
    Watch,
}

/// A load on etcd's API.
#[derive(Args, Clone, Debug, PartialEq)]
pub(crate) struct Etcd {
    /// Doors or members of one cluster, without TLS; connections are spread over them
    #[arg(value_name = "HOST:PORT,..", value_delimiter = ',', value_parser = address)]
    #[arg(required = true, num_args = 1)]
    pub(crate) endpoints: Vec<String>,

    /// Another cluster, to compare with
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',', value_parser = address)]
    pub(crate) against: Vec<String>,

    /// Log in at each cluster whose users are on
    #[arg(long, value_name = "NAME:PASSWORD", value_parser = user)]
    #[arg(env = "ETCDCTL_USER", hide_env_values = true)]
    pub(crate) user: Option<(String, String)>,

    /// Measurements of each cluster [default: 1, or 5 with --against]
    #[arg(long, value_parser = value_parser!(u16).range(1..=999))]
    rounds: Option<u16>,

    /// What each operation is
    #[arg(long, value_enum, default_value_t = Op::Put)]
    pub(crate) op: Op,

    /// Keys, such as 1M; all are filled first
    #[arg(long, value_name = "COUNT", default_value = "100k", value_parser = key_count)]
    pub(crate) keys: u32,

    /// Size of each key
    #[arg(long, value_name = "BYTES", default_value_t = 16)]
    #[arg(value_parser = value_parser!(u32).range(16..=1_024))]
    pub(crate) key_size: u32,

    /// Size of each value, such as 256 or 4KiB
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = value_size)]
    pub(crate) size: u32,

    /// Keys by kind, namespace and name, with values of 0.5 to 8 KiB by their kind
    #[arg(long, conflicts_with_all = ["size", "key_size"])]
    pub(crate) kubernetes: bool,

    /// How keys are drawn, uniform or such as zipf:0.99
    #[arg(long, default_value = "uniform")]
    pub(crate) skew: Skew,

    /// Connections to each cluster
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u16).range(1..=512))]
    pub(crate) connections: u16,

    /// Operations that each connection has under way; with --rate, at most
    #[arg(long, default_value_t = 250, value_parser = value_parser!(u16).range(1..=1_024))]
    pub(crate) in_flight: u16,

    /// With --op watch: watchers of all keys, each with a stream [default: 100]
    #[arg(long, value_parser = value_parser!(u16).range(1..=4_096))]
    watchers: Option<u16>,

    /// Operations per second, sent on schedule. Latency counts from the scheduled time [default: a closed loop]
    #[arg(long, value_name = "PER_SECOND")]
    pub(crate) rate: Option<Rate>,

    /// Distribution of the operations of --rate over time [default: constant]
    #[arg(long, value_enum, requires = "rate")]
    pub(crate) arrival: Option<Arrival>,

    /// Time before each measurement
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = time)]
    pub(crate) warmup: Duration,

    /// Time of each measurement
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    pub(crate) duration: Duration,

    /// Fail if a write is lost or out of order, a read is stale, or a watcher misses an event. Nobody else may
    /// write below loadgen/ meanwhile
    #[arg(long)]
    pub(crate) check: bool,
}

impl Etcd {
    pub(crate) fn rounds(&self) -> u16 {
        self.rounds
            .unwrap_or(if self.against.is_empty() { 1 } else { 5 })
    }

    pub(crate) fn watchers(&self) -> u16 {
        self.watchers.unwrap_or(100) * u16::from(self.op == Op::Watch)
    }

    /// Fails if options contradict each other.
    pub(crate) fn contradiction(&self) -> Result<(), &'static str> {
        if self.duration.is_zero() {
            return Err("--duration must be longer than 0");
        }
        if self.watchers.is_some() && self.op != Op::Watch {
            return Err("--watchers needs --op watch");
        }
        if self.against.iter().any(|it| self.endpoints.contains(it)) {
            return Err("--against must name another cluster");
        }
        Ok(())
    }
}

/// Reads an address, also as the URL that etcd's tools take.
fn address(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    if text.starts_with("https://") {
        return Err("this verb has no TLS: give both clusters a port without it");
    }
    let address = text
        .strip_prefix("http://")
        .unwrap_or(text)
        .trim_end_matches('/');
    match address.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok() =>
        {
            Ok(address.to_owned())
        }
        Some(_) | None => Err("write a host and a port, such as 10.0.0.1:2379"),
    }
}

fn user(text: &str) -> Result<(String, String), &'static str> {
    let apart = std::env::var("ETCDCTL_PASSWORD").ok();
    let both = text
        .split_once(':')
        .or(apart.as_deref().map(|it| (text, it)));
    let (name, password) = both.ok_or("write NAME:PASSWORD, or set ETCDCTL_PASSWORD")?;
    Ok((name.to_owned(), password.to_owned()))
}

fn value_size(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(size(text)?).ok();
    let bytes = bytes.filter(|it| (VALUE_BYTES_MIN..=VALUE_BYTES_MAX).contains(it));
    bytes.ok_or_else(|| format!("a value has {VALUE_BYTES_MIN} to {VALUE_BYTES_MAX} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_be_a_url_without_tls() {
        assert_eq!(address("http://[::1]:2379/").as_deref(), Ok("[::1]:2379"));
        for (text, cause) in [
            ("https://a:1", "no TLS"),
            ("a", "a port"),
            (":1", "a host"),
            ("unix://a:1", "a host"),
        ] {
            assert!(address(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
