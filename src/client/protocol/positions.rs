//! How far the client has seen the log of each group, and how far others have, whose tokens it was given.

use super::Protocol;
use crate::protocol::state::session::Session;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index};
use std::collections::BTreeMap;

/// For each group a recovery number and an index. A later history counts more than any index of an earlier one.
type Positions = BTreeMap<GroupId, (u32, Index)>;

fn raise(positions: &mut Positions, group: GroupId, to: (u32, Index)) {
    let known = positions.entry(group).or_insert(to);
    *known = to.max(*known);
}

fn note_seen(positions: &mut Positions, session: &Session) {
    if let Some(identity) = session.identity {
        raise(
            positions,
            session.group,
            (identity.incarnation, session.seen),
        );
    }
}

impl Protocol {
    /// Queries of this group that are sent from now on are answered from a state at or after this index, until the
    /// group is recovered. The index must exist in that history, or they are never answered: see [`Self::identify`].
    pub fn at_least(&mut self, group: GroupId, recovery: u32, index: Index) {
        raise(&mut self.token_floors, group, (recovery, index));
    }

    /// The recovery number and the greatest index that this client has seen or was given, for each group that exists.
    #[must_use]
    pub fn positions(&self) -> BTreeMap<GroupId, (u32, Index)> {
        let mut positions = self.seen_elsewhere.clone();
        for (group, floor) in &self.token_floors {
            raise(&mut positions, *group, *floor);
        }
        for session in self.sessions.keys().filter_map(|it| self.sessions.get(it)) {
            note_seen(&mut positions, session);
        }
        positions.retain(|group, (recovery, _)| {
            !self.router.is_deleted(*group) && *recovery >= self.recovery_in_map(*group)
        });
        positions
    }

    /// Those of these groups that are later than all that the map knows of.
    pub(crate) fn unmapped(&self, mut groups: Vec<GroupId>) -> Vec<GroupId> {
        let is_in_map = |group| {
            self.router
                .map()
                .is_some_and(|it| it.group(group).is_some())
        };
        groups.retain(|group| !is_in_map(*group) && !self.router.is_deleted(*group));
        groups
    }

    /// What a session has seen outlives it.
    pub(super) fn keep_position(&mut self, ended: &Session) {
        note_seen(&mut self.seen_elsewhere, ended);
    }

    /// A request without a session was answered. Such an answer names no history, so that of the map counts.
    pub(super) fn keep_answered(&mut self, group: GroupId, index: Index) {
        let recovery = self.recovery_in_map(group);
        raise(&mut self.seen_elsewhere, group, (recovery, index));
    }

    /// The index that answers from a group must reflect. `recovery` is that of the asking session, if there is one.
    pub(super) fn floor(&self, group: GroupId, recovery: Option<u32>) -> Index {
        if mutant::is(Mutant::TokenIgnored) {
            return Index::ZERO;
        }
        let now = || recovery.unwrap_or_else(|| self.recovery_in_map(group));
        let floor = self.token_floors.get(&group).filter(|(of, _)| *of >= now());
        floor.map_or(Index::ZERO, |(_, index)| *index)
    }

    fn recovery_in_map(&self, group: GroupId) -> u32 {
        let known = self.router.map().and_then(|map| map.group(group));
        known.map_or(0, |it| it.incarnation)
    }
}
