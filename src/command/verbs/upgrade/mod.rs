//! `margay upgrade`: shows which versions the nodes support and which are *in force* (in use by the cluster). Its
//! subcommand `finalize` *raises* the cluster, which means that it puts newer versions in force.
//!
//! During a rolling upgrade, nodes run different binaries. Until `upgrade finalize`, they write nothing that the older
//! binaries cannot read, so each node can still go back to its previous binary.
//!
//! A node *offers* the versions that its binary supports. `finalize` raises three things, once all nodes offer them:
//!
//! * the *rules*, which are the cluster-wide version that determines what nodes may write and send;
//! * the version of each state machine ("machine" for short);
//! * the *types* of each machine, which are its data types, identified by a fingerprint of their structure.

mod directory;
mod report;

use crate::cluster::{
    AddressSource, NamedNode, NodeTypes, endpoint_failure, flaws_failure, in_parallel,
    incompatible_replicas, logs_of, node_name, node_names, operator_failure,
};
use crate::terminal::{Console, Globals, Outcome, refused};
use clap::{Args, Subcommand};
use margay_client::operator::{Deadline, PAUSE, ask, ask_cluster, locate};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::{NodeId, Rules};
use margay_wire::admin::{
    LogsReport, MachineOffer, Map, MapNode, MapRequest, Raise, Upgrade as Versions, UpgradeRequest,
};
use report::{Report, ReportMachine, ReportNode, pending_upgrades_text, text};
use std::collections::{BTreeMap, BTreeSet};

/// Show the versions of a cluster, or put new ones in force
#[derive(Args, Debug)]
pub(crate) struct Upgrade {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Status(Status),
    Finalize(Finalize),
    Directory(directory::Directory),
}

/// Show which versions each node offers, and which are in force
#[derive(Args, Debug)]
struct Status {}

/// Put the newest versions in force that all nodes offer; this cannot be undone
#[derive(Args, Debug)]
struct Finalize {
    /// Do not wait for these dead nodes; they must be upgraded to come back
    #[arg(long, value_name = "NODE,..", value_delimiter = ',')]
    without: Vec<NamedNode>,

    /// Do it; without this, only show what would be done
    #[arg(short, long)]
    yes: bool,
}

/// A node, and either its versions or the reason why they are unknown.
struct NodeVersions {
    node: MapNode,
    versions: Result<Versions, UnavailableReason>,
}

/// The reason why the versions of a node are unknown.
enum UnavailableReason {
    /// The node does not answer, or refuses the request.
    Silent(Failure),
    /// The node was not asked, because the user named it in `--without`.
    Excluded,
}

/// The cluster map (the list of nodes and keyspaces), and the versions that the nodes have reported.
struct VersionSnapshot {
    map: Map,
    nodes: Vec<NodeVersions>,
    /// Each node's report on the log entries that machines keep as part of their state.
    logs: BTreeMap<NodeId, LogsReport>,
    types: NodeTypes,
}

impl Upgrade {
    /// Returns whether the subcommand contacts the cluster.
    pub(super) const fn asks_cluster(&self) -> bool {
        !matches!(self.verb, Verb::Directory(_))
    }

    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        match &self.verb {
            Verb::Status(Status {}) => {
                let snapshot = VersionSnapshot::of(&globals.addresses(), &[], globals.deadline())?;
                console.result(&snapshot.report(), text);
                Ok(Exit::Done)
            }
            Verb::Finalize(finalize) => finalize.execute(console, globals),
            Verb::Directory(directory) => directory.execute(console, globals),
        }
    }
}

impl VersionSnapshot {
    /// Asks all nodes for their versions in parallel, except for the nodes in `without`.
    fn of(
        endpoints: &[String],
        without: &[NamedNode],
        deadline: Deadline,
    ) -> Result<Self, Failure> {
        let map = ask_cluster(endpoints, &MapRequest, deadline).map_err(endpoint_failure)?;
        let without = without.iter().map(|named| Ok(named.resolve(&map)?.node));
        let without = without.collect::<Result<Vec<NodeId>, Failure>>()?;
        let addresses = locate(endpoints, &map.nodes, deadline);
        let node_deadline = deadline.share(2);
        let versions = in_parallel(&map.nodes, |node| match without.contains(&node.node) {
            true => Err(UnavailableReason::Excluded),
            false => versions_of(&addresses[&node.node], node_deadline),
        });
        // Any certificate may read the map, but reading the versions needs a role. Report a missing role as such,
        // instead of showing all nodes as down.
        if let Some(Err(UnavailableReason::Silent(denial))) = versions.iter().find(|it| {
            matches!(it, Err(UnavailableReason::Silent(it))
                    if it.code() == Code::AccessDenied)
        }) && versions.iter().all(Result::is_err)
        {
            return Err(denial.clone());
        }
        let answering = versions.iter().zip(&map.nodes).filter(|(it, _)| it.is_ok());
        let answering = answering.map(|(_, it)| (it.node, addresses[&it.node].as_str()));
        let (logs, types) = (
            logs_of(answering.clone(), deadline.share(2)),
            NodeTypes::ask(answering, deadline.share(2)),
        );
        let nodes = map.nodes.iter().cloned().zip(versions);
        let nodes = nodes.map(|(node, versions)| NodeVersions { node, versions });
        let nodes = nodes.collect();
        Ok(Self {
            map,
            nodes,
            logs,
            types,
        })
    }

