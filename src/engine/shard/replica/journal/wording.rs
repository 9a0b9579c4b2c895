//! Describes operator requests and their responses in words, for the node's text log and the audit records.
//!
//! `wording_of` excludes some requests, such as those that change nothing or are only one step of a larger operation. A
//! request without its own match arm is described by the name of its variant, so a new kind of request is logged by
//! default.

use crate::shard::parts::node_states::NodeStates;
use margay_types::{GroupId, Incarnation, NodeId};
use margay_wire::admin::backup::BackupAction;
use margay_wire::admin::{
    ClusterSetting, Intent, KeyspaceCreate, NodeAddress, NodeChange, NodeChangeRequest,
    NodeReplace, OperatorRequest, Order, RecoverStep, RecoveryAction, Request, UpgradeRequest,
    read_answer,
};
use margay_wire::genesis::Genesis;
use std::fmt::{self, Debug, Display};

/// The maximum number of items that `format_list` names. Further items are only counted.
const NAMED_MAX: usize = 12;

/// The description of a request, and a function that describes the outcome from the encoded response.
#[derive(Debug)]
pub(super) struct Wording {
    text: String,
    /// Returns `None` if it cannot describe the response.
    outcome: fn(&[u8]) -> Option<String>,
}

impl Wording {
    /// Creates the wording for a request whose response is an enum. The outcome is described by the name of the
    /// response's variant. The first argument only selects the type `R`.
    fn for_enum<R: Request<Answer: Debug>>(_: &R, text: String) -> Self {
        let outcome = |output: &[u8]| Some(variant_label(&read_answer::<R>(output).ok()?));
        Self { text, outcome }
    }

    /// Creates the wording for a request whose outcome is always described as "done", unless it is refused.
    fn always_done(text: String) -> Self {
        let outcome = |_: &[u8]| Some("done".to_owned());
        Self { text, outcome }
    }

    /// Describes the outcome, given the encoded response `output`. Falls back to "answered".
    pub(super) fn outcome(&self, output: &[u8]) -> String {
        (self.outcome)(output).unwrap_or_else(|| "answered".to_owned())
    }
}

