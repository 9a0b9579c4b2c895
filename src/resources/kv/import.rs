//! Builds a `kv` store from the data of another system, such as an etcd snapshot. The data is not trusted.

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

/// A builder for a store with imported data. Add the leases, the users and roles, and the changes to keys. The changes
/// must come in the order in which they were made. Then call `finish`.
#[derive(Debug)]
pub struct Import {
    state: State,
    /// The revision before which the source system has no history.
    compacted: u64,
    /// The position for the next change, if that change has the same revision as the previous one.
    next_position: Position,
}

impl Import {
    /// Starts an import. `compacted` is the revision before which the source system has no history.
    ///
    /// If `keeps_revision` is set, the store continues from the source's revision. Otherwise it jumps to a far higher
    /// revision when it goes into service, as after a restore from a backup. That jump discards the history, so the
    /// import drops old versions as it goes.
    #[must_use]
    pub fn new(compacted: u64, keeps_revision: bool) -> Self {
        // Set an era, so that the store keeps its imported id. Without one, `handle_new_era` would treat the store as
        // new, and give it a random id.
        let mut state = State {
            era: Some(0),
            has_timers: true,
            ..State::default()
        };
        // `added` and `grace` are the state that versions 3 and 4 of the machine introduced. An import uses both.
        // `added.arrival` holds the parts of the import that take effect when the store goes into service.
        state.added.is_in_force = true;
        state.grace.is_in_force = true;
        state.added.arrival.keeps_revision = keeps_revision;
        Self {
            state,
            compacted,
            next_position: Position::default(),
        }
    }

    /// Adds a lease. Its countdown starts at `remaining_seconds` when the first client session opens on the store. Both
    /// durations are clamped to the range from `TTL_SECONDS_MIN` to `TTL_SECONDS_MAX`.
    ///
    /// # Errors
    /// Fails if a lease with this id exists already, or if the id is 0.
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
    /// Fails if the change is invalid, with the same errors as the command `Manage`.
    pub fn manage(&mut self, change: &Manage<'_>) -> Result<(), Refused> {
        self.state.added.accounts.manage(change)
    }

    /// Adds a put or a deletion. `pair` is the state of the key after the change, and its value must not be truncated.
    /// The changes of one revision are numbered in the order in which they are added.
    ///
    /// # Errors
    /// Returns `TooLarge` if the key is too long, or if the revision has too many changes. Returns `Compacted` if the
    /// revision is 0 or lower than that of the previous change. That error is reused here, although nothing was
    /// compacted.
    pub fn add_change(&mut self, pair: &Pair<'_>) -> Result<(), Refused> {
        let revision = pair.position.revision;
        require(pair.key.len() <= LONG_KEY_BYTES_MAX, Refused::TooLarge)?;
        require(
            revision >= self.next_position.revision.max(1),
            Refused::Compacted(self.next_position.revision),
        )?;
        let position = self.next_position.max(Position::new(revision, 0));
        self.next_position = Position::new(
            revision,
            position.change.checked_add(1).ok_or(Refused::TooLarge)?,
        );
        self.state
            .versions
            .import(&SharedBytes::from(pair.key), pair, position);
        self.state.versions.reclaim(self.history_start(), 2);
        Ok(())
    }

    /// Returns the revision of the store.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.next_position.revision.max(self.compacted).max(1)
    }

    /// Returns the size of the store, as it counts towards [`Limits::bytes_max`].
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.state.versions.bytes() + self.state.leases.count() * LEASE_BYTES
    }

    /// Returns the number of keys in the store.
    #[must_use]
    pub fn key_count(&self) -> u64 {
        self.state.versions.key_count()
    }

    /// Finishes the import, and returns the state machine.
    ///
    /// * `id` is the id that the store reports in its status ([`Standing`](super::Standing)). 0 is replaced by 1.
    /// * `account_changes` is the number of changes to users and roles that the store reports in its extended status
    ///   ([`Situation`](super::Situation)).
    #[must_use]
    pub fn finish(mut self, limits: Limits, id: u64, account_changes: u64) -> Kv {
        let (revision, floor) = (self.revision(), self.history_start());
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
        for (key, version) in versions.live_in(Keys::From(&[]), &[]) {
            leases.move_key(key, 0, version.lease);
        }
        (added.accounts.changes, self.state.id) = (account_changes, id.max(1));
        Kv::restore(limits, self.state)
    }

    /// Returns the revision before which the imported history is discarded.
    fn history_start(&self) -> u64 {
        match self.state.added.arrival.keeps_revision {
            true => self.compacted,
            false => self.revision(),
        }
    }
}