    fn included_nodes(&self) -> impl Iterator<Item = &NodeVersions> {
        let reported = self.nodes.iter();
        reported.filter(|reported| !matches!(reported.versions, Err(UnavailableReason::Excluded)))
    }

    /// Returns the nodes that `--without` excludes.
    fn without(&self) -> Vec<NodeId> {
        let is_excluded = |reported: &&NodeVersions| {
            matches!(reported.versions, Err(UnavailableReason::Excluded))
        };
        let reported = self.nodes.iter().filter(is_excluded);
        reported.map(|reported| reported.node.node).collect()
    }

    /// Returns the newest rules that all nodes offer, apart from excluded nodes. A node that does not answer counts as
    /// offering only `Rules::FLOOR`, because it could come back with any binary.
    fn common_rules(&self) -> Rules {
        let offers = self
            .included_nodes()
            .map(|reported| reported.offers().unwrap_or(Rules::FLOOR));
        offers.min().unwrap_or(Rules::FLOOR)
    }

    /// Returns the nodes that block the upgrade: those that do not answer, and those that offer older rules than
    /// another node. Excluded nodes are ignored.
    fn blockers(&self) -> Vec<NodeId> {
        let newest = self.included_nodes().filter_map(NodeVersions::offers).max();
        let behind = self.included_nodes();
        let behind =
            behind.filter(|reported| reported.offers().is_none() || reported.offers() < newest);
        behind.map(|reported| reported.node.node).collect()
    }

    /// Returns whether every node that is not excluded knows that `rules` are in force, and has upgraded all its Raft
    /// groups.
    fn all_upgraded_to(&self, rules: Rules) -> bool {
        self.included_nodes()
            .all(|reported| match &reported.versions {
                Ok(versions) => versions.rules_in_force >= rules && versions.groups_behind == 0,
                Err(UnavailableReason::Silent(_) | UnavailableReason::Excluded) => false,
            })
    }

    /// Returns the newest rules that any node reports as in force.
    fn in_force(&self) -> Rules {
        let versions = self
            .nodes
            .iter()
            .filter_map(|reported| reported.versions.as_ref().ok());
        let rules = versions.map(|versions| versions.rules_in_force);
        rules.max().unwrap_or(Rules::FLOOR)
    }

    /// Returns a report for each state machine that a keyspace uses.
    fn machines(&self) -> Vec<ReportMachine> {
        let keyspaces = self.map.keyspaces.iter();
        let names: BTreeSet<&str> = keyspaces.map(|it| it.machine.as_str()).collect();
        names.into_iter().map(|name| self.machine(name)).collect()
    }

    fn machine(&self, name: &str) -> ReportMachine {
        let offers = self.included_nodes().map(|reported| reported.machine(name));
        let offers: Option<Vec<&MachineOffer>> = offers.collect();
        let offers = offers.unwrap_or_default();
        // Compare only the nodes that report versions. The other nodes do not answer, which the output
        // already shows in its table of nodes.
        let reporting = || {
            self.included_nodes()
                .filter(|reported| reported.versions.is_ok())
        };
        let newest_of = |reported: &NodeVersions| reported.machine(name).map(|offer| offer.newest);
        let newest = reporting().filter_map(newest_of).max();
        let lacking = || reporting().filter(|reported| newest_of(reported) < newest);
        let oldest_versions = self.logs.values().flat_map(|it| &it.oldest_versions);
        let oldest = oldest_versions.filter(|it| it.0 == name).min();
        ReportMachine {
            name: name.to_owned(),
            has_new_types: self.types.new_fingerprint(name).is_some(),
            types_differ: self.types.mismatch_text(&self.map, name),
            flaws: self
                .types
                .of_machine(name)
                .next()
                .map(|it| it.1.flaws.clone())
                .unwrap_or_default(),
            oldest_live: oldest.map(|it| it.1),
            oldest_live_group: oldest.map(|it| it.2),
            offered: offers.iter().map(|offer| offer.newest).min(),
            in_force: offers.iter().map(|offer| offer.in_force).min().flatten(),
            newest,
            lacked_by: lacking()
                .map(|reported| reported.node.address.clone())
                .collect(),
            lacking: lacking()
                .map(|reported| node_name(&self.map, reported.node.node))
                .collect(),
        }
    }

