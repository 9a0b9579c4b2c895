//! Stores the node table in the state machine of group 0 (the metadata group), and validates and applies changes to it.
//!
//! The table has a row for each data directory, which is identified by its *incarnation*. When a node leaves or is
//! removed or replaced, its row stays as a *tombstone*, in the state `Gone`. All other rows are *live*. A replacement
//! inherits the node number, so several rows can have the same number.
//!
//! The table is first stored when a command to change it succeeds under version 6 or later of the machine. Until then
//! it is derived from the cluster's initial nodes and the recorded replacements. So an upgrade to version 6 needs no
//! conversion of the state.
//!
//! Invariants, as long as group 0 loses no committed entries:
//! * A data directory has at most one row, and a tombstone never becomes a live row again.
//! * Each node number has at most one live row.
//! * A row with the greatest node number stays in the table, so a joining node never gets a number that was used
//!   before.
//! * The table has at least one live row.

use super::system::System;
use margay_machine::{Answer, Apply, Commit, Context, View};
use margay_types::{Incarnation, Index, NodeId};
use margay_wire::admin::system::{NodeChangeCheck, NodeRows};
use margay_wire::admin::{
    CLUSTER_NODES_MAX, MapNode, NODE_ROWS_MAX, NodeAddress, NodeChange, NodeEnd, NodeRefusal,
    NodeRow, NodeState,
};
use margay_wire::genesis::{SHARDS_MAX, check_address, check_name};
use serde::{Deserialize, Serialize};

/// The node table: all rows, and the index of the entry that last changed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Table {
    pub(super) changed: Index,
    /// The rows, sorted by node number. Rows with the same number are in the order in which they were added.
    pub(super) rows: Vec<NodeRow>,
}

impl System {
    /// Returns the rows of the cluster's current nodes, sorted by node number. Nodes that are gone are left out.
    pub fn rows(&self) -> Vec<NodeRow> {
        let mut rows = self.table().rows;
        rows.retain(|row| !row.is_gone());
        rows
    }

    /// Returns the whole node table, including tombstones.
    pub(super) fn table(&self) -> Table {
        self.table
            .clone()
            .unwrap_or_else(|| self.table_from_replacements())
    }

    /// Stores `table` as the current node table, and sets `self.nodes` to its live rows.
    pub(super) fn put_table(&mut self, table: Table) {
        self.nodes = table.live_rows().map(MapNode::from).collect();
        self.table = Some(table);
    }

    /// Returns the table that results if the entry at `index` applies `change`. The stored table is not modified.
    fn table_after(&self, change: NodeChange, index: Index) -> Result<Table, NodeRefusal> {
        let before = self.table();
        let mut table = before.clone();
        table.change(change, index)?;
        if table.live_rows().next().is_none() {
            return Err(NodeRefusal::LastNode);
        }
        if table.rows != before.rows {
            table.changed = index;
        }
        Ok(table)
    }
}

impl Table {
    /// Returns the live rows.
    pub(super) fn live_rows(&self) -> impl Iterator<Item = &NodeRow> {
        self.rows.iter().filter(|row| !row.is_gone())
    }

    /// Returns the row of a data directory, even if it is a tombstone.
    pub(super) fn row(&mut self, incarnation: Incarnation) -> Result<&mut NodeRow, NodeRefusal> {
        let mut rows = self.rows.iter_mut();
        rows.find(|row| row.incarnation == incarnation)
            .ok_or(NodeRefusal::NoSuchNode)
    }

    /// Inserts `row` in order. Drops one tombstone if the table then exceeds `NODE_ROWS_MAX`.
    pub(super) fn add(&mut self, row: NodeRow) {
        let at = self.rows.partition_point(|it| it.node <= row.node);
        self.rows.insert(at, row);
        if self.rows.len() > NODE_ROWS_MAX
            && let Some(first_tombstone) = self.rows.iter().position(NodeRow::is_gone)
        {
            self.rows.remove(first_tombstone);
        }
    }

