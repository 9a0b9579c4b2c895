//! Combines the tables of nodes that several nodes have.

use margay_wire::admin::{KnownNodes, NodeAddress, NodeRow, NodeTable};

/// The newest of the tables, with the newest address that any node has for each row.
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

/// The rows of earlier histories that say more than `table`, each in its latest form. Forks have no say.
pub fn dropped_rows(table: &NodeTable, survivors: &[KnownNodes]) -> Vec<NodeRow> {
    let history = &table.revision.history;
    let has_survived = |row: &NodeRow| survivors.iter().any(|it| it.incarnation == row.incarnation);
    let mut rows: Vec<&NodeRow> = Vec::new();
    for known in survivors {
        if known.table.revision.history < *history {
            rows.extend(&known.table.rows);
        }
        if known.table.revision.history <= *history {
            // A former row may be from long ago, and must not end a node that has been a member since.
            let former = known.former.iter();
            rows.extend(former.filter(|row| !(row.is_gone() && has_survived(row))));
        }
    }
    rows.sort_by_key(|row| {
        let age = (row.is_gone(), !row.has_number(), row.move_count);
        (row.incarnation, std::cmp::Reverse(age))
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
    fn only_earlier_histories_have_a_say_in_a_merge() {
        let node = |number: u8| MapNode {
            node: NodeId::new(number.into()),
            incarnation: Incarnation::new([number; 16]),
            address: format!("n{number}:7400"),
            shards: 1,
            shard_ports: Vec::new(),
        };
        let mut rows = [NodeRow::from(&node(1)), NodeRow::from(&node(2))];
        let after = |ballot| {
            History::FIRST
                .and(Ballot::new(ballot), Index::ZERO)
                .unwrap()
        };
        let table = |history, rows: &[NodeRow]| {
            NodeTable::new(Revision::new(history, Index::ZERO), rows.to_vec())
        };
        let kept = table(after(1), &rows);
        rows[1].end_as(NodeEnd::Removed);
        let known = |history| {
            KnownNodes::new(
                ClusterId::default(),
                rows[0].incarnation,
                table(history, &rows),
            )
        };
        assert_eq!(dropped_rows(&kept, &[known(History::FIRST)]), rows[1..]);
        assert_eq!(dropped_rows(&kept, &[known(after(2))]), []);
    }
}
