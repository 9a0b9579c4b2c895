//! Builds a store from the data of another system, which is not trusted.

use super::accounts::require;
use super::auth::Manage;
use super::bounds::{LONG_KEY_BYTES_MAX, TTL_SECONDS_MAX, TTL_SECONDS_MIN};
use super::commands::Refused;
use super::keys::{Keys, Position};
use super::leases::LEASE_BYTES;
use super::machine::{Kv, Limits};
use super::queries::Pair;
use super::state::State;
use crate::shared_bytes::SharedBytes;
use margay_machine::Residual;

/// A store that is being built. Give it its leases, users and roles, and its changes in their order.
#[derive(Debug)]
pub struct Import {
    state: State,
    compacted: u64,
    /// The position that the next change of the same revision gets.
    next: Position,
}

impl Import {
    /// A store whose history before `compacted` is gone. Unless it `keeps_revision`, it gets a far higher one when its
    /// group opens, as after any restore. It then has no use for a history.
    #[must_use]
    pub fn new(compacted: u64, keeps_revision: bool) -> Self {
        let mut state = State {
            era: Some(0),
            has_timers: true,
            ..State::default()
        };
        state.added.is_in_force = true;
        state.grace.is_in_force = true;
        state.added.arrival.keeps_revision = keeps_revision;
        Self {
            state,
            compacted,
            next: Position::default(),
        }
    }

    /// Adds a lease, which has `remaining_seconds` left once the store is used.
    ///
    /// # Errors
    /// There is such a lease, or the id is 0.
    pub fn add_lease(
        &mut self,
        id: i64,
        ttl_seconds: u64,
        remaining_seconds: u64,
    ) -> Result<(), Refused> {
        require(id != 0, Refused::NoLease)?;
        let [ttl, remaining] =
            [ttl_seconds, remaining_seconds].map(|it| it.clamp(TTL_SECONDS_MIN, TTL_SECONDS_MAX));
        self.state.leases.grant(id, ttl, u64::MAX)?;
        self.state.grace.entitle(id);
        self.state.added.arrival.waiting.insert(id, remaining);
        Ok(())
    }

    /// Changes users or roles.
    ///
    /// # Errors
    /// As for the command.
    pub fn manage(&mut self, change: &Manage<'_>) -> Result<(), Refused> {
        self.state.added.accounts.manage(change)
    }

    /// Adds a change, which has its whole value. Its place within its revision follows from the order.
    ///
    /// # Errors
    /// Its key is too long, or its revision is 0 or before that of the last change.
    pub fn add_change(&mut self, pair: &Pair<'_>) -> Result<(), Refused> {
        let revision = pair.position.revision;
        require(pair.key.len() <= LONG_KEY_BYTES_MAX, Refused::TooLarge)?;
        require(
            revision >= self.next.revision.max(1),
            Refused::Compacted(self.next.revision),
        )?;
        let position = self.next.max(Position::new(revision, 0));
        self.next = Position::new(
            revision,
            position.change.checked_add(1).ok_or(Refused::TooLarge)?,
        );
        self.state
            .versions
            .import(&SharedBytes::from(pair.key), pair, position);
        self.state.versions.reclaim(self.floor(), 2);
        Ok(())
    }

    /// The revision of the store.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.next.revision.max(self.compacted).max(1)
    }

    /// Its size, as it counts towards [`Limits::bytes_max`].
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.state.versions.bytes() + self.state.leases.count() * LEASE_BYTES
    }

    /// The number of its keys.
    #[must_use]
    pub fn key_count(&self) -> u64 {
        self.state.versions.key_count()
    }

    /// The machine. `id` is that of [`Standing`](super::Standing), and `account_changes` that of
    /// [`Situation`](super::Situation).
    #[must_use]
    pub fn finish(mut self, limits: Limits, id: u64, account_changes: u64) -> Kv {
        let (revision, floor) = (self.revision(), self.floor());
        let State {
            history,
            versions,
            leases,
            added,
            ..
        } = &mut self.state;
        versions.reclaim(floor, usize::MAX);
        versions.on_floor_moved(floor);
        history.import(revision, floor);
        for (key, version) in versions.living(Keys::From(&[]), &[]) {
            leases.attach(key, 0, version.lease);
        }
        (added.accounts.changes, self.state.id) = (account_changes, id.max(1));
        Kv::restore(limits, self.state)
    }

    fn floor(&self) -> u64 {
        match self.state.added.arrival.keeps_revision {
            true => self.compacted,
            false => self.revision(),
        }
    }
}
