//! Collects the data for the web page that a node serves about its cluster. The page combines facts from the
//! subcommands `status`, `health`, `group list` and `change list`.

use super::backups::last_backups;
use super::groups::GroupOverview;
use super::io::IoOverview;
use super::load::LoadOverview;
use super::overview::Overview;
use super::reason::{Reason, rows};
use super::security::SecurityOverview;
use super::snapshot::ClusterSnapshot;
use margay_client::operator::{Deadline, ask_cluster};
use margay_engine::codes::{Code, program};
use margay_engine::limits::monitor::{
    PAGE_CHANGES_TIMEOUT, PAGE_REASONS_MAX, PAGE_SNAPSHOT_TIMEOUT,
};
use margay_node::monitor::ClusterDescription;
use margay_types::{ClusterId, NodeId};
use margay_wire::admin::ChangeListRequest;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Asks all nodes of `cluster` for their state, and returns it as JSON for a node's web page. The call blocks.
///
/// No quorum is needed, but the list of membership changes is missing if group 0 (the metadata group) has no leader.
///
/// # Errors
/// Returns a message if none of the `endpoints` supplies the cluster map (the list of nodes and groups), if that map
/// belongs to another cluster, or if the nodes deny access.
pub fn describe_cluster(
    cluster: ClusterId,
    endpoints: &[String],
) -> Result<ClusterDescription, String> {
    let snapshot = ClusterSnapshot::of(endpoints, Deadline::after(PAGE_SNAPSHOT_TIMEOUT));
    let snapshot = snapshot.map_err(|failure| failure.summary())?;
    if snapshot.map.cluster != cluster {
        return Err("this node does not answer, and another cluster does".to_owned());
    }
    let up_addresses = snapshot
        .up()
        .map(|(node, _)| snapshot.contact_address(node).to_owned());
    let mut page = page_from_snapshot(&snapshot);
    let usage = snapshot.usage();
    page["usage"] = json!({ "nodes": usage.nodes(), "keyspaces": usage.keyspaces(&snapshot.map) });
    let deadline = Deadline::after(PAGE_CHANGES_TIMEOUT);
    page["zones"] = snapshot
        .member_rows()
        .map(|it| json!({ "node": it.node, "zone": it.zone }))
        .collect();
    // The page is also open to clients whose certificate grants no role. They must not learn who the administrators
    // are, so copy only the mode and the expiry from the security report.
    let security = SecurityOverview::all(&snapshot, deadline).into_iter();
    let shown = |it: SecurityOverview| {
        json!({
            "node": it.node,
            "mode": it.report.mode,
            "expiry_seconds": it.report.expiry_seconds,
        })
    };
    page["security"] = security.map(shown).collect();
    page["backups"] = json!(last_backups(&snapshot, deadline));
    let io = IoOverview::all(&snapshot, deadline);
    let load = LoadOverview::all(&snapshot, deadline);
    let mut drivers = IoOverview::lines(&io, snapshot.map.nodes.len());
    drivers.extend(LoadOverview::glommio_lines(&load, snapshot.map.nodes.len()));
    (page["drivers"], page["load"]) = (json!(drivers), json!(load));
    page["changes"] = fetch_changes(&up_addresses.collect::<Vec<_>>());
    Ok(ClusterDescription {
        json: page.to_string(),
        group_count: snapshot.map.groups.len(),
    })
}

/// Builds the part of the page's JSON that needs no further requests to the nodes.
fn page_from_snapshot(snapshot: &ClusterSnapshot) -> Value {
    let (overview, groups) = (Overview::new(snapshot), GroupOverview::all(snapshot));
    let keyspaces = snapshot.map.keyspaces.iter();
    let keyspaces = keyspaces.map(|it| json!({ "name": it.name, "machine": it.machine }));
    let (shown, omitted) = limited_rows(&overview.health);
    json!({
        "cluster": overview.cluster,
        "nodes": overview.nodes,
        "keyspaces": keyspaces.collect::<Vec<_>>(),
        "groups": groups.iter().map(group_row).collect::<Vec<_>>(),
        "explanations": explanations(&overview.health),
        "reasons": shown,
        "reasons_omitted": omitted,
    })
}

