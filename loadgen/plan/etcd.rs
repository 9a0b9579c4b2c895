//! The options of `loadgen etcd`, which puts load on etcd's API. The server is either etcd itself or a *door*, which is
//! Margay's etcd proxy (`margay etcd`).

use crate::plan::keys::Skew;
use crate::plan::rate::{Arrival, Rate};
use crate::plan::target::key_count;
use clap::{Args, ValueEnum, value_parser};
use margay_client::input::{size, time};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;

/// The smallest size of a value. Each value begins with the number of its key (4 bytes) and the time of its put (8
/// bytes).
pub(crate) const VALUE_BYTES_MIN: u32 = 12;
/// The largest size of a value. A request must fit into the initial flow-control window of an HTTP/2 stream.
const VALUE_BYTES_MAX: u32 = 60 << 10;

/// The text that follows the options in `--help`.
pub(crate) const HELP: &str = "\
Only keys below loadgen/ are written. They stay without --remove-keys, and nothing is compacted.
The load stops, with exit code 5, before a store reaches 80 % of its quota.

Examples:
  loadgen etcd 127.0.0.1:2379 --op get --check
  loadgen etcd door1:2379,door2:2379 --against etcd1:2379,etcd2:2379,etcd3:2379
  loadgen etcd door1:2379 --op watch --rate 200 --kubernetes";

/// What each operation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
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

/// The address of a door or of an etcd member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) address: String,
    /// Whether the address began with `https://` rather than `http://`. `None` if it had no scheme.
    pub(crate) has_tls: Option<bool>,
}

/// The paths of the TLS files for connecting to one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    /// The certificates of the trusted certificate authorities.
    pub(crate) authorities: PathBuf,
    /// The generator's client certificate and its private key.
    pub(crate) client_identity: Option<(PathBuf, PathBuf)>,
}

/// A load on etcd's API.
#[derive(Args, Clone, Debug, PartialEq)]
pub(crate) struct Etcd {
    /// Doors or members of one cluster; connections are spread over them
    #[arg(value_name = "HOST:PORT,..", value_delimiter = ',', value_parser = address)]
    #[arg(required = true, num_args = 1)]
    pub(crate) endpoints: Vec<Endpoint>,

