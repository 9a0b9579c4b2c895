//! Runs the last step of `margay node move`, which makes the cluster reject the old data directory of a moved node.
//!
//! A node may have been moved by copying its directory. The old directory has the same id (*incarnation*) as the copy,
//! but must never act as that node again. A *move count* distinguishes the two. The count is stored in the node's row
//! of the cluster's node table, and increases with each move. Only the process at the new address adopts the new count.
//! A node that knows the new count rejects a directory with a lower one.
//!
//! The moved node must adopt the count before the other nodes learn it. Otherwise they would reject the moved node too.

use super::change::fetch_node_info;
use crate::cluster::{
    AddressSource, ClusterSnapshot, GroupOverview, LossPolicy, copy_data_loss, in_parallel,
    node_names, operator_failure, retry,
};
use crate::terminal::{Globals, counted};
use margay_client::operator::{Deadline, PAUSE, ask, ask_cluster};
use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{ConfirmedMove, MovesConfirm, NodeRow, NodeTable, StatusRequest};
use std::slice::from_ref;
use std::time::Duration;

/// The timeout of two waits: for the members to store the new counts, and for a moved node to find a leader. It is
/// short, because a node may be down.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The extra time that `await_rollback_check` allows after waiting for the moved node to find the leader of group 0
/// (the metadata Raft group). The node's other threads may need this much longer to contact their groups.
const ROLLBACK_CHECK_DELAY: Duration = Duration::from_millis(500);

/// Makes the cluster reject the old directories of the moved nodes in `located`, whose pairs hold a row and a new
/// address. Sends the move counts from `table` first to each moved node, and then to all members.
///
/// If the version of a moved node or of the cluster does not support move counts, prints a warning and succeeds.
///
/// # Errors
/// Fails in these cases:
///
/// * A moved node does not answer, or does not adopt its count.
/// * A group needs data that only an old directory has, and `policy` does not accept the loss.
/// * The nodes that have not received the counts could form a quorum together with an old directory.
pub(super) fn confirm(
    policy: LossPolicy<'_>,
    globals: &Globals,
    table: &NodeTable,
    located: &[(NodeRow, String)],
) -> Result<(), Failure> {
    let rows = located
        .iter()
        .filter_map(|(row, _)| table.row_of(row.incarnation));
    let moved: Vec<NodeRow> = rows.filter(|it| it.move_count > 0).cloned().collect();
    in_parallel(&moved, |row| await_rollback_check(&row.address));
    require_intact_copies(policy, globals, &addresses(&moved), &moved).map_err(|it| {
        it.with(
            "done",
            "the cluster has the new address; the old directory is not shut out",
        )
        .remedy("to go back: stop the copy, start the old directory, and move the node there")
    })?;
    let adoptions = in_parallel(&moved, |row| adopt_count(globals, row)).into_iter();
    let Some(confirmed) = adoptions.collect::<Result<Option<Vec<_>>, _>>()? else {
        policy
            .console
            .warn("the rules in force do not count moves: never start an old data directory again");
        return Ok(());
    };
    let (members, request) = (table.members().collect::<Vec<_>>(), MovesConfirm(confirmed));
    let deadline = globals.deadline().at_most(SHORT_TIMEOUT);
    let unnotified = in_parallel(&members, |row| {
        let counts = ask_cluster(from_ref(&row.address), &request, deadline)
            .ok()
            .flatten();
        let has_count = |it: &ConfirmedMove| {
            counts
                .as_ref()
                .is_some_and(|known| known.of(it.incarnation) >= it.count)
        };
        (!request.0.iter().all(has_count)).then_some(row.node)
    });
    let unnotified: Vec<NodeId> = unnotified.into_iter().flatten().collect();
    match unnotified.is_empty() {
        true => Ok(()),
        false => require_no_stale_quorum(globals, &moved, &unnotified),
    }
}

