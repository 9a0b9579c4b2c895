//! The options of the `margay kv` subcommands that read. They choose the replica to read from, and how fresh the answer
//! must be.
//!
//! A write with `--print-token` prints a *token*. A later read that passes the token to `--at-least` sees that write.

use super::store::Store;
use crate::cluster::{NamedNode, node_name, node_names};
use crate::terminal::argument_value;
use clap::{Args, ValueEnum};
use margay_client::{GroupId, MalformedToken, QueryLevel, ReadAt, Token, TokenError};
use margay_engine::codes::{Code, Failure};
use margay_resources::kv::At;
use std::time::Duration;

/// Where to read.
#[derive(Args, Debug)]
pub(super) struct ReadSource {
    /// How fresh: causal, sequential, bounded or linearizable
    #[arg(long, value_enum, hide_possible_values = true)]
    level: Option<Level>,

    /// leader, follower, nearest, or a node's number or address
    #[arg(long, value_name = "REPLICA", value_parser = parse_replica)]
    from: Option<Replica>,
}

/// Where to read, and how fresh the answer must be.
#[derive(Args, Debug)]
pub(super) struct ReadOptions {
    #[command(flatten)]
    pub(super) source: ReadSource,

    /// See the write that printed this token; can be repeated
    #[arg(long, value_name = "TOKEN")]
    at_least: Vec<String>,

    /// See every write this old or older [default level: sequential]
    #[arg(long, value_name = "DURATION", value_parser = argument_value::time)]
    max_staleness: Option<Duration>,

    /// Read as it was at this revision (machine `kv`)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    revision: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Level {
    Causal,
    Sequential,
    Bounded,
    Linearizable,
}

/// The value of `--from`: a role such as the leader, or a specific node.
#[derive(Clone, Debug)]
enum Replica {
    Role(ReadAt),
    Node(NamedNode),
}

fn parse_replica(text: &str) -> Result<Replica, String> {
    match text {
        "leader" => Ok(Replica::Role(ReadAt::Leader)),
        "follower" => Ok(Replica::Role(ReadAt::Follower)),
        "nearest" => Ok(Replica::Role(ReadAt::Nearest)),
        node => node.parse().map(Replica::Node),
    }
}

impl ReadSource {
    /// Returns an error message if `--level` and `--from` conflict.
    pub(super) fn conflict(&self) -> Option<&'static str> {
        let is_at_leader = matches!(self.from, None | Some(Replica::Role(ReadAt::Leader)));
        (self.level == Some(Level::Bounded) && !is_at_leader)
            .then_some("only the leader has a lease: with `--level bounded`, leave out `--from`")
    }

    /// Returns the consistency level, if the user has chosen one.
    pub(super) fn level(&self) -> Option<QueryLevel> {
        self.level.map(|level| match level {
            Level::Causal => QueryLevel::Causal,
            Level::Sequential => QueryLevel::Sequential,
            Level::Bounded => QueryLevel::BoundedLinearizable,
            Level::Linearizable => QueryLevel::Linearizable,
        })
    }

    /// Directs the reads of `store` to the replica that `--from` selects. `groups` are the Raft groups that will be
    /// read.
    ///
    /// # Errors
    /// Fails if `--from` names a node that the cluster does not have, or that lacks a replica of one of `groups`. Also
    /// fails if `Store::change_client` does.
    pub(super) fn apply_to(&self, store: &mut Store, groups: &[GroupId]) -> Result<(), Failure> {
        let cluster_map = store.map();
        let read_at = match &self.from {
            None => return Ok(()),
            Some(Replica::Role(read_at)) => *read_at,
            Some(Replica::Node(named)) => {
                let node = named.resolve(cluster_map)?.node;
                let mut groups = groups.iter().filter_map(|group| cluster_map.group(*group));
                if let Some(group_elsewhere) = groups.find(|it| !it.members.contains(&node)) {
                    return Err(Failure::new(Code::NoReplica)
                        .with("node", node_name(cluster_map, node))
                        .with("group", group_elsewhere.group)
                        .with(
                            "replicas",
                            node_names(cluster_map, group_elsewhere.members.iter().copied()),
                        )
                        .remedy("name one of these with --from, or `follower` or `nearest`"));
                }
                ReadAt::Node(node)
            }
        };
        store.change_client(|client| client.read_at(read_at))
    }
}

impl ReadOptions {
    /// Returns the revision to read in a `kv` keyspace: that of `--revision`, or else the current one.
    pub(super) fn revision_to_read(&self) -> At {
        self.revision.map_or(At::Now, At::Revision)
    }

    /// Parses the tokens of `--at-least`.
    ///
    /// # Errors
    /// Fails if a token is malformed, for example because it is incomplete.
    pub(super) fn tokens(&self) -> Result<Vec<Token>, Failure> {
        let tokens: Result<_, MalformedToken> = self.at_least.iter().map(|it| it.parse()).collect();
        tokens.map_err(|error| {
            token_failure(&error.into()).remedy("pass all that --print-token has printed")
        })
    }

    /// Configures `store` to read the Raft groups `groups` according to these options. Returns the consistency level to
    /// use for the queries.
    ///
    /// # Errors
    /// Fails in these cases:
    ///
    /// * [`ReadSource::apply_to`] or `Store::change_client` fails.
    /// * A token is refused, or cannot be checked.
    /// * `--revision` is given for a keyspace that runs the state machine `map`, which has no revisions.
    pub(super) fn apply_to(
        &self,
        store: &mut Store,
        groups: &[GroupId],
        tokens: &[Token],
    ) -> Result<QueryLevel, Failure> {
        store.require_kv_for("--revision", self.revision.is_some())?;
        self.source.apply_to(store, groups)?;
        for token in tokens {
            match store.client().at_least(token) {
                Ok(()) => {}
                Err(TokenError::Call(error)) => return Err(store.failure(error)),
                Err(error) => {
                    let remedy = "check --endpoints, or get a new token with --print-token";
                    return Err(token_failure(&error).remedy(remedy));
                }
            }
        }
        let Some(max_age) = self.max_staleness else {
            return Ok(self.source.level().unwrap_or(QueryLevel::Linearizable));
        };
        store.change_client(|client| client.no_staler_than(max_age))?;
        Ok(self.source.level().unwrap_or(QueryLevel::Sequential))
    }
}

fn token_failure(error: &TokenError) -> Failure {
    Failure::new(Code::TokenRefused).with("reason", error)
}
