//! Parses the settings for the tasks that a node performs besides running replicas:
//!
//! * creating a new cluster, which is called *founding* it;
//! * running a proxy that serves etcd's API, called the *door*;
//! * running a proxy that serves JSON, called the *gateway*.

use super::endpoint::Endpoint;
use super::layers::Layers;
use super::problem::Problem;
use super::security::missing_value;
use super::setting::{self, NONE, Setting};
use super::value;
use core::net::SocketAddr;

/// The settings `cluster.*`, for founding a cluster. Nodes that do not belong to a cluster use them to create a new
/// one. Present only if `cluster.nodes` is set.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundingConfig {
    /// `cluster.name`: the name of the new cluster.
    pub name: String,
    /// `cluster.nodes`: the founding nodes, each as `host:port`.
    pub nodes: Vec<String>,
    /// `cluster.found_until`: the deadline for founding the cluster, in seconds since 1970. If it is `None`, the node
    /// does not found a cluster by itself.
    pub until_seconds: Option<u64>,
}

/// The settings of a proxy that the node runs: the etcd door (`etcd.*`) or the JSON gateway (`gateway.*`). Present only
/// if the proxy's `listen` setting is not `off`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProxyConfig {
    /// The addresses on which the proxy listens.
    pub listen: Vec<SocketAddr>,
    /// Additional command line arguments for the proxy, split as a shell would split them.
    pub options: Vec<String>,
}

/// The settings for the tasks that a node performs besides running its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServicesConfig {
    /// `cluster.*`: the settings for founding a cluster, if `cluster.nodes` is set.
    pub founding: Option<FoundingConfig>,
    /// `etcd.listen` and `etcd.options`: the settings of the door (the etcd proxy), if the node runs one.
    pub etcd: Option<ProxyConfig>,
    /// `etcd.create`: whether founding the cluster also creates the keyspace (named data set) that the door serves.
    pub creates_keyspace: bool,
    /// `gateway.*`: the settings of the gateway (the JSON proxy), if the node runs one.
    pub gateway: Option<ProxyConfig>,
}

impl ServicesConfig {
    /// Parses the settings, and adds errors to `problems`. A service is left out if one of its settings has no valid
    /// value.
    pub(super) fn read(layers: &Layers, problems: &mut Vec<Problem>) -> Self {
        let mut proxy = |listen: &Setting, options: &Setting| {
            let listen = layers.value(listen, parse_addresses, problems);
            let options = layers.value(options, split_words, problems);
            Some(ProxyConfig {
                listen: listen.filter(|it| !it.is_empty())?,
                options: options?,
            })
        };
        Self {
            etcd: proxy(&setting::ETCD_LISTEN, &setting::ETCD_OPTIONS),
            gateway: proxy(&setting::GATEWAY_LISTEN, &setting::GATEWAY_OPTIONS),
            creates_keyspace: layers.value(&setting::ETCD_CREATE, value::boolean, problems)
                == Some(true),
            founding: FoundingConfig::read(layers, problems),
        }
    }

    /// Returns the enabled proxies (door and gateway), each with the key of its `listen` setting.
    pub fn proxies(&self) -> impl Iterator<Item = (&'static str, &ProxyConfig)> {
        let both = [
            (setting::ETCD_LISTEN.key, &self.etcd),
            (setting::GATEWAY_LISTEN.key, &self.gateway),
        ];
        both.into_iter()
            .filter_map(|(key, proxy)| Some((key, proxy.as_ref()?)))
    }
}

impl FoundingConfig {
    /// Parses the settings `cluster.*`, and adds errors to `problems`. Returns `None` if `cluster.nodes` is not set, or
    /// if a required value is missing or invalid.
    fn read(layers: &Layers, problems: &mut Vec<Problem>) -> Option<Self> {
        let name = layers.value(&setting::CLUSTER_NAME, name, problems);
        let nodes = layers.value(&setting::CLUSTER_NODES, nodes, problems);
        let until_seconds = layers.value(&setting::FOUND_UNTIL, parse_timestamp, problems);
        let (name, nodes, until_seconds) = (name?, nodes?, until_seconds?);
        if nodes.is_empty() {
            let reason = "`cluster.found_until` is set";
            problems.extend(until_seconds.map(|_| missing_value(&setting::CLUSTER_NODES, reason)));
            return None;
        }
        if name.is_none() {
            problems.push(missing_value(
                &setting::CLUSTER_NAME,
                "`cluster.nodes` is set",
            ));
        }
        Some(Self {
            name: name?,
            nodes,
            until_seconds,
        })
    }
}