    fn report(&self) -> Report {
        let (offered, in_force) = (self.common_rules(), self.in_force());
        let machines = self.machines();
        let nodes: Vec<ReportNode> = self.nodes.iter().map(report_node).collect();
        let is_up_to_date = |it: &ReportMachine| {
            it.in_force >= it.offered && it.mismatch_text().is_none() && !it.has_new_types
        };
        let machines_current = machines.iter().all(is_up_to_date);
        Report {
            is_current: machines_current
                && self.all_upgraded_to(offered)
                && self.blockers().is_empty(),
            rules_in_force: in_force.number(),
            rules_offered: offered.number(),
            nodes,
            machines,
        }
    }
}

impl NodeVersions {
    /// Returns the newest rules that the node supports, or `None` if that is unknown.
    fn offers(&self) -> Option<Rules> {
        Some(self.versions.as_ref().ok()?.rules_newest)
    }

    /// Returns the versions of the machine `name` that the node supports. Returns `None` if the node lacks the machine,
    /// or has not reported its versions.
    fn machine(&self, name: &str) -> Option<&MachineOffer> {
        let machines = &self.versions.as_ref().ok()?.machines;
        machines.iter().find(|machine| machine.name == name)
    }
}

fn versions_of(address: &str, deadline: Deadline) -> Result<Versions, UnavailableReason> {
    ask(address, &UpgradeRequest::default(), deadline).map_err(|error| {
        UnavailableReason::Silent(operator_failure(error, AddressSource::NodesOption))
    })
}

fn report_node(reported: &NodeVersions) -> ReportNode {
    let blank = ReportNode {
        node: reported.node.node.number(),
        address: reported.node.address.clone(),
        binary: None,
        rules_newest: None,
        groups_behind: None,
        reason: None,
    };
    match &reported.versions {
        Ok(versions) => ReportNode {
            binary: Some(versions.binary.clone()),
            rules_newest: Some(versions.rules_newest.number()),
            groups_behind: Some(versions.groups_behind),
            ..blank
        },
        Err(UnavailableReason::Silent(failure)) => ReportNode {
            reason: Some(failure.code().to_string()),
            ..blank
        },
        Err(UnavailableReason::Excluded) => ReportNode {
            reason: Some("not waited for".to_owned()),
            ..blank
        },
    }
}

impl Finalize {
    fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let deadline = globals.deadline();
        let endpoints = globals.addresses();
        let snapshot = VersionSnapshot::of(&endpoints, &self.without, deadline)?;
        let behind = snapshot.blockers();
        if !behind.is_empty() {
            return Err(snapshot.lacking(&behind));
        }
        let report = snapshot.report();
        require_same_machines(&report)?;
        snapshot.require_compatible_machines(&report, &endpoints, deadline)?;
        if report.is_current {
            console.result(&report, |report| {
                format!("{}\nnothing to raise", text(report))
            });
            return Ok(Exit::Done);
        }
        if !self.yes {
            console.result(&report, text);
            return Err(Failure::new(Code::Unconfirmed)
                .with("would raise", pending_upgrades_text(&report))
                .with(
                    "then",
                    "older binaries refuse the directories of these nodes",
                )
                .remedy(
                    "repeat with --yes; until then, each node can go back to the previous binary",
                ));
        }
        let machines = snapshot.machines().into_iter();
        // `Raise::machines` also carries the new types. Each is listed like a machine, with its fingerprint as the name
        // and 1 as the version.
        let fingerprints = report
            .machines
            .iter()
            .filter_map(|it| Some((snapshot.types.new_fingerprint(&it.name)?.to_owned(), 1)));
        let raise = Raise {
            rules: snapshot.common_rules(),
            machines: machines
                .filter_map(|machine| Some((machine.name, machine.offered?)))
                .chain(fingerprints)
                .collect(),
            without: snapshot.without(),
        };
        let request = UpgradeRequest { raise: Some(raise) };
        let mut has_begun = false;
        let mut types_pending = report.has_new_types();
        loop {
            let answer = ask_cluster(&endpoints, &request, deadline)
                .map_err(|error| unknown_outcome(endpoint_failure(error)))?;
            // Once the upgrade has begun, a node that is briefly unreachable must not abort it.
            if !answer.lacking.is_empty() && !has_begun {
                return Err(snapshot.lacking(&answer.lacking));
            }
            has_begun = true;
            let latest = VersionSnapshot::of(&endpoints, &self.without, deadline)
                .map_err(unknown_outcome)?;
            let report = latest.report();
            // `VersionSnapshot::of` first counts the groups that are not upgraded yet, and then asks for the types. If
            // new types came into force in between, the count is stale. So finish only if the previous snapshot already
            // had no pending types.
            if report.is_current && !types_pending {
                console.result(&report, text);
                return Ok(Exit::Done);
            }
            types_pending = report.has_new_types();
            if !deadline.pause(PAUSE) {
                let raised = format!("rules {}", report.rules_in_force);
                return Err(unfinished_error("raised so far", raised));
            }
        }
    }
}

