//! Tracks positions in the logs of groups, for consistency tokens.
//!
//! A *token* lets one client read what another has written. It lists the highest log index that its creator has seen in
//! each group. A client that is given the token reads only states at or after those indexes.
//!
//! A *forced recovery* lets a group continue after it has lost its quorum. That can discard entries and reuse their
//! indexes, so a position also names the last recovery before it. A recovery is named in two ways:
//!
//! * Its *recovery number* appears in sessions and tokens. It may be random, so it cannot be ordered.
//! * Its *count* says how many recoveries the group has had. The client's *map* of the cluster lists the counts.
//!
//! `recovery_order` converts between the two.

use super::Protocol;
use crate::protocol::state::session::Session;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index};
use std::collections::{BTreeMap, BTreeSet};

/// The position in each group: the count of recoveries, and the log index. Positions are compared by count first.
type Positions = BTreeMap<GroupId, (u32, Index)>;

/// Sets the position of `group` to `candidate`, unless it is already higher.
fn raise_position(positions: &mut Positions, group: GroupId, candidate: (u32, Index)) {
    let known = positions.entry(group).or_insert(candidate);
    *known = candidate.max(*known);
}

impl Protocol {
    /// Makes all later queries to `group` reflect at least the log entry at `index`.
    ///
    /// `recovery` is the recovery number that the group had at that index. The requirement ends with the group's next
    /// forced recovery. The index must exist in the group's log, or the queries are never answered. [`Self::identify`]
    /// can check whether it exists.
    pub fn at_least(&mut self, group: GroupId, recovery: u32, index: Index) {
        let count = match self.recovery_order.superseded_count(group, recovery) {
            Some(count) => count,
            None => self.note_recovery(group, recovery),
        };
        raise_position(&mut self.token_floors, group, (count, index));
    }

    /// Returns, for each group, the highest log index that this client has seen or was given through `at_least`. Leaves
    /// out deleted groups, and indexes from before a group's latest known forced recovery.
    ///
    /// Each index is paired with the group's recovery number. If the client does not know that number, it uses the
    /// count of the group's recoveries instead.
    #[must_use]
    pub fn positions(&self) -> BTreeMap<GroupId, (u32, Index)> {
        self.positions_of(None)
    }

    /// Works like [`Self::positions`], but is limited to the group `only`, if given. The gateway asks for one group
    /// after each call, and should not pay for building the positions of all the others.
    pub(crate) fn positions_of(&self, only: Option<GroupId>) -> BTreeMap<GroupId, (u32, Index)> {
        let groups = only.map_or(GroupId::SYSTEM..=GroupId::new(u32::MAX), |it| it..=it);
        let mut positions = Positions::new();
        for (group, position) in self
            .seen_elsewhere
            .range(groups.clone())
            .chain(self.token_floors.range(groups.clone()))
        {
            raise_position(&mut positions, *group, *position);
        }
        // The groups for which a session has shown a recovery. For these, a higher count in the map does not prove a
        // later recovery, because the session's count may have been derived from an outdated map.
        let mut has_session: BTreeSet<GroupId> = BTreeSet::new();
        for session in self.sessions.keys().filter_map(|it| self.sessions.get(it)) {
            if groups.contains(&session.group)
                && let Some(position) = self.position_of(session)
            {
                raise_position(&mut positions, session.group, position);
                has_session.extend((position.0 > 0).then_some(session.group));
            }
        }
        positions.retain(|group, (count, _)| {
            let current = match has_session.contains(group) {
                true => self.recovery_order.newest_count(*group),
                false => self.recovery_count(*group),
            };
            !self.router.is_deleted(*group) && *count >= current
        });
        for (group, (recovery, _)) in &mut positions {
            *recovery = self.recovery_order.number_of(*group, *recovery);
        }
        positions
    }

    /// Returns those of `groups` that are newer than the client's map of the cluster: they are neither in the map nor
    /// known to be deleted.
    pub(crate) fn newer_than_map(&self, mut groups: Vec<GroupId>) -> Vec<GroupId> {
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
        if let Some(position) = self.position_of(ended) {
            raise_position(&mut self.seen_elsewhere, ended.group, position);
        }
    }

    /// Records that `number` is the current recovery number of `group`, and returns the corresponding count.
    pub(super) fn note_recovery(&mut self, group: GroupId, number: u32) -> u32 {
        let count_in_map = self.recovery_in_map(group);
        self.recovery_order.set_newest(group, number, count_in_map)
    }

    /// Records the index of an answer to a request without a session. Such an answer has no recovery number, so it is
    /// assumed to follow the newest recovery that this client knows of.
    pub(super) fn record_answer_index(&mut self, group: GroupId, index: Index) {
        let count = self.recovery_count(group);
        raise_position(&mut self.seen_elsewhere, group, (count, index));
    }

    /// Returns the lowest log index that tokens allow for an answer from `group`. Ignores a token from before the
    /// current recovery. `recovery` is the recovery number of the querying session, if there is a session.
    pub(super) fn token_floor(&self, group: GroupId, recovery: Option<u32>) -> Index {
        if mutant::is(Mutant::TokenIgnored) {
            return Index::ZERO;
        }
        let current_count = || {
            let of_session = recovery.and_then(|it| self.recovery_order.count_of(group, it));
            of_session.unwrap_or_else(|| self.recovery_count(group))
        };
        let floor = self
            .token_floors
            .get(&group)
            .filter(|(floor_count, _)| *floor_count >= current_count());
        floor.map_or(Index::ZERO, |(_, index)| *index)
    }

    /// Returns the position that `session` has seen, or `None` if it has never been opened. The `incarnation` of a
    /// session is its recovery number.
    fn position_of(&self, session: &Session) -> Option<(u32, Index)> {
        let number = session.identity?.incarnation;
        let count = self.recovery_order.count_of(session.group, number)?;
        Some((count, session.seen))
    }

    /// Returns the count of the newest recovery of `group` that is known from the map, a session or a token.
    fn recovery_count(&self, group: GroupId) -> u32 {
        let newest = self.recovery_order.newest_count(group);
        newest.max(self.recovery_in_map(group))
    }

    /// Returns the count of the group's recoveries according to the map (which calls it `incarnation`), or 0.
    fn recovery_in_map(&self, group: GroupId) -> u32 {
        let known = self.router.map().and_then(|map| map.group(group));
        known.map_or(0, |it| it.incarnation)
    }
}
