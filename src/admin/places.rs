//! Nodes whose data directory was lost, and the ones that took their places.

use super::system::System;
use margay_machine::{Answer, Apply, Commit, Context, View};
use margay_wire::admin::NodeRow;
use margay_wire::admin::system::{PlaceChange, Placed, Places};

impl System {
    /// The row of each node, by number.
    pub fn rows(&self) -> Vec<NodeRow> {
        self.nodes.iter().map(NodeRow::from).collect()
    }

    /// Puts the nodes in force that replaced those of the genesis.
    pub(super) fn follow_places(&mut self) {
        for (_, placed) in self.places.iter() {
            let mut nodes = self.nodes.iter_mut();
            if let Some(node) = nodes.find(|node| node.node == placed.node.node) {
                *node = placed.node.clone();
            }
        }
    }
}

impl Apply<PlaceChange> for System {
    type Output = ();
    const SINCE: u32 = 4;

    fn apply(&mut self, commit: Commit<PlaceChange>, _: &mut Context<Self>) {
        let PlaceChange { lost, new } = commit.command;
        let mut nodes = self.nodes.iter();
        let is_known = nodes.any(|node| (node.node, node.incarnation) == (new.node, lost));
        let mut nodes = self.nodes.iter();
        let is_placed = nodes.any(|node| node.incarnation == new.incarnation);
        if is_known && !is_placed {
            let (number, since) = (new.node.number(), commit.index);
            self.places.insert(number, Placed { node: new, since });
            self.follow_places();
        }
    }
}

impl Answer<Places> for System {
    type Output<'a> = Vec<Placed>;

    fn answer(&self, _: Places, _: &View) -> Vec<Placed> {
        let places = self.places.iter();
        places.map(|(_, placed)| placed.clone()).collect()
    }
}