/// Checks that no group is known to need data that is only in the old directory of a moved node. `copies` holds the
/// rows of the moved nodes, with their new addresses.
///
/// # Errors
/// Fails with a list of the groups that need such data, unless `policy` accepts the loss.
pub(super) fn require_intact_copies(
    policy: LossPolicy<'_>,
    globals: &Globals,
    endpoints: &[String],
    copies: &[NodeRow],
) -> Result<(), Failure> {
    if copies.is_empty() {
        return Ok(());
    }
    let mut snapshot = ClusterSnapshot::of(endpoints, globals.deadline())?;
    for row in copies {
        snapshot.refresh_node_at(row.node, &row.address, globals.deadline())?;
    }
    let groups = GroupOverview::all(&snapshot);
    copies.iter().try_for_each(|row| {
        let (lost, what) = (
            copy_data_loss(&snapshot, &groups, row.node),
            format!("the old directory of node {}", row.node),
        );
        policy.check(&what, lost.known.into_iter())?;
        // `lost.possible` lists the groups for which no other node can verify that the copy is complete. Only warn
        // about these groups. Otherwise, the only member of a group could not be moved without `--lose-writes`.
        let warn_only = LossPolicy {
            is_accepted: true,
            ..policy
        };
        warn_only.check(
            &format!("{what}, if that has run since it was copied"),
            lost.possible.into_iter(),
        )
    })
}

/// Gives the moved node at `address` time to detect a *rollback*, which means that its directory is an outdated copy.
/// The node detects a rollback when it reaches the other members of its groups.
fn await_rollback_check(address: &str) {
    let request = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    let has_leader = || {
        let status = ask(address, &request, Deadline::after(SHORT_TIMEOUT));
        status.is_ok_and(|it| it.groups.iter().any(|it| it.leader.is_some()))
    };
    retry(
        Deadline::after(SHORT_TIMEOUT),
        PAUSE,
        has_leader,
        |has_leader| !has_leader,
    );
    std::thread::sleep(ROLLBACK_CHECK_DELAY);
}

/// Makes the moved node itself adopt the move count of `row`. The request names the node's current process (`boot_id`),
/// so that no other copy can adopt the count. Returns `None` if the node's version or the cluster's version does not
/// support move counts.
fn adopt_count(globals: &Globals, row: &NodeRow) -> Result<Option<ConfirmedMove>, Failure> {
    let confirmed = ConfirmedMove::new(
        row.incarnation,
        fetch_node_info(globals, &row.address)?.boot_id,
        row.move_count,
    );
    let request = MovesConfirm(vec![confirmed]);
    let failure = match ask_cluster(from_ref(&row.address), &request, globals.deadline()) {
        Ok(Some(counts)) if counts.of(row.incarnation) >= row.move_count => {
            return Ok(Some(confirmed));
        }
        Ok(Some(_)) => Failure::new(Code::NodeNotDone)
            .with("node", &row.address)
            .with("reason", "it was restarted meanwhile"),
        Err(error) => operator_failure(error, AddressSource::Positional),
        Ok(None) => return Ok(None),
    };
    Err(failure
        .with("done", "the cluster has the new address")
        .remedy("repeat this command before an old data directory can start"))
}

/// Checks that no group has a quorum that consists of one old directory and of `unnotified` nodes. Those nodes have not
/// received the new counts, and so would still accept the old directory.
fn require_no_stale_quorum(
    globals: &Globals,
    moved: &[NodeRow],
    unnotified: &[NodeId],
) -> Result<(), Failure> {
    let snapshot = ClusterSnapshot::of(&addresses(moved), globals.deadline())?;
    let could_split = |group: &GroupOverview<'_>| {
        let unnotified = group
            .voters()
            .filter(|it| unnotified.contains(&it.node))
            .count();
        let has_moved = group
            .voters()
            .any(|voter| moved.iter().any(|it| it.node == voter.node));
        has_moved && unnotified > 0 && unnotified + 1 >= group.quorum()
    };
    let count = GroupOverview::all(&snapshot)
        .iter()
        .filter(|it| could_split(it))
        .count();
    if count == 0 {
        return Ok(());
    }
    let (nodes, groups) = (
        node_names(&snapshot.map, unnotified.iter().copied()),
        counted(count, "group"),
    );
    Err(Failure::new(Code::NodeNotDone)
        .with("done", "the cluster has the new address")
        .with("not told", nodes)
        .with("reason", format!("together with an old data directory, they are a quorum of {groups}"))
        .remedy("start these nodes, and repeat this command; until then, keep the old directory from starting"))
}

fn addresses(rows: &[NodeRow]) -> Vec<String> {
    rows.iter().map(|it| it.address.clone()).collect()
}