/// Encodes a group as a JSON array rather than an object, to save space: there may be ten thousand groups.
///
/// The fifth element lists the member nodes that have reported their replica. The sixth lists the other member nodes.
fn group_row(group: &GroupOverview<'_>) -> Value {
    let nodes = |is_present: bool| {
        let members = group.members.iter();
        let members = members.filter(|it| it.status.is_some() == is_present);
        members.map(|it| it.node.number()).collect::<Vec<_>>()
    };
    let lag = group.members.iter().filter_map(|it| it.lag_entries).max();
    json!([
        group.group.number(),
        group.keyspace,
        group.state.label(),
        group.leader.map(NodeId::number),
        nodes(true),
        nodes(false),
        group.term.number(),
        group.commit.number(),
        lag,
        group.sessions,
    ])
}

/// Formats the problems as `margay health` does. Returns the rows to show, and the number of omitted rows.
///
/// The limit `PAGE_REASONS_MAX` is divided equally among the message codes that occur, so that a frequent problem does
/// not hide the others.
fn limited_rows(reasons: &[Reason]) -> (Vec<Vec<String>>, usize) {
    let mut by_code: BTreeMap<u16, Vec<Reason>> = BTreeMap::new();
    for reason in reasons {
        by_code.entry(reason.code).or_default().push(reason.clone());
    }
    let (mut shown, mut omitted) = (Vec::new(), 0);
    for reasons in by_code.values() {
        let (all, share) = (rows(reasons), (PAGE_REASONS_MAX / by_code.len()).max(1));
        omitted += all.len().saturating_sub(share);
        shown.extend(all.into_iter().take(share));
    }
    (shown, omitted)
}

/// Returns the help text for each known message code that occurs in `reasons`, keyed by the code.
fn explanations(reasons: &[Reason]) -> Map<String, Value> {
    let is_reported = |code: &&Code| reasons.iter().any(|it| it.code == code.number());
    let explained = Code::ALL.iter().filter(is_reported).map(|code| {
        let it = code.explanation();
        let parts = json!({
            "meaning": program::short_commands(it.meaning),
            "danger": program::short_commands(it.danger),
            "done": program::short_commands(it.done),
            "remedy": program::short_commands(it.remedy),
            "avoid": program::short_commands(it.avoid),
        });
        (code.to_string(), parts)
    });
    explained.collect()
}

/// Asks the leader of group 0 (the metadata group) for the membership changes in progress. Returns null if the request
/// fails.
fn fetch_changes(endpoints: &[String]) -> Value {
    let deadline = Deadline::after(PAGE_CHANGES_TIMEOUT);
    let Ok(Ok(changes)) = ask_cluster(endpoints, &ChangeListRequest::default(), deadline) else {
        return Value::Null;
    };
    let changes = changes.iter().map(|it| {
        json!({
            "change": it.cause.to_string(),
            "groups_left": it.left_count,
            "done_bytes": it.done_bytes,
            "left_bytes": it.left_bytes,
            "stuck": it.stuck_text(),
        })
    });
    changes.collect()
}

#[cfg(test)]
mod tests {
    use super::super::samples::{ONE, down, group, snapshot, up};
    use super::*;
    use margay_wire::admin::ReplicaRole;

    #[test]
    fn ten_thousand_groups_without_a_quorum_are_a_few_lines_and_under_a_megabyte() {
        let numbers: Vec<u32> = (0..10_000).collect();
        let replicas = numbers
            .iter()
            .map(|it| group(*it, ReplicaRole::Follower, 5, 5));
        let page = page_from_snapshot(&snapshot(&numbers, up(ONE, replicas.collect()), down()));
        assert_eq!(page["groups"][9_999][2], "no-quorum");
        assert_eq!(page["reasons"].as_array().unwrap().len(), 2);
        assert!(page["explanations"]["M305"]["remedy"].is_string());
        assert!(page.to_string().len() < 1 << 20);
    }

    #[test]
    fn a_frequent_problem_does_not_hide_the_others() {
        let reason = |code, number: usize| Reason {
            code,
            node: None,
            node_number: None,
            since_ms: None,
            shard: None,
            group: None,
            text: number.to_string(),
        };
        let mut reasons: Vec<Reason> = (0..500).map(|number| reason(211, number)).collect();
        reasons.push(reason(305, 0));
        let (shown, omitted) = limited_rows(&reasons);
        assert_eq!(shown.last().unwrap()[0], "M305");
        assert!(shown.len() <= PAGE_REASONS_MAX && shown.len() + omitted == 501);
    }
}