impl Display for Wording {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

/// Returns the wording for a request, or `None` if the request is not logged.
#[expect(clippy::too_many_lines, reason = "a table: one arm for each request")]
pub(super) fn wording_of(request: &OperatorRequest, nodes: &NodeStates) -> Option<Wording> {
    use OperatorRequest as Operation;
    let group = request.group();
    // A dry run (`Intent::Plan`) is not logged.
    let skip_dry_run = |intent: Intent| (intent == Intent::Begin).then_some(());
    Some(match request {
        Operation::Map(_)
        | Operation::NodeInfo(_)
        | Operation::Claim(_)
        | Operation::KeyspaceDetails(_)
        | Operation::KeyspaceList(_)
        | Operation::Status(_)
        | Operation::KnownNodes(_)
        | Operation::ChangeList(_)
        | Operation::Timing(_)
        | Operation::Io(_)
        | Operation::Background(_)
        | Operation::Load(_)
        | Operation::Tuning(_)
        | Operation::Services(_)
        | Operation::ServiceState(_)
        | Operation::Logs(_)
        | Operation::Kept(_)
        | Operation::Chain(_)
        | Operation::RestoreStep(_)
        | Operation::AccessList(_)
        | Operation::Audit(_)
        | Operation::Security(_)
        | Operation::Callers(_)
        | Operation::BackupTimes(_)
        | Operation::Diagnosis(_)
        | Operation::Quorums(_)
        | Operation::Usage(_)
        | Operation::Types(_)
        | Operation::MovesConfirm(_)
        | Operation::HoldStep(_)
        | Operation::SessionList(_) => return None,
        Operation::AccessChange(it) => Wording::for_enum(
            it,
            match it.role {
                Some(role) => format!("grant {role} on {} to {}", it.keyspaces, it.principal),
                None => format!("revoke the role of {} on {}", it.principal, it.keyspaces),
            },
        ),
        Operation::Bootstrap(it) => {
            let genesis = Genesis::decode(&it.genesis);
            let name = genesis.as_ref().map_or("?", Genesis::name);
            Wording::for_enum(it, format!("bootstrap cluster {name}"))
        }
        Operation::KeyspaceCreate(it) => Wording::for_enum(it, describe_creation(it)),
        Operation::KeyspaceCreateSpread(it) => {
            Wording::for_enum(it, describe_creation(&it.request))
        }
        Operation::KeyspaceRestore(it) => {
            skip_dry_run(it.intent)?;
            Wording::for_enum(it, format!("restore keyspace {}", it.request.name))
        }
        Operation::BackupStep(it) => {
            // Log one request for each backup. A backup begins by pinning a checkpoint of group 0, the metadata group.
            // It sends the pin request many times, but the release request only once, so log the release.
            (it.group == GroupId::SYSTEM && it.action == BackupAction::Release).then_some(())?;
            // Include the top 24 bits of the backup's run id. Otherwise the line of a second backup would be suppressed
            // as a duplicate.
            Wording::always_done(format!("begin a backup, run {:x}", it.run >> 40))
        }
        Operation::BackupFinished(it) => {
            let keyspaces = format_list("keyspace", it.keyspaces.iter().map(|(name, _)| name));
            Wording::always_done(format!("finish a backup of {keyspaces}"))
        }
        Operation::KeyspaceDelete(it) => {
            Wording::for_enum(it, format!("delete keyspace {}", it.name))
        }
        Operation::Upgrade(it) => upgrade_wording(it)?,
        Operation::NodeReplace(it) => Wording::for_enum(it, describe_replace(it)),
        Operation::NodeChange(it) => {
            let NodeChangeRequest::Make(change) = it else {
                return None;
            };
            Wording::for_enum(it, describe_node_change(change, nodes))
        }
        Operation::AddressesSet(it) => Wording::for_enum(it, describe_addresses(&it.0)),
        Operation::ChangeOrder(it) => {
            skip_dry_run(it.intent)?;
            Wording::for_enum(it, order(&it.order))
        }
        Operation::Settings(it) => match it.put.as_ref()? {
            (name, Some(value)) => Wording::for_enum(
                it,
                format!("set {name} to {}", describe_setting(name, *value)),
            ),
            (name, None) => Wording::for_enum(it, format!("set {name} to its default")),
        },
        Operation::GroupTransfer(it) => {
            skip_dry_run(it.intent)?;
            Wording::for_enum(it, format!("transfer group {group} to node {}", it.to))
        }
        Operation::ReplicaReplace(it) => {
            skip_dry_run(it.intent)?;
            Wording::for_enum(
                it,
                format!("replace the replica of group {group} on node {}", it.node),
            )
        }
        Operation::GroupSkip(it) => {
            skip_dry_run(it.intent)?;
            Wording::for_enum(
                it,
                format!("skip a call at entry {} of group {group}", it.callback.0),
            )
        }
        Operation::Options(it) => {
            it.change.as_ref().filter(|it| !it.is_plan)?;
            Wording::for_enum(it, format!("alter the options of group {group}"))
        }
        // The text names no group, so that the requests for all groups of a keyspace are suppressed as duplicates.
        Operation::GroupSeal(_) => Wording::always_done("seal groups for deletion".to_owned()),
        Operation::GroupAcknowledge(_) => {
            Wording::always_done(format!("acknowledge the losses of group {group}"))
        }
        Operation::ReplicaRecover(it) => {
            Wording::for_enum(it, format!("recover group {group}, {}", step(&it.step)?))
        }
        Operation::RecoveryStep(it) => {
            let action = if let RecoveryAction::Step(recover_step)
            | RecoveryAction::StepWithout(_, recover_step) = &it.action
            {
                step(recover_step)?
            } else {
                variant_label(&it.action)
            };
            Wording::for_enum(it, format!("recover group {group}, {action}"))
        }
        Operation::RecoveryPromise(_) => Wording {
            text: "begin a forced recovery".to_owned(),
            outcome: |_| None,
        },
        Operation::RecoveryRestart(it) => {
            Wording::for_enum(it, format!("start group {} again, empty", it.1))
        }
        Operation::GroupsCountOn(it) => {
            Wording::always_done(format!("number new groups above {}", it.1))
        }
        Operation::SessionExpire(it) => Wording::always_done(format!(
            "expire session {group}/{} of client {}",
            it.session, it.client
        )),
        // Clippy warns if a known request falls through to this arm.
        _ => Wording {
            text: variant_label(request),
            outcome: |_| None,
        },
    })
}

fn describe_creation(request: &KeyspaceCreate) -> String {
    format!(
        "create keyspace {} with machine {}",
        request.name, request.machine
    )
}

fn describe_setting(name: &str, value: u64) -> String {
    match ClusterSetting::named(name).and_then(|it| it.word(value)) {
        Some(label) => label.to_owned(),
        None if value == ClusterSetting::NEVER => "never".to_owned(),
        None => format!("{value} ms"),
    }
}

fn describe_replace(request: &NodeReplace) -> String {
    match request {
        NodeReplace::Replace { new, .. } => format!("replace node {} by {}", new.node, new.address),
        NodeReplace::Join(it) => format!("become node {} of cluster {}", it.node, it.name),
        NodeReplace::Renew(it) => format!("become node incarnation {it}"),
    }
}

/// Returns the wording for an upgrade, or `None` if the request raises no version. The *rules* are the version of
/// Margay's own behaviour in the cluster.
fn upgrade_wording(request: &UpgradeRequest) -> Option<Wording> {
    let raise = request.raise.as_ref()?;
    let machines = raise
        .machines
        .iter()
        .map(|(name, version)| format!(", {name} {version}"));
    let outcome = |output: &[u8]| {
        let lacking: Vec<NodeId> = read_answer::<UpgradeRequest>(output).ok()?.lacking;
        Some(match lacking.is_empty() {
            true => "accepted".to_owned(),
            false => format!("refused because of {}", format_list("node", lacking.iter())),
        })
    };
    let text = format!(
        "upgrade to rules {}{}",
        raise.rules,
        machines.collect::<String>()
    );
    Some(Wording { text, outcome })
}

fn describe_node_change(change: &NodeChange, nodes: &NodeStates) -> String {
    let name = |node: &Incarnation| match nodes.row_by_incarnation(*node) {
        Some(row) => format!("node {} ({})", row.node, row.address),
        None => format!("the node with incarnation {node}"),
    };
    match change {
        NodeChange::Join { address, .. } => format!("join {address}"),
        NodeChange::Move(moved) => describe_addresses(moved),
        NodeChange::Zone(node, zone) => {
            format!("put {} into zone {zone}", name(node))
        }
        NodeChange::Activate(node)
        | NodeChange::Drain(node)
        | NodeChange::Undrain(node)
        | NodeChange::Leave(node)
        | NodeChange::Release(node)
        | NodeChange::Remove(node) => format!("{} {}", variant_label(change), name(node)),
        NodeChange::Merge { .. } => "settle the nodes after a recovery".to_owned(),
        _ => variant_label(change),
    }
}

fn describe_addresses(moved: &[NodeAddress]) -> String {
    let addresses = moved.iter().map(|it| &it.address);
    format!("set the addresses of {}", format_list("node", addresses))
}

/// Describes an operator's order to change the placement of replicas.
fn order(order: &Order) -> String {
    match order {
        Order::Move { group, from, to } => {
            format!("move group {group} from node {from} to node {to}")
        }
        Order::Alter {
            keyspace,
            replicas,
            passive,
        } => {
            let counts = [("replicas", replicas), ("passive", passive)].into_iter();
            let counts = counts.filter_map(|(name, count)| Some(format!(", {name} {}", (*count)?)));
            format!("alter keyspace {keyspace}{}", counts.collect::<String>())
        }
        Order::Grow { keyspace, replicas } => {
            format!("let keyspace {keyspace} grow to {replicas} replicas")
        }
        Order::Rebalance => "rebalance".to_owned(),
        Order::Cancel(cause) => format!("cancel the change {cause}"),
        _ => variant_label(order),
    }
}

/// Describes a step of a group's recovery. Returns `None` for `Look`, which changes nothing.
fn step(step: &RecoverStep) -> Option<String> {
    (*step != RecoverStep::Look).then(|| variant_label(step))
}

/// Returns the name of an enum variant in lowercase words, without its data. For example, `Refused(BadName)` becomes
/// `refused: bad name`.
///
/// The name is parsed from the `Debug` output. The wrappers `Answered` and `Step` are skipped, and `Ok` becomes
/// `accepted`.
fn variant_label(value: &impl Debug) -> String {
    let mut label = String::new();
    for part in format!("{value:?}").split('(') {
        match part
            .split(|it: char| !it.is_ascii_alphanumeric())
            .next()
            .unwrap_or_default()
        {
            "Answered" | "Step" => {}
            "Err" | "Refused" => label.push_str("refused: "),
            "Ok" => return "accepted".to_owned(),
            name => {
                for (at, character) in name.char_indices() {
                    label.extend((at > 0 && character.is_uppercase()).then_some(' '));
                    label.push(character.to_ascii_lowercase());
                }
                break;
            }
        }
    }
    label
}

/// Formats a list as `group 1` or `groups 1 2 3`. A list of more than `NAMED_MAX` items is cut off, and ends like
/// `and 5 more`.
pub(super) fn format_list(noun: &str, all: impl ExactSizeIterator<Item: Display>) -> String {
    let count = all.len();
    let named: String = all.take(NAMED_MAX).map(|it| format!(" {it}")).collect();
    match count {
        1 => format!("{noun}{named}"),
        ..=NAMED_MAX => format!("{noun}s{named}"),
        _ => format!("{noun}s{named} and {} more", count - NAMED_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_wire::admin::{ChangeRefusal, KeyspaceCreated, KeyspaceRefusal, SpreadCreated};

    #[test]
    fn a_label_has_variant_names_but_no_data() {
        let refused = KeyspaceCreated::Refused(KeyspaceRefusal::BadGroupCount { max: 3 });
        assert_eq!(
            variant_label(&SpreadCreated::Answered(refused)),
            "refused: bad group count"
        );
        let refused: Result<u8, _> = Err(ChangeRefusal::NoSuchKeyspace("a(b".to_owned()));
        assert_eq!(variant_label(&refused), "refused: no such keyspace");
        assert_eq!(variant_label(&Ok::<_, ()>(["secret"])), "accepted");
    }
}
