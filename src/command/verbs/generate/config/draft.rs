//! Collects the settings for the file that `margay generate config` prints, with notes for the operator.
//!
//! With `--from-etcd`, some settings and notes come from the configuration of an etcd that is being migrated. The
//! clients of that etcd will connect to a *door*, which is Margay's etcd proxy.

use margay_engine::codes::{Code, Failure};
use std::collections::BTreeSet;

/// What can go wrong if the operator overlooks a note. Notes are printed in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(
    not(feature = "etcd"),
    expect(dead_code, reason = "only a move from etcd has all weights")
)]
pub(super) enum Severity {
    /// Clients that etcd refused may gain access.
    Access,
    /// Clients or nodes may fail.
    Outage,
    /// A step or a decision that the operator must take is missed.
    Task,
    /// Nothing goes wrong: the note is only informative.
    Remark,
}

/// The settings and notes that the generated file adds to the packaged `margay.toml`.
#[derive(Default)]
pub(super) struct Draft {
    /// The name of the cluster.
    pub(super) name: Option<String>,
    /// The addresses of the cluster's initial nodes.
    pub(super) nodes: Vec<String>,
    /// The number of voting members of the etcd cluster that is being migrated; 0 without `--etcd-data`.
    pub(super) etcd_voters: usize,
    /// The additional settings, as `(key, value)`.
    pub(super) settings: Vec<(&'static str, toml::Value)>,
    /// The notes for the operator, which become comments in the file.
    notes: Vec<(Severity, String)>,
    /// The problems that must be fixed before a migration from etcd.
    pub(super) blockers: Vec<String>,
}

impl Draft {
    pub(super) fn note(&mut self, severity: Severity, text: impl Into<String>) {
        self.notes.push((severity, text.into()));
    }

    /// Returns the notes, the most severe first.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = self.notes.clone();
        notes.sort_by_key(|(severity, _)| *severity);
        notes.into_iter().map(|(_, text)| text).collect()
    }

    /// Returns the port that all addresses in `nodes` share. Returns `None` if their ports differ, or `nodes` is empty.
    pub(super) fn common_port(&self) -> Option<u16> {
        let port = |node: &String| node.rsplit_once(':')?.1.parse().ok();
        let ports = BTreeSet::from_iter(self.nodes.iter().filter_map(port));
        ports.first().copied().filter(|_| ports.len() == 1)
    }

    /// Checks that neither `etcd.listen` nor `gateway.listen` uses the port that the nodes share.
    ///
    /// # Errors
    /// Fails if the ports collide. That happens, for example, if `--nodes` lists the client addresses of an etcd.
    pub(super) fn require_no_port_clash(&self) -> Result<(), Failure> {
        let Some(suffix) = self.common_port().map(|it| format!(":{it}")) else {
            return Ok(());
        };
        let listen_settings = self
            .settings
            .iter()
            .filter(|(key, _)| key.ends_with(".listen"));
        for (key, value) in listen_settings {
            if value
                .as_str()
                .is_some_and(|all| all.split(',').any(|it| it.ends_with(&suffix)))
            {
                return Err(Failure::new(Code::Misused)
                    .with(
                        "reason",
                        format!("the port in --nodes is also that of `{key}`"),
                    )
                    .remedy("name the nodes without a port: they reach each other at 7400"));
            }
        }
        Ok(())
    }

    /// Adds a note for each risk in the list of nodes: too few nodes, or different ports.
    ///
    /// Adds a blocker if there are fewer nodes than etcd has voters. That can happen if the list comes from etcd's
    /// `initial-cluster`, which lacks the members that joined later.
    pub(super) fn review_nodes(&mut self) {
        let (count, voters) = (self.nodes.len(), self.etcd_voters);
        if count < voters {
            let text = format!(
                "etcd has {voters} members, and the file names {count}: name all with --nodes"
            );
            self.blockers.push(text);
        } else if let [only] = &self.nodes[..] {
            let text = format!(
                "{only} is the only node: if that name leads to several hosts with this file, each can found a \
                 cluster of its own; for one cluster of several hosts, name each with --nodes"
            );
            self.note(Severity::Outage, text);
        }
        if (voters..3).contains(&count) {
            let text =
                "a cluster of fewer than three nodes stops when one fails; --nodes names more";
            self.note(Severity::Task, text);
        }
        if count > 1 && self.common_port().is_none() {
            let text = "the nodes have different ports: on each host, change the port of `listen` to its own";
            self.note(Severity::Outage, text);
        }
    }
}