    /// Applies `change`, which is in the log entry at `index`. After an error the table may be partly changed.
    ///
    /// A kind of change that this binary does not handle is refused with `RulesNeeded`.
    fn change(&mut self, change: NodeChange, index: Index) -> Result<(), NodeRefusal> {
        use NodeState::{Active, Draining, Joining, Leaving};
        match change {
            NodeChange::Join {
                incarnation,
                address,
                shards,
                zone,
            } => {
                let mut row = NodeRow::from(&MapNode {
                    node: NodeId::new(0),
                    incarnation,
                    address,
                    shards,
                    shard_ports: Vec::new(),
                });
                (row.zone, row.state, row.since) = (zone, Joining, index);
                self.join(row)
            }
            NodeChange::Activate(node) => self.transition(node, &[Joining], Active),
            NodeChange::Zone(node, zone) => {
                check_zone(&zone)?;
                self.live_row(node)?.zone = zone;
                Ok(())
            }
            NodeChange::Move(addresses) => self.change_addresses(&addresses),
            NodeChange::Drain(node) => self.transition(node, &[Active], Draining),
            NodeChange::Undrain(node) => self.transition(node, &[Draining, Leaving], Active),
            NodeChange::Leave(node) if self.row(node)?.end == Some(NodeEnd::Left) => Ok(()),
            NodeChange::Leave(node) => {
                self.transition(node, &[Joining, Active, Draining], Leaving)?;
                let any_node_stays = self.live_rows().any(|row| row.state != Leaving);
                any_node_stays.ok_or(NodeRefusal::LastNode)
            }
            NodeChange::Release(node) => {
                self.transition(node, &[], Leaving)?;
                self.row(node)?.end_as(NodeEnd::Left);
                Ok(())
            }
            NodeChange::Remove(node) => {
                let row = self.row(node)?;
                if row.has_number() {
                    row.end_as(NodeEnd::Removed);
                }
                Ok(())
            }
            NodeChange::Merge { rows, lost } => self.merge(rows, &lost, index),
            _ => Err(NodeRefusal::RulesNeeded),
        }
    }

    /// Returns the row of `node`. Fails if there is none, or if it is a tombstone.
    fn live_row(&mut self, node: Incarnation) -> Result<&mut NodeRow, NodeRefusal> {
        let row = self.row(node)?;
        if row.is_gone() {
            return Err(NodeRefusal::State(row.clone()));
        }
        Ok(row)
    }

    /// Moves a node from any of the states `from` to the state `to`. Also succeeds if the node is already in `to`. With
    /// an empty `from`, the call therefore only checks that the node is in `to`.
    fn transition(
        &mut self,
        node: Incarnation,
        from: &[NodeState],
        to: NodeState,
    ) -> Result<(), NodeRefusal> {
        let row = self.row(node)?;
        if row.state != to && !from.contains(&row.state) {
            return Err(NodeRefusal::State(row.clone()));
        }
        row.state = to;
        Ok(())
    }

    /// Adds the row of a joining node under the next node number. While the node is still joining, a repeated request
    /// may correct its address and its zone.
    fn join(&mut self, mut new: NodeRow) -> Result<(), NodeRefusal> {
        check_row(&new)?;
        self.require_free_address(&new.address, new.incarnation)?;
        if let Ok(row) = self.row(new.incarnation) {
            let is_same = row.address == new.address && row.zone == new.zone;
            if row.state == NodeState::Joining {
                row.move_count += u32::from(row.address != new.address);
                (row.address, row.zone) = (new.address, new.zone);
            } else if row.is_gone() || !is_same {
                return Err(NodeRefusal::State(row.clone()));
            }
            return Ok(());
        }
        let greatest = self.rows.last().map_or(0, |row| row.node.number());
        let number = greatest.checked_add(1);
        let number = number.filter(|_| self.live_rows().count() < CLUSTER_NODES_MAX);
        new.node = NodeId::new(number.ok_or(NodeRefusal::Full)?);
        self.add(new);
        Ok(())
    }

    /// Checks that no live node other than `except` has `address`.
    fn require_free_address(&self, address: &str, except: Incarnation) -> Result<(), NodeRefusal> {
        let mut others = self.live_rows().filter(|row| row.incarnation != except);
        match others.find(|row| row.address == address) {
            Some(row) => Err(NodeRefusal::AddressTaken(row.clone())),
            None => Ok(()),
        }
    }