/// Converts a failure to get an answer into an "outcome unknown" error, because the upgrade was already requested and
/// may have made progress. Other failures are returned unchanged.
fn unknown_outcome(failure: Failure) -> Failure {
    if !matches!(failure.exit(), Exit::NotReached | Exit::OutcomeUnknown) {
        return failure;
    }
    unfinished_error("reason", failure.summary())
}

/// Returns the "outcome unknown" error for an upgrade that has not finished, with the detail `fact: value`.
fn unfinished_error(fact: &'static str, value: String) -> Failure {
    Failure::new(Code::OutcomeUnknown)
        .with(fact, value)
        .remedy("repeat this command: it continues where it stopped")
        .remedy("start no older binary unless `margay upgrade status` still shows the old versions")
}

impl VersionSnapshot {
    /// Checks the machines before the upgrade, which cannot be undone. Fails in these cases:
    ///
    /// * A node reports that a machine cannot be upgraded, because Margay's encoding cannot represent one of its types.
    /// * A machine would be raised, but a node's binary cannot run one of that machine's groups.
    fn require_compatible_machines(
        &self,
        report: &Report,
        endpoints: &[String],
        deadline: Deadline,
    ) -> Result<(), Failure> {
        let mut types = report
            .machines
            .iter()
            .flat_map(|it| self.types.of_machine(&it.name));
        if let Some((_, types)) = types.find(|it| !it.1.obstacles.is_empty()) {
            return Err(flaws_failure(&types.name, &types.obstacles).with("changed", "nothing"));
        }
        let raised = report
            .machines
            .iter()
            .filter(|it| it.in_force < it.offered || it.has_new_types);
        let raised: Vec<&str> = raised.map(|it| it.name.as_str()).collect();
        if raised.is_empty() {
            return Ok(());
        }
        let incompatible = incompatible_replicas(endpoints, &self.map, deadline.share(2));
        match incompatible
            .into_iter()
            .find(|it| raised.contains(&it.1.as_str()))
        {
            Some((_, _, text)) => Err(refused::because(text)
                .with("changed", "nothing")
                .remedy("give the nodes a binary that runs all groups; see margay explain M214")),
            None => Ok(()),
        }
    }

    /// Returns the error that refuses the upgrade because `nodes` lack the new versions or do not answer.
    fn lacking(&self, nodes: &[NodeId]) -> Failure {
        refused::about("nodes", node_names(&self.map, nodes.iter().copied()))
            .because("they do not offer these versions, or do not answer")
            .remedy(NEW_BINARY)
    }
}

/// The advice for nodes that offer different versions.
const NEW_BINARY: &str = "start the new binary there; to leave out a dead node: --without NODE";

/// Fails if the nodes offer different versions or types of a machine, for example because some still run the old
/// binary. Without this check, `finalize` would raise only the versions that all nodes share, and the upgrade would
/// look finished.
fn require_same_machines(report: &Report) -> Result<(), Failure> {
    let mismatches = report.machines.iter().filter_map(|machine| {
        let mismatch = machine.mismatch_text()?;
        Some(format!("{}: {mismatch}", machine.name))
    });
    let mismatches: Vec<String> = mismatches.collect();
    if mismatches.is_empty() {
        return Ok(());
    }
    Err(Failure::new(Code::Refused)
        .with("machines", mismatches.join("\n"))
        .remedy(NEW_BINARY))
}

#[cfg(test)]
mod tests;