    /// Another cluster, to compare with
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',', value_parser = address)]
    pub(crate) against: Vec<Endpoint>,

    /// Log in at each cluster whose users are on
    #[arg(long, value_name = "NAME:PASSWORD", value_parser = user)]
    #[arg(env = "ETCDCTL_USER", hide_env_values = true)]
    pub(crate) user: Option<(String, String)>,

    /// Authorities of the servers; with it, all endpoints have TLS but those with http://
    #[arg(long, value_name = "FILE", visible_alias = "cacert")]
    tls_ca: Option<PathBuf>,

    /// Your certificate, if the servers ask for one
    #[arg(long, value_name = "FILE", visible_alias = "cert", requires_all = ["tls_ca", "tls_key"])]
    tls_cert: Option<PathBuf>,

    /// Its key
    #[arg(
        long,
        value_name = "FILE",
        visible_alias = "key",
        requires = "tls_cert"
    )]
    tls_key: Option<PathBuf>,

    /// These files for the cluster of --against, if it has others
    #[arg(long, value_name = "CA[,CERT,KEY]", requires = "against", value_parser = tls_files)]
    against_tls: Option<TlsFiles>,

    /// Size that a store must stay below [default: the quota that it tells, or else 2GiB]
    #[arg(long, value_name = "BYTES", value_parser = size)]
    pub(crate) quota: Option<u64>,

    /// Delete all keys below loadgen/ at the end, also after a failure or Ctrl-C
    #[arg(long)]
    pub(crate) remove_keys: bool,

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
    arrival: Option<Arrival>,

    /// How long an operation of --rate may wait for room. After that it is counted but not sent
    /// [default: until 5s after the measurement]
    #[arg(long, value_name = "TIME", value_parser = time, requires = "rate")]
    pub(crate) patience: Option<Duration>,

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
    /// Returns the endpoints and TLS files of each cluster. The cluster under test comes first, followed by the cluster
    /// of `--against` if there is one.
    pub(crate) fn clusters(&self) -> impl Iterator<Item = (&[Endpoint], Option<TlsFiles>)> {
        let client_identity = self.tls_cert.clone().zip(self.tls_key.clone());
        let files = self.tls_ca.clone().map(|authorities| TlsFiles {
            authorities,
            client_identity,
        });
        let other = self.against_tls.clone().or(files.clone());
        let both = [(&self.endpoints[..], files), (&self.against[..], other)];
        both.into_iter().filter(|it| !it.0.is_empty())
    }

    /// Returns whether only one measurement is made: one round on one cluster.
    pub(crate) fn is_single_measurement(&self) -> bool {
        self.rounds() == 1 && self.against.is_empty()
    }

    /// Returns the fraction of operations that are reads: 1 for `--op get`, and otherwise 0.
    pub(crate) fn read_fraction(&self) -> f64 {
        (self.op == Op::Get).into()
    }

    pub(crate) fn arrival(&self) -> Arrival {
        self.arrival.unwrap_or(Arrival::Constant)
    }

    /// Returns the number of measurements of each cluster.
    pub(crate) fn rounds(&self) -> u16 {
        self.rounds
            .unwrap_or(if self.against.is_empty() { 1 } else { 5 })
    }

    /// Returns the number of watchers, which is 0 without `--op watch`.
    pub(crate) fn watchers(&self) -> u16 {
        self.watchers.unwrap_or(100) * u16::from(self.op == Op::Watch)
    }

    /// Fails if options contradict each other, or if `--duration` is 0.
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        if self.duration.is_zero() {
            return Err("--duration must be longer than 0");
        }
        if self.watchers.is_some() && self.op != Op::Watch {
            return Err("--watchers needs --op watch");
        }
        let is_under_test =
            |other: &Endpoint| self.endpoints.iter().any(|it| it.address == other.address);
        if self.against.iter().any(is_under_test) {
            return Err("--against must name another cluster");
        }
        Ok(())
    }
}

/// Parses `HOST:PORT`. Like etcd's own tools, it also accepts an `http://` or `https://` URL.
fn address(text: &str) -> Result<Endpoint, &'static str> {
    let text = text.trim().trim_end_matches('/');
    let (has_tls, address) = match text.split_once("://") {
        Some((scheme @ ("http" | "https"), address)) => (Some(scheme == "https"), address),
        Some(_) | None => (None, text),
    };
    match address.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok() =>
        {
            let address = address.to_owned();
            Ok(Endpoint { address, has_tls })
        }
        Some(_) | None => Err("write a host and a port, such as 10.0.0.1:2379"),
    }
}

/// Parses the value of `--against-tls`: `CA` or `CA,CERT,KEY`.
fn tls_files(text: &str) -> Result<TlsFiles, &'static str> {
    let (authorities, client_identity) = match Vec::from_iter(text.split(','))[..] {
        [ca] => (ca.into(), None),
        [ca, certificate, key] => (ca.into(), Some((certificate.into(), key.into()))),
        _ => return Err("name one file or three, such as ca.crt,client.crt,client.key"),
    };
    Ok(TlsFiles {
        authorities,
        client_identity,
    })
}

/// Parses `NAME:PASSWORD`. Without a colon, the password is taken from `ETCDCTL_PASSWORD`.
fn user(text: &str) -> Result<(String, String), &'static str> {
    let env_password = std::env::var("ETCDCTL_PASSWORD").ok();
    let both = text
        .split_once(':')
        .or(env_password.as_deref().map(|it| (text, it)));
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
    fn an_address_may_be_a_url() {
        let url = address("https://[::1]:2379/").unwrap();
        assert_eq!((&url.address[..], url.has_tls), ("[::1]:2379", Some(true)));
        for (text, cause) in [("a", "a port"), (":1", "a host"), ("unix://a:1", "a host")] {
            assert!(address(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
