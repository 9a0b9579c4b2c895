//! What operators ask about the table of nodes: a node's copy, new addresses, and changes of the table in group 0.

use super::node_replacement::NOT_READY;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::{Incarnation, Rules};
use margay_wire::admin::system::NodeChangeCheck;
use margay_wire::admin::{
    AddressesSet, KnownNodes, NodeChange, NodeChangeAnswer, NodeChangeRequest, NodeChanged,
    NodeRefusal, NodeTable,
};
use margay_wire::genesis::check_address;
use margay_wire::refusal::Refusal;

/// A node that has been silent for so long may be removed or replaced. The connections of one that hangs never end.
const DEAD_TICKS: u64 = 300;

impl<S: Seams> Shard<S> {
    /// What this node knows of the nodes. It needs neither a quorum nor a replica of group 0.
    pub(crate) fn known_nodes(&mut self) -> KnownNodes {
        let table = self.dialed_table().unwrap_or_default();
        let mut known = KnownNodes::new(self.membership.cluster(), self.facts.incarnation, table);
        known.former.clone_from(&self.membership.nodes.kept.former);
        known.machines = self.machine_offers();
        known.held_count = self.held_count();
        known
    }

    /// Takes addresses that outrank the table. Who asks repeats the request until they are durable.
    pub(crate) fn set_addresses(
        &mut self,
        AddressesSet(addresses): AddressesSet,
    ) -> Result<Result<(), NodeRefusal>, Refusal> {
        let table = self.dialed_table().ok_or(Refusal::NotFormed)?;
        if self.rules() < Rules::MEMBERS && !self.context.format.knows(Rules::MEMBERS) {
            return Ok(Err(NodeRefusal::RulesNeeded));
        }
        if let Some(error) =
            (addresses.iter()).find_map(|it| check_address("address", &it.address).err())
        {
            return Ok(Err(NodeRefusal::Invalid(error.to_string())));
        }
        // A node that this one has not heard of yet comes with a later table.
        let mut news = addresses;
        news.retain(|new| table.members().any(|row| new.outranks(row)));
        if news.is_empty() && self.membership.nodes.is_durable() {
            return Ok(Ok(()));
        }
        if !news.is_empty() {
            let kept = &mut self.membership.nodes.kept.addresses;
            for new in news {
                kept.retain(|old| old.incarnation != new.incarnation);
                kept.push(new);
            }
            self.follow_kept_nodes();
        }
        Err(NOT_READY)
    }

    /// Periodic: the leader of group 0 commits the addresses that an operator gave it.
    pub(super) fn commit_addresses(&mut self) {
        let addresses = &self.membership.nodes.kept.addresses;
        if !addresses.is_empty() {
            let change = NodeChange::Move(addresses.clone());
            // Any other node is refused, and a later call repeats it.
            let _ = self.change_nodes(NodeChangeRequest::Make(change));
        }
    }

    /// Changes the table, as the leader of group 0. Who asks repeats the request until it is in force.
    pub(crate) fn change_nodes(
        &mut self,
        asked: NodeChangeRequest,
    ) -> Result<NodeChangeAnswer, Refusal> {
        let is_plan = matches!(asked, NodeChangeRequest::Plan(_));
        let (NodeChangeRequest::Plan(mut change) | NodeChangeRequest::Make(mut change)) = asked
        else {
            return Err(Refusal::BadRequest);
        };
        self.demand_system_leader()?;
        let Some(before) = self.applied_table() else {
            return Ok(Err(NodeRefusal::RulesNeeded));
        };
        if let Err(refusal) = self.check_change(&before, &mut change)? {
            return Ok(Err(refusal));
        }
        let rows = match self.ask_system(&NodeChangeCheck(change.clone()))? {
            Ok(rows) => rows,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let is_in_force = rows == before.rows;
        let mut moves = Vec::new();
        if let NodeChange::Leave(node) = change
            && let Some(row) = before.row_of(node).filter(|_| !is_in_force)
        {
            match self.plan_leave(row.node)? {
                Ok(planned) => moves = planned,
                Err(refusal) => return Ok(Err(NodeRefusal::Groups(refusal))),
            }
        }
        if !is_in_force && !is_plan {
            self.propose_to_system(None, &change)?;
            self.on_node_change_proposed();
            return Err(NOT_READY);
        }
        let mut changed = NodeChanged::new(NodeTable::new(before.revision, rows));
        changed.moves = moves;
        if is_in_force && let NodeChange::Join { incarnation, .. } = change {
            changed.welcome = self.welcome(&changed.table, incarnation);
        }
        Ok(Ok(changed))
    }

    /// The checks that need more than the state of group 0.
    fn check_change(
        &mut self,
        table: &NodeTable,
        change: &mut NodeChange,
    ) -> Result<Result<(), NodeRefusal>, Refusal> {
        let own = self.facts.incarnation;
        if let NodeChange::Merge { rows, lost } = change {
            // The operator has chosen the log of this node, whatever a lost entry said about it.
            rows.retain(|row| row.incarnation != own);
            if lost.contains(&own) {
                return Ok(Err(NodeRefusal::Connected));
            }
        }
        if let NodeChange::Remove(node) = change
            && self.is_connected(table, *node)
        {
            return Ok(Err(NodeRefusal::Connected));
        }
        if matches!(change, NodeChange::Activate(_) | NodeChange::Release(_)) {
            return Err(Refusal::BadRequest);
        }
        Ok(Ok(()))
    }

    /// Does a data directory belong to this node, or to one of its peers that is connected and beats?
    pub(super) fn is_connected(&self, table: &NodeTable, incarnation: Incarnation) -> bool {
        let row = table.members().find(|row| row.incarnation == incarnation);
        row.is_some_and(|row| {
            let heard_tick = self.context.peers.heard_tick(row.node);
            let dead_ticks = DEAD_TICKS + self.context.timing.extra_ticks();
            row.node == self.context.node
                || heard_tick.is_some_and(|it| self.context.alarms.tick() < it + dead_ticks)
        })
    }
}
