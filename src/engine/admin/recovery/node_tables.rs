//! Combines the copies of the node table that several nodes hold. The table lists the cluster's nodes, with one row for
//! each data directory. A data directory is identified by its *incarnation*.
//!
//! The copies are needed in a *forced recovery*, in which an operator lets a group continue without its quorum. Group 0
//! (the metadata group) owns the table, but may have no quorum at that time. A recovery of group 0 itself can also lose
//! recent changes, which then survive only in the copies.
//!
//! A table's *history* lists the forced recoveries of group 0 that it has been through.

use margay_wire::admin::{KnownNodes, NodeAddress, NodeRow, NodeTable};

/// Returns the newest of the `known` node tables. Each of its rows gets the newest address that any of the tables has
/// for that data directory.
pub fn newest_table(known: &[KnownNodes]) -> NodeTable {
    let tables = known.iter().map(|it| &it.table);
    let newest = tables.clone().reduce(|newest, table| {
        match table.revision > newest.revision || newest.rows.is_empty() {
            true => table,
            false => newest,
        }
    });
    let mut newest = newest.cloned().unwrap_or_default();
    for row in tables.flat_map(|table| &table.rows) {
        NodeAddress::of(row).apply_to(&mut newest.rows);
    }
    newest
}

/// Returns the rows that a forced recovery of group 0 (the metadata group) has lost. `table` is the table after the
/// recovery, and `survivors` are the reachable nodes' copies. A row is lost if a copy had it before the recovery, and
/// `table` lacks it or has a different version of it.
///
/// If the copies have several rows for one data directory, the latest is taken. A row that marks the node as gone wins,
/// then one that has released its node number, and then the one with the newest address.
///
/// A copy is ignored if it has been through a recovery that `table` has not.
pub fn dropped_rows(table: &NodeTable, survivors: &[KnownNodes]) -> Vec<NodeRow> {
    let history = &table.revision.history;
    let is_of_survivor =
        |row: &NodeRow| survivors.iter().any(|it| it.incarnation == row.incarnation);
    let mut rows: Vec<&NodeRow> = Vec::new();
    for known in survivors {
        if known.table.revision.history < *history {
            rows.extend(&known.table.rows);
        }
        if known.table.revision.history <= *history {
            // `former` holds the rows that recoveries have already dropped from this copy. Such a row may be very old.
            // Ignore it if it marks a node as gone although that node is among the survivors.
            let former = known.former.iter();
            rows.extend(former.filter(|row| !(row.is_gone() && is_of_survivor(row))));
        }
    }
    rows.sort_by_key(|row| {
        let recency = (row.is_gone(), !row.has_number(), row.move_count);
        (row.incarnation, std::cmp::Reverse(recency))
    });
    rows.dedup_by_key(|row| row.incarnation);
    rows.retain(|row| table.row_of(row.incarnation) != Some(row));
    rows.into_iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{Ballot, ClusterId, History, Incarnation, Index, NodeId, Revision};
    use margay_wire::admin::{MapNode, NodeEnd};

    #[test]
    fn copies_with_a_later_history_are_ignored() {
        let node = |number: u8| MapNode {
            node: NodeId::new(number.into()),
            incarnation: Incarnation::new([number; 16]),
            address: format!("n{number}:7400"),
            shards: 1,
            shard_ports: Vec::new(),
        };
        let mut rows = [NodeRow::from(&node(1)), NodeRow::from(&node(2))];
        let history_after = |ballot| {
            History::FIRST
                .and(Ballot::new(ballot), Index::ZERO)
                .unwrap()
        };
        let table = |history, rows: &[NodeRow]| {
            NodeTable::new(Revision::new(history, Index::ZERO), rows.to_vec())
        };
        let recovered = table(history_after(1), &rows);
        rows[1].end_as(NodeEnd::Removed);
        let known = |history| {
            KnownNodes::new(
                ClusterId::default(),
                rows[0].incarnation,
                table(history, &rows),
            )
        };
        assert_eq!(
            dropped_rows(&recovered, &[known(History::FIRST)]),
            rows[1..]
        );
        assert_eq!(dropped_rows(&recovered, &[known(history_after(2))]), []);
    }
}
