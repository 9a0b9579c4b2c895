//! Which replicas belong to the same group as this one. Two histories of group 0 may have given the same number to
//! different groups, so the number alone does not say it.

#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_types::{NodeId, Stamp};
use smallvec::SmallVec;

/// What the other nodes say about the group of this replica.
#[derive(Debug)]
pub(crate) struct Kin {
    own: Stamp,
    /// The nodes that have the same group by this number.
    same: SmallVec<[NodeId; 4]>,
    /// The nodes that have another group by this number, with its stamp.
    others: Vec<(NodeId, Stamp)>,
    /// Whether group 0 knows no such group. The replica then takes part in nothing.
    is_aside: bool,
}

impl Kin {
    pub(crate) fn new(own: Stamp) -> Self {
        Self {
            own,
            same: SmallVec::new(),
            others: Vec::new(),
            is_aside: false,
        }
    }

    /// The stamp of this replica's group.
    pub(crate) fn stamp(&self) -> Stamp {
        self.own
    }

    /// Whether messages of a node are for this group. The node must have told its stamp first, unless the group is
    /// older than stamps.
    pub(crate) fn is_same(&self, node: NodeId) -> bool {
        #[cfg(feature = "mutants")]
        if mutant::is(Mutant::StampsIgnored) {
            return true;
        }
        !self.is_aside
            && if self.own == Stamp::new(0) {
                self.others.iter().all(|(other, _)| *other != node)
            } else {
                self.same.contains(&node)
            }
    }

    /// Whether a node has yet to tell the stamp of its group.
    pub(crate) fn is_untold(&self, node: NodeId) -> bool {
        !self.is_same(node) && self.others.iter().all(|(other, _)| *other != node)
    }

    /// A node told the stamp of its group. Returns whether that is another group than this one, and was not known.
    pub(crate) fn on_told(&mut self, node: NodeId, stamp: Stamp) -> bool {
        let known = self
            .others
            .iter()
            .find(|(other, _)| *other == node)
            .copied();
        self.forget(node);
        if stamp == self.own {
            self.same.push(node);
            return false;
        }
        self.others.push((node, stamp));
        known != Some((node, stamp))
    }

    /// A node may come back with another disk.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.same.retain(|known| *known != node);
        self.others.retain(|(known, _)| *known != node);
    }

    /// The nodes that have another group by this number, with its stamp.
    pub(crate) fn others(&self) -> &[(NodeId, Stamp)] {
        &self.others
    }

    /// Group 0 knows no group with this number and stamp.
    pub(crate) fn set_aside(&mut self) {
        self.is_aside = true;
    }

    /// Whether group 0 knows no group with this number and stamp.
    pub(crate) fn is_aside(&self) -> bool {
        self.is_aside
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: NodeId = NodeId::new(1);
    const TWO: NodeId = NodeId::new(2);

    #[test]
    fn a_stamped_group_hears_only_who_told_the_same_stamp() {
        let mut kin = Kin::new(Stamp::new(7));
        assert!(!kin.is_same(ONE) && kin.is_untold(ONE));
        assert!(!kin.on_told(ONE, Stamp::new(7)));
        assert!(kin.on_told(TWO, Stamp::new(8)));
        assert!(!kin.on_told(TWO, Stamp::new(8)), "it is known");
        assert!(kin.is_same(ONE) && !kin.is_same(TWO));
        assert_eq!(kin.others(), [(TWO, Stamp::new(8))]);
        kin.forget(ONE);
        assert!(!kin.is_same(ONE));
    }

    #[test]
    fn a_group_older_than_stamps_hears_everybody_but_another_group() {
        let mut kin = Kin::new(Stamp::new(0));
        assert!(kin.is_same(ONE));
        assert!(kin.on_told(ONE, Stamp::new(7)));
        assert!(!kin.is_same(ONE) && kin.is_same(TWO));
        kin.set_aside();
        assert!(!kin.is_same(TWO));
    }
}
