//! Applies node replacements in the state machine of group 0 (the metadata group). When a node has lost its data
//! directory, a node with a new data directory takes over its number. A data directory is identified by its
//! *incarnation*.
//!
//! In the protocol's types, a *place* is a node number, and has nothing to do with the placement of replicas. The
//! command `PlaceChange` makes a replacement, `NodeReplacement` describes one, and the query `Places` lists them.
//!
//! Before version 6 of the machine, a replacement is stored in `System::replacements`, where it overrides a node of the
//! genesis (the cluster's initial configuration). Since version 6, a replacement changes the node table, which has a
//! row for each data directory. See the module `nodes`.

use super::nodes::Table;
use super::system::System;
use margay_machine::{Answer, Apply, Commit, Context, View};
use margay_types::{Incarnation, Index};
use margay_wire::admin::system::{NodeReplacement, PlaceChange, Places};
use margay_wire::admin::{CLUSTER_NODES_MAX, MapNode, NodeEnd, NodeRow, NodeState};

impl System {
    /// Overwrites each node in `self.nodes` with its replacement, if `self.replacements` has one.
    pub(super) fn apply_replacements(&mut self) {
        for (_, placed) in self.replacements.iter() {
            let mut nodes = self.nodes.iter_mut();
            if let Some(node) = nodes.find(|node| node.node == placed.node.node) {
                *node = placed.node.clone();
            }
        }
    }

    /// Builds the node table from the genesis and `self.replacements`. This is needed as long as no table is stored.
    pub(super) fn table_from_replacements(&self) -> Table {
        let mut table = Table {
            changed: Index::ZERO,
            rows: self.initial_nodes.iter().map(NodeRow::from).collect(),
        };
        for (_, placed) in self.replacements.iter() {
            let rows = table.rows.iter_mut();
            let rows = rows.filter(|row| row.node == placed.node.node);
            rows.for_each(|row| row.end_as(NodeEnd::Replaced));
            let mut row = NodeRow::from(&placed.node);
            row.since = placed.since;
            table
                .rows
                .retain(|other| other.incarnation != row.incarnation);
            table.add(row);
            table.changed = table.changed.max(placed.since);
        }
        table
    }

    /// Returns the node table in which the data directory `new` has taken over the node number and the failure zone of
    /// `lost`. `since` is the index of the log entry that makes the replacement.
    ///
    /// Returns `None` in these cases:
    ///
    /// * `lost` does not have the number that `new` asks for.
    /// * `lost` has already left, or was removed or replaced. A node that a forced recovery gave up can be replaced.
    /// * `new` is already in the table.
    /// * `lost` was given up, and meanwhile another live node has its number, or the cluster is full.
    fn table_with_replacement(
        &self,
        lost: Incarnation,
        new: &MapNode,
        since: Index,
    ) -> Option<Table> {
        let mut table = self.table();
        let old = table.row(lost).ok();
        let old = old.filter(|old| old.node == new.node && old.has_number())?;
        old.end_as(NodeEnd::Replaced);
        let mut row = NodeRow::from(new);
        (row.zone, row.state, row.since) = (old.zone.clone(), NodeState::Joining, since);
        let is_allowed = table.row(new.incarnation).is_err()
            && table.live_rows().all(|it| it.node != new.node)
            && table.live_rows().count() < CLUSTER_NODES_MAX;
        table.add(row);
        table.changed = since;
        is_allowed.then_some(table)
    }
}

impl Apply<PlaceChange> for System {
    type Output = ();
    const SINCE: u32 = 4;

    /// Replaces the node whose data directory is `lost` with `new`. Ignores the command if that is not allowed.
    fn apply(&mut self, commit: Commit<PlaceChange>, context: &mut Context<Self>) {
        let (PlaceChange { lost, new }, since) = (commit.command, commit.index);
        if context.version() >= 6 {
            if let Some(table) = self.table_with_replacement(lost, &new, since) {
                self.change_table(table, since);
            }
            return;
        }
        let mut nodes = self.nodes.iter();
        let lost_has_number = nodes.any(|node| (node.node, node.incarnation) == (new.node, lost));
        let mut nodes = self.nodes.iter();
        let is_in_use = nodes.any(|node| node.incarnation == new.incarnation);
        if lost_has_number && !is_in_use {
            let number = new.node.number();
            self.replacements
                .insert(number, NodeReplacement { node: new, since });
            self.apply_replacements();
        }
    }
}

impl Answer<Places> for System {
    type Output<'a> = Vec<NodeReplacement>;

    /// Returns the replacements. Once a table is stored, the answer has all live nodes that were added after the
    /// cluster was formed, including those that joined under a new number.
    fn answer(&self, _: Places, _: &View) -> Vec<NodeReplacement> {
        let Some(table) = &self.table else {
            let replacements = self.replacements.iter();
            return replacements.map(|(_, placed)| placed.clone()).collect();
        };
        let added_later = table.live_rows().filter(|row| row.since > Index::ZERO);
        let placed = |row: &NodeRow| NodeReplacement {
            node: row.into(),
            since: row.since,
        };
        added_later.map(placed).collect()
    }
}
