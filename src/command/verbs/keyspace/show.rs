//! `margay keyspace show`: shows one keyspace: the options of its state machine, its Raft groups, and how its keys are
//! divided among those groups.
//!
//! The command shows the options that are in force in the first group. If that group does not answer, it shows the
//! options with which the keyspace was created.
//!
//! Options are shown by name if the state machine is built in, or if this binary has a JSON schema for it. Otherwise
//! they are shown in hexadecimal, because only the machine's own codec can decode them.

use super::described_options;
use super::options::format_value;
use crate::cluster::{ClusterSnapshot, GroupOverview, endpoint_failure, keyspaces, leader_cell};
use crate::cluster::{NodeUsage, UNKNOWN_CELL, Usage, ask_leader, size_text};
use crate::terminal::{Console, Globals, Outcome, argument_value, counted, table};
use clap::Args;
use margay_client::Options;
use margay_client::encoded::MachineNames;
use margay_client::operator::{Deadline, OperatorError, ask_cluster, keyspace_list, slot_map};
use margay_client::sync::Client;
use margay_engine::codes::Exit;
use margay_json::Catalog;
use margay_resources::options::named_options;
use margay_types::GroupId;
use margay_wire::admin::OptionsRequest;
use margay_wire::admin::{Keyspace, KeyspaceDetails, KeyspaceDetailsRequest, SLOT_COUNT, Slots};
use serde::Serialize;
use serde_json::Value;

/// Show one keyspace: its machine and options, its groups, and which keys they have
#[derive(Args, Debug)]
pub(super) struct Show {
    /// Name of the keyspace
    #[arg(value_parser = argument_value::name)]
    name: String,
}

/// The JSON output.
#[derive(Serialize)]
struct Report {
    name: String,
    machine: String,
    machine_version: u32,
    /// The options by name. Null if this binary cannot decode them, or if the nodes did not report them.
    options: Option<Value>,
    /// The encoded options, in hexadecimal. Null if they could not be fetched.
    options_hex: Option<String>,
    /// Whether the keyspace's keys are spread over several groups.
    spread: bool,
    groups: Vec<ReportGroup>,
    /// The resource usage of the nodes that have replicas of the keyspace.
    usage: Vec<NodeUsage>,
}

/// A group of the keyspace.
#[derive(Serialize)]
struct ReportGroup {
    group: u32,
    /// The number of slots that belong to the group. Keys are hashed into 16,384 slots, and each slot belongs to one
    /// group.
    slot_count: u32,
    slot_ranges: Vec<SlotRange>,
    state: &'static str,
    leader: Option<u16>,
    leader_address: Option<String>,
    /// The nodes that have replicas of the group.
    replicas: Vec<u16>,
    /// The size of the group's state. Null if no node reports it.
    state_bytes: Option<u64>,
    /// How full the group's state machine is, as a percentage of its nearest limit. Null if it has no limit, or if no
    /// node reports it.
    full_percent: Option<u16>,
    /// Whether the group's options differ from those of the first group, for example after an interrupted
    /// `keyspace alter`.
    has_other_options: bool,
}

/// A range of slots, including both ends.
#[derive(Clone, Copy, Serialize)]
struct SlotRange {
    first: u16,
    last: u16,
}

