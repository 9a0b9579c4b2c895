//! Tracks positions in the logs of groups, for consistency tokens.
//!
//! A *token* lets one client read what another has written: it lists how far its creator has seen the log of each
//! group. A client that is given the token reads only states at or after those positions.
//!
//! An operator can force a group that has lost its quorum to recover, which can discard entries and reuse their
//! indexes. So a position consists of an index and a *recovery number* (`incarnation` in the code). That number is 0 at
//! first, and changes with each forced recovery of the group.
//!
//! Known limitation: this file assumes that recovery numbers grow, but current servers choose them at random. Also, the
//! cluster's map holds the count of a group's recoveries instead of its recovery number. So after a forced recovery, a
//! token can carry the wrong number and be refused.

use super::Protocol;
use crate::protocol::state::session::Session;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index};
use std::collections::BTreeMap;

/// The recovery number and the log index for each group. Positions are compared by recovery number first, and then by
/// index.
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
    /// Makes all later queries to `group` reflect at least the log entry at `index`.
    ///
    /// `recovery` is the recovery number that the group had at that index. The requirement ends when the group has a
    /// higher recovery number. The index must exist in the group's log, or the queries are never answered.
    /// [`Self::identify`] can check that.
    pub fn at_least(&mut self, group: GroupId, recovery: u32, index: Index) {
        raise(&mut self.token_floors, group, (recovery, index));
    }

    /// Returns the highest log index that this client has seen or was given through `at_least`, for each group that
    /// still exists. Each index is paired with the recovery number that its group had at the time.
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

    /// Returns those of `groups` that are newer than the client's map of the cluster: they are neither in the map nor
    /// known to be deleted.
    pub(crate) fn unmapped(&self, mut groups: Vec<GroupId>) -> Vec<GroupId> {
        let is_in_map = |group| {
            self.router
                .map()
                .is_some_and(|it| it.group(group).is_some())
        };
        groups.retain(|group| !is_in_map(*group) && !self.router.is_deleted(*group));
        groups
    }

    /// Remembers the position of a session that has ended.
    pub(super) fn keep_position(&mut self, ended: &Session) {
        note_seen(&mut self.seen_elsewhere, ended);
    }

    /// Records the index of an answer to a request without a session. Such an answer has no recovery number, so the
    /// count of recoveries in the cluster's map is used.
    pub(super) fn record_answer_index(&mut self, group: GroupId, index: Index) {
        let recovery = self.recovery_in_map(group);
        raise(&mut self.seen_elsewhere, group, (recovery, index));
    }

    /// Returns the index that answers from a group must reflect because of tokens. `recovery` is the recovery number of
    /// the querying session, if there is a session.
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