    /// Changes the addresses of several nodes at once. Nodes may swap addresses, so duplicates are checked only after
    /// all changes are made.
    fn change_addresses(&mut self, addresses: &[NodeAddress]) -> Result<(), NodeRefusal> {
        for new in addresses {
            check_address("address", &new.address).map_err(invalid)?;
            new.apply_to(&mut self.rows);
            let row = self.live_row(new.incarnation)?;
            if row.address != new.address {
                return Err(NodeRefusal::MovedMeanwhile(row.clone()));
            }
        }
        let mut addresses = addresses.iter();
        addresses.try_for_each(|new| self.require_free_address(&new.address, new.incarnation))
    }

    /// Repairs the table after a forced recovery, in which an operator let group 0 continue without its quorum. Group 0
    /// may then have lost changes of the table.
    ///
    /// Merges in `rows`, which come from the surviving nodes' copies of the table. A live row that the table lacks is
    /// added as `Joining`, or as a tombstone if its number is taken or the cluster is full. Tombstones are merged
    /// first, so that a replacement finds its number free.
    ///
    /// Finally turns the live rows of the data directories in `lost` into tombstones, with the reason `GivenUp`.
    fn merge(
        &mut self,
        mut rows: Vec<NodeRow>,
        lost: &[Incarnation],
        index: Index,
    ) -> Result<(), NodeRefusal> {
        rows.sort_by_key(|row| !row.is_gone());
        for mut reported in rows {
            check_row(&reported)?;
            if let Ok(row) = self.row(reported.incarnation) {
                if let Some(end) = reported.end.filter(|_| row.has_number()) {
                    row.end_as(end);
                }
                if row.move_count < reported.move_count {
                    (row.address, row.move_count) = (reported.address, reported.move_count);
                }
                continue;
            }
            let has_vacancy = self.live_rows().count() < CLUSTER_NODES_MAX
                && self.live_rows().all(|row| row.node != reported.node);
            match reported.end {
                Some(_) => {}
                None if has_vacancy => reported.state = NodeState::Joining,
                None => reported.end_as(NodeEnd::Removed),
            }
            reported.since = index;
            self.add(reported);
        }
        let members = self.rows.iter_mut().filter(|row| !row.is_gone());
        for row in members.filter(|row| lost.contains(&row.incarnation)) {
            row.end_as(NodeEnd::GivenUp);
        }
        Ok(())
    }
}

fn check_row(row: &NodeRow) -> Result<(), NodeRefusal> {
    check_address("address", &row.address).map_err(invalid)?;
    if !(1..=SHARDS_MAX).contains(&row.shards) {
        return Err(invalid(format!("a node has 1 to {SHARDS_MAX} shards")));
    }
    if row.incarnation.is_zero() || row.is_gone() != row.end.is_some() {
        return Err(invalid("that is not the row of a node"));
    }
    check_zone(&row.zone)
}

fn check_zone(zone: &str) -> Result<(), NodeRefusal> {
    if zone.is_empty() {
        return Ok(());
    }
    check_name("zone", zone).map_err(invalid)
}

fn invalid(cause: impl std::fmt::Display) -> NodeRefusal {
    NodeRefusal::Invalid(cause.to_string())
}

impl Apply<NodeChange> for System {
    type Output = Result<(), NodeRefusal>;
    const SINCE: u32 = 6;

    fn apply(&mut self, commit: Commit<NodeChange>, _: &mut Context<Self>) -> Self::Output {
        let table = self.table_after(commit.command, commit.index)?;
        self.change_table(table, commit.index);
        Ok(())
    }
}

impl Answer<NodeRows> for System {
    type Output<'a> = (Index, Vec<NodeRow>);

    fn answer(&self, _: NodeRows, _: &View) -> (Index, Vec<NodeRow>) {
        let table = self.table();
        (table.changed, table.rows)
    }
}

impl Answer<NodeChangeCheck> for System {
    type Output<'a> = Result<Vec<NodeRow>, NodeRefusal>;

    fn answer(&self, query: NodeChangeCheck, view: &View) -> Result<Vec<NodeRow>, NodeRefusal> {
        Ok(self.table_after(query.0, view.index.next())?.rows)
    }
}

#[cfg(test)]
#[path = "nodes_tests.rs"]
mod tests;