impl Show {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        let (endpoints, deadline) = (globals.addresses(), globals.deadline());
        let time_left = || deadline.left().unwrap_or_default();
        let list = keyspace_list(&endpoints, time_left()).map_err(endpoint_failure)?;
        let keyspace = keyspaces::find_keyspace(&list.keyspaces, &self.name)?;
        let details = self.details(&endpoints, deadline);
        let details = details.map_err(endpoint_failure)?;
        let snapshot = ClusterSnapshot::of(&endpoints, deadline)?;
        let in_force = fetch_options(globals, &snapshot, keyspace, deadline.share(4));
        let options = in_force
            .as_deref()
            .or(details.as_ref().map(|details| details.options.as_slice()));
        let names = || self.machine_names(&endpoints, deadline.share(4));
        let decoded = options.and_then(|options| decode_options(catalog, keyspace, options, names));
        let (decoded, lines) = decoded.unzip();
        let slots = slot_map(&endpoints, time_left()).map_err(endpoint_failure)?;
        let slots = slots.slots_of(&self.name);
        let usage = snapshot.usage();
        let groups = report_groups(&keyspace.groups, slots.as_ref(), &snapshot, &usage);
        let mut usage = usage.nodes();
        usage.retain(|node| groups.iter().any(|it| it.replicas.contains(&node.node())));
        let report = Report {
            name: keyspace.name.clone(),
            machine: keyspace.machine.clone(),
            machine_version: keyspace.machine_version,
            options: decoded,
            options_hex: options.map(const_hex::encode),
            spread: groups.iter().filter(|group| group.slot_count > 0).count() > 1,
            groups,
            usage,
        };
        console.result(&report, |report| text(report, lines));
        Ok(Exit::Done)
    }

    /// Fetches the two names of the keyspace's state machine: the name under which the nodes have registered it, and
    /// the name that its type declares (`own`). This needs a client connection, because a group of the keyspace
    /// supplies the names.
    fn machine_names(&self, endpoints: &[String], deadline: Deadline) -> Option<MachineNames> {
        let time_left = || deadline.left().unwrap_or_default();
        let client =
            Client::connect_with(&endpoints.join(","), Options::default(), time_left()).ok()?;
        Some(client.within(time_left()).any_keyspace(&self.name).ok()?.1)
    }

    /// Fetches the details of the keyspace, which include the options with which it was created. Returns `None` if the
    /// keyspace does not exist.
    fn details(
        &self,
        endpoints: &[String],
        deadline: Deadline,
    ) -> Result<Option<KeyspaceDetails>, OperatorError> {
        let name = self.name.clone();
        ask_cluster(endpoints, &KeyspaceDetailsRequest { name }, deadline)
    }
}

/// Fetches the current options from the leader of the first group. Returns `None` if the group has no leader, or if the
/// request fails.
fn fetch_options(
    globals: &Globals,
    snapshot: &ClusterSnapshot,
    keyspace: &Keyspace,
    deadline: Deadline,
) -> Option<Vec<u8>> {
    let first = *keyspace.groups.first()?;
    GroupOverview::all(snapshot)
        .iter()
        .find(|it| it.group == first)?
        .leader?;
    let answer = ask_leader(
        globals,
        &snapshot.map,
        first,
        &OptionsRequest::new(first, None),
        deadline,
    );
    answer.ok()?.ok().map(|it| it.bytes)
}

/// Decodes the options, and returns them both as JSON and as lines of text. Returns `None` if this binary cannot decode
/// them. `names` fetches the machine's names from the cluster, and is called only if they are needed.
fn decode_options(
    catalog: &Catalog,
    keyspace: &Keyspace,
    bytes: &[u8],
    names: impl Fn() -> Option<MachineNames>,
) -> Option<(Value, Vec<String>)> {
    let machine = keyspace.machine.as_str();
    // A custom server may have registered another machine as `queue` or `kv`, with different options. For these two
    // names, check that the machine's type declares the same name.
    let is_built_in = || names().is_some_and(|it| it.own.as_deref() == Some(machine));
    let built_in = named_options(machine, bytes).filter(|_| !catalog.is_own(machine));
    if let Some(options) = built_in.filter(|_| !matches!(machine, "queue" | "kv") || is_built_in())
    {
        let values = options.iter().map(|it| (it.name, it.value)).collect();
        let lines = options
            .iter()
            .map(|it| format!("{}={}   {}", it.name, format_value(it), it.about));
        return Some((values, lines.collect()));
    }
    let description = catalog.find(machine, names()?.own.as_deref()).ok()?;
    let options = description
        .options_json(keyspace.machine_version, bytes)
        .ok()?;
    let lines = described_options::lines(&description, &options);
    Some((options, lines))
}