/// Returns the trimmed text, or `None` if it is empty or `none`. Empty text counts as unset, because that is what a
/// configuration template produces for a variable without a value.
fn non_empty(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|it| !it.is_empty() && *it != NONE)
}

/// Parses `cluster.name`.
fn name(_: &Setting, text: &str) -> Result<Option<String>, String> {
    Ok(non_empty(text).map(str::to_owned))
}

/// Parses `cluster.nodes`, a comma-separated list. Each node is normalised to `host:port`.
fn nodes(_: &Setting, text: &str) -> Result<Vec<String>, String> {
    let names = non_empty(text).into_iter().flat_map(|it| it.split(','));
    names
        .map(|it| it.parse().map(|it: Endpoint| it.to_string()))
        .collect()
}

fn parse_timestamp(_: &Setting, text: &str) -> Result<Option<u64>, String> {
    let message = "it must be a time with Z or an offset like +01:00, such as 2027-01-05T12:00:00Z; \
                `date -u -d '1 hour' +%FT%TZ` prints one";
    non_empty(text)
        .map(|it| unix_seconds(it).ok_or_else(|| message.to_owned()))
        .transpose()
}

/// Parses a TOML offset date-time into seconds since 1970. A time without an offset is rejected, because the hosts may
/// be in different time zones.
fn unix_seconds(text: &str) -> Option<u64> {
    let time: jiff::Timestamp = text.parse().ok()?;
    time.as_second().try_into().ok()
}

/// Parses a comma-separated list of socket addresses. Returns an empty list for `off`.
fn parse_addresses(_: &Setting, text: &str) -> Result<Vec<SocketAddr>, String> {
    if text.trim() == "off" {
        return Ok(Vec::new());
    }
    let read = |text: &str| {
        text.trim()
            .parse()
            .ok()
            .filter(|it: &SocketAddr| it.port() != 0)
    };
    let all: Option<Vec<SocketAddr>> = text.split(',').map(read).collect();
    all.ok_or_else(|| {
        "it must be off, or an IP address with a port and without http://, such as [::]:2379"
            .to_owned()
    })
}

fn split_words(_: &Setting, text: &str) -> Result<Vec<String>, String> {
    shlex::split(non_empty(text).unwrap_or_default())
        .ok_or_else(|| "a quote is not closed".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(assignments: &[&str]) -> (ServicesConfig, usize) {
        let (mut layers, mut problems) = (Layers::new(), Vec::new());
        assignments.iter().for_each(|it| layers.add_assignment(it));
        (ServicesConfig::read(&layers, &mut problems), problems.len())
    }

    #[test]
    fn node_lists_are_normalised() {
        let until = "cluster.found_until=1970-01-01T00:01:00Z";
        let [one, other] = ["cluster.nodes=a, b:7400", "cluster.nodes=a:7400,b"].map(|nodes| {
            read(&["cluster.name=prod", nodes, until])
                .0
                .founding
                .unwrap()
        });
        assert_eq!((&one, one.until_seconds), (&other, Some(60)));
    }

    #[test]
    fn a_deadline_may_have_any_offset_in_any_spelling_of_toml() {
        for spelling in [
            "2027-01-05T12:00:00Z",
            "2027-01-05 12:00:00Z",
            "2027-01-05t12:00:00.999z",
            "2027-01-05T12:00Z",
            "2027-01-05T12:00:00-00:00",
            "2027-01-05 17:30:00+05:30",
            "2027-01-04T23:30:00-12:30",
        ] {
            assert_eq!(unix_seconds(spelling), Some(1_799_150_400), "{spelling}");
        }
        for local in ["2027-01-05T12:00:00", "2027-01-05", "12:00:00"] {
            assert_eq!(unix_seconds(local), None, "{local}");
        }
    }

    #[test]
    fn incomplete_or_malformed_settings_are_refused() {
        assert_eq!(read(&["cluster.found_until="]).1, 0);
        for wrong in [
            "cluster.nodes=a",
            "cluster.found_until=2027-01-05T12:00:00Z",
            "cluster.found_until=2027-01-05 12:00",
            "etcd.listen=http://127.0.0.1:2379",
            "etcd.options=--cert-file 'a",
        ] {
            assert_eq!(read(&[wrong]).1, 1, "{wrong}");
        }
    }
}