fn report_groups(
    groups: &[GroupId],
    slots: Option<&Slots>,
    snapshot: &ClusterSnapshot,
    usage: &Usage,
) -> Vec<ReportGroup> {
    let first_hash = groups
        .first()
        .and_then(|it| usage.group(*it))
        .map(|it| it.options_hash);
    let overviews = GroupOverview::all(snapshot);
    let report_group = |group: &GroupId| {
        let ranges = slots.into_iter().flat_map(Slots::ranges);
        let own = ranges.filter(|(_, owner)| owner == group);
        let own = own.map(|(range, _)| SlotRange {
            first: *range.start(),
            last: *range.end(),
        });
        let own: Vec<SlotRange> = own.collect();
        let count = own
            .iter()
            .map(|range| u32::from(range.last - range.first) + 1);
        let overview = overviews.iter().find(|known| known.group == *group);
        let leader = overview.and_then(|known| known.leader);
        let members = overview.into_iter().flat_map(|known| &known.members);
        let group_usage = usage.group(*group);
        ReportGroup {
            state_bytes: group_usage.map(|it| it.state_bytes),
            full_percent: group_usage.and_then(|it| it.percent),
            has_other_options: group_usage
                .zip(first_hash)
                .is_some_and(|(it, first)| it.options_hash != first),
            group: group.number(),
            slot_count: count.sum(),
            slot_ranges: own,
            state: overview.map_or("unknown", |known| known.state.label()),
            leader: leader.map(|node| node.number()),
            leader_address: leader.map(|node| snapshot.address(node)),
            replicas: members.map(|it| it.node.number()).collect(),
        }
    };
    groups.iter().map(report_group).collect()
}

/// Formats the report as text. `options` has a line for each option, or is `None` if they could not be decoded.
fn text(report: &Report, options: Option<Vec<String>>) -> String {
    let mut lines = vec![format!(
        "keyspace {}   machine {} version {}   {}",
        report.name,
        report.machine,
        report.machine_version,
        counted(report.groups.len(), "group"),
    )];
    match (options, &report.options_hex) {
        (Some(options), _) => lines.extend(options.iter().map(|it| format!("option   {it}"))),
        (None, Some(hex)) if hex.is_empty() => lines.push("options  the defaults".to_owned()),
        (None, Some(hex)) => lines.push(format!("options  0x{hex} (as its machine encodes them)")),
        (None, None) => lines.push("options  not reported by these nodes".to_owned()),
    }
    let rows = report.groups.iter().map(|group| {
        let nodes: Vec<String> = group.replicas.iter().map(u16::to_string).collect();
        vec![
            group.group.to_string(),
            keys_cell(group),
            group.state.to_owned(),
            leader_cell(group.leader, group.leader_address.as_deref()),
            nodes.join(" "),
            group.state_bytes.map_or(UNKNOWN_CELL.to_owned(), |it| {
                size_text(it, group.full_percent)
            }),
        ]
    });
    lines.push(table(
        &["GROUP", "KEYS", "STATE", "LEADER", "REPLICAS ON", "SIZE"],
        rows,
    ));
    lines.extend(report.usage.iter().map(NodeUsage::line));
    let differing: Vec<String> = report
        .groups
        .iter()
        .filter(|it| it.has_other_options)
        .map(|it| it.group.to_string())
        .collect();
    if !differing.is_empty() {
        lines.push(format!(
            "other options are in force in group {}: repeat `margay keyspace alter`",
            differing.join(" ")
        ));
    }
    lines.join("\n")
}

/// Formats the keys of a group as `none`, `all`, or a list of slot ranges.
fn keys_cell(group: &ReportGroup) -> String {
    if group.slot_count == 0 {
        return "none".to_owned();
    }
    if group.slot_count == u32::from(SLOT_COUNT) {
        return "all".to_owned();
    }
    let ranges = group.slot_ranges.iter();
    let ranges: Vec<String> = ranges
        .map(|range| format!("{}-{}", range.first, range.last))
        .collect();
    format!("slots {}", ranges.join(" "))
}
