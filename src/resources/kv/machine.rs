//! Implements the `Machine` trait for `kv`: its options, its timers, and the automatic compaction of its history.
//!
//! Compaction has two stages, which the module `history` explains. New requests for compacted revisions are refused at
//! once. The *floor* is the revision below which changes are reclaimed (freed). It moves up to the compacted revision
//! after a *grace period*, in which reads in progress can finish.
//!
//! A *callback* is the machine's handler for a command, a timer or a session change. A callback with much work can
//! *pause*: it saves its progress in `PausedWork`, returns, and is called again for the same log entry.
//!
//! `state.added` is the state that version 3 of the machine added. `state.grace`, from version 4, postpones the expiry
//! of leases, and is unrelated to the grace period of a compaction. In both, `is_in_force` says whether the group runs
//! at least that version.

use super::auth::{As, Caller};
use super::commands::Transaction;
use super::commands::{Compact, FreeRoom, Listen, Moved, Refused, Step, Txn};
use super::history::{GRACE, SHORT_GRACE};
use super::keys::Position;
use super::leases::LEASE_BYTES;
use super::privileges::{bypasses_users, enables_users};
use super::space_policy::{self, FLOOR_BYTES_MAX};
use super::state::State;
use super::tokens::Tokens;
use super::transaction::TransactionRun;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;
use margay_machine::{
    Apply, Cleanup, Commit, Context, DecodeError, EncodedOperation, Fullness, Gauges, Machine,
    Residual, SessionChange, SessionId, Sink, Stream, TimerKey, Upcoming, era_of, serial_at,
    shared,
};
use serde::{Deserialize, Serialize};

/// The timer that expires leases. All leases share it, for two reasons: a machine may have only a limited number of
/// timers, and a shared timer can bound how many leases one log entry expires.
pub(super) const LEASE_EXPIRY: TimerKey = (0, 0);
/// The timer that ends the grace period after a compaction.
const GRACE_END: TimerKey = (1, 0);
/// The timer that reclaims the next batch of changes below the floor.
const RECLAIM: TimerKey = (2, 0);
/// The timer that removes expired login tokens.
pub(super) const TOKEN_EXPIRY: TimerKey = (3, 0);

/// The interval at which a store checks whether its history is still pinned. A session pins the history to keep it
/// readable, and the grace period is extended meanwhile.
const PIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of changes that are reclaimed in one batch.
pub(super) const RECLAIMED_AT_ONCE: usize = 1_000;

/// The maximum size of a transaction's output. The result of most steps takes one byte.
pub(super) const COMMITTED_BYTES_MAX: usize = 2_048;

/// The maximum output size of the commands that return only a few numbers.
pub(super) const SMALL_OUTPUT_BYTES: usize = 48;

/// The options of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Limits {
    /// Size limit of keys, history and leases. A full store refuses only puts and new leases.
    pub bytes_max: u64,
    /// History size above which the store compacts half of it by itself. 0 means a quarter of `bytes_max`.
    pub history_bytes_max: u64,
    /// First revision of a new store, for clients that remember the revisions of another store. At most 10^15.
    #[serde(deserialize_with = "super::bounds::first_revision")]
    pub first_revision: u64,
}

impl Limits {
    /// Returns `history_bytes_max`, with 0 replaced by its default.
    pub(super) const fn history_limit_bytes(&self) -> u64 {
        match self.history_bytes_max {
            0 => self.bytes_max / 4,
            bytes => bytes,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bytes_max: 2 << 30,
            history_bytes_max: 0,
            first_revision: 1,
        }
    }
}

/// The progress of ending a lease, saved while the callback is paused.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeaseEndProgress {
    /// The number of the lease's keys that have been deleted so far.
    pub(super) deleted: u32,
    /// The number of leases and keys that the current expiry batch had handled before this lease.
    pub(super) handled_before: usize,
}

/// The progress that a paused callback has saved. It is empty between log entries, so checkpoints do not contain it.
#[derive(Debug, Default)]
pub(super) struct PausedWork {
    pub(super) transaction: Option<Box<TransactionRun>>,
    /// The encoded transaction, if it was sent in several pieces.
    pub(super) upload_bytes: Option<Vec<u8>>,
    /// The progress of a lease whose keys are being deleted.
    pub(super) lease_end: Option<LeaseEndProgress>,
}

impl PausedWork {
    pub(super) const fn has_work(&self) -> bool {
        self.transaction.is_some() || self.lease_end.is_some()
    }
}

/// The placeholder error that a paused callback returns. No client sees it, because the output of a paused callback is
/// discarded.
pub(super) const PAUSED: Refused = Refused::NotStaged;

/// The state machine for keyspaces with revisions, transactions and leases.
#[derive(Debug)]
pub struct Kv {
    pub(super) state: State,
    pub(super) limits: Limits,
    pub(super) paused: PausedWork,
}

impl Kv {
    pub(super) fn bytes(&self) -> u64 {
        self.state.versions.bytes() + self.state.leases.count() * LEASE_BYTES
    }

    pub(super) fn check_capacity(&self, bytes: u64) -> Result<(), Refused> {
        match bytes > 0 && self.bytes() + bytes > self.limits.bytes_max {
            true => Err(Refused::Full),
            false => Ok(()),
        }
    }

    /// Checks that a write of `bytes` fits into the store. Since version 3, also records the outcome in
    /// `refused_bytes`, from which the store reports whether it is full.
    pub(super) fn admit_write(&mut self, bytes: u64) -> Result<(), Refused> {
        let result = self.check_capacity(bytes);
        if bytes > 0 && self.state.added.is_in_force {
            self.state.added.refused_bytes = if result.is_ok() { 0 } else { bytes };
        }
        result
    }

    pub(super) fn has_history_to_free(&self) -> bool {
        space_policy::is_worth_freeing(&self.state.versions, self.state.history.floor())
    }

    /// Runs `change`, which is the body of a callback, together with the work that all callbacks share.
    ///
    /// Before `change`, it records the machine's version, and calls `handle_new_era`. If the group has had no timers so
    /// far, it also expires leases. After `change`, it compacts the history if needed, and notifies the listeners of a
    /// new revision. Those two steps are skipped if `change` has paused.
    pub(super) fn run_callback<T>(
        &mut self,
        context: &mut Context<Self>,
        change: impl FnOnce(&mut Self, &mut Context<Self>) -> T,
    ) -> T {
        let revision_before = self.state.history.revision();
        self.state.added.is_in_force = context.version() >= 3;
        self.state.grace.is_in_force = context.version() >= 4;
        self.handle_new_era(context);
        if !self.state.has_timers {
            self.state.has_timers = context.has_events();
            // Without timers, leases expire here. This must not pause, because only `change` can resume after a pause.
            self.expire_leases(context, false);
        }
        let output = change(self, context);
        if self.paused.has_work() {
            return output;
        }
        self.maintain_history(context);
        let revision = self.state.history.revision();
        if revision > revision_before && !self.state.listeners.is_empty() {
            let listeners = self
                .state
                .listeners
                .iter()
                .map(|(id, ())| SessionId::new(*id));
            // A failure is harmless, because a listener that misses the event queries again by itself.
            let _ = context.publish_to(listeners, &Moved(revision));
        }
        output
    }

    /// Jumps to a higher revision and revokes all tokens if the group has begun a new *era*. A new era begins when log
    /// entries may have been lost, as after a restore from a backup. An imported store that was told to keep its
    /// revision does not jump. At the first entry, this function also chooses the store's id.
    fn handle_new_era(&mut self, context: &mut Context<Self>) {
        let era = era_of(context.serial());
        let previous_era = self.state.era.replace(era);
        if previous_era.is_none() {
            self.state.id = context.random().max(1);
        }
        // Even a new store jumps if its era is not 0. Clients may have seen the revisions of a deleted store of the
        // same name. Or the store was restored from a backup that was taken while it was empty.
        if previous_era.unwrap_or(0) != era && !self.state.added.arrival.keeps_revision {
            self.state.added.accounts.tokens = Tokens::default();
            let State {
                history, versions, ..
            } = &mut self.state;
            history.jump_to(
                serial_at(context.serial(), 0).saturating_add(self.limits.first_revision - 1),
            );
            versions.on_floor_moved(history.floor());
            set_timer(context, RECLAIM, Duration::ZERO);
        }
    }

    /// Compacts the history if it is too large, and starts a grace period if compacted history waits to be freed.
    fn maintain_history(&mut self, context: &mut Context<Self>) {
        let configured = self.limits.history_limit_bytes();
        let history_bytes_max = match context.version() {
            1 => configured,
            _ => space_policy::history_bytes_max(configured, self.bytes(), self.limits.bytes_max),
        };
        let free_bytes = self.limits.bytes_max.saturating_sub(self.bytes());
        let State {
            history, versions, ..
        } = &mut self.state;
        let mut grace = GRACE;
        if versions.past_bytes() > history_bytes_max
            && !versions.has_changes_before(history.floor())
            && let Some((oldest, _)) = versions.changes(Position::default()).next()
        {
            let kept_revisions = history.compact_half(oldest.revision).unwrap_or(0);
            if context.version() >= 4
                && kept_revisions / 2 >= space_policy::SPARED_REVISIONS
                && space_policy::is_growing_too_fast(
                    versions.past_bytes(),
                    history_bytes_max,
                    free_bytes,
                )
            {
                // Halve the history a second time, with a short grace period. The aim is to free enough space for the
                // next grace period to have its normal length.
                let _ = history.compact(history.revision() - kept_revisions / 2);
                grace = SHORT_GRACE;
            }
        }
        // `advance_floor` can move the floor to a revision that does not exist yet. When that revision is later made
        // and compacted, the floor is already there, so no grace period would start. If the revision's changes are
        // large, start one anyway, so that they get freed.
        let is_floor_large = context.version() >= 2
            && history.floor() == history.revision()
            && history.compacted() == history.revision()
            && versions.history_bytes() > FLOOR_BYTES_MAX;
        if context.has_events() && history.begin_grace(is_floor_large) {
            set_timer(context, GRACE_END, grace);
        }
    }

    pub(super) fn compact(&mut self, caller: Caller<'_>, revision: u64) -> Result<u64, Refused> {
        self.rights(caller)?.require_root()?;
        self.state.history.compact(revision)?;
        Ok(self.state.history.revision())
    }

    /// Returns whether a session has pinned the history, and the store has enough free space to respect the pin. The
    /// export of a snapshot sets such a pin.
    fn is_pinned(&self) -> bool {
        !self.state.added.pins.is_empty()
            && !space_policy::is_nearly_full(self.bytes(), self.limits.bytes_max)
    }

    /// Frees one batch of changes below the floor, and schedules the next batch if any remain.
    fn reclaim(&mut self, context: &mut Context<Self>) {
        let floor = self.state.history.floor();
        self.state.versions.reclaim(floor, RECLAIMED_AT_ONCE);
        if self.state.versions.has_changes_before(floor) {
            set_timer(context, RECLAIM, Duration::ZERO);
        }
    }
}

pub(super) fn set_timer(context: &mut Context<Kv>, key: TimerKey, after: Duration) {
    // Scheduling fails if the group does not support timers yet. `run_callback` then expires leases without a timer.
    // The limits on timers are not reached: there are only four timers, and the lifetime of a lease or a token is
    // capped at the maximum delay of a timer.
    let _ = context.schedule(key, after, None);
}

/// Returns the id of the session that sent a command, or 0 if there is none. Commands from clients always have a
/// session in this machine.
pub(super) fn session_of<C>(commit: &Commit<C>) -> u64 {
    commit.session.map_or(0, SessionId::number)
}

impl Machine for Kv {
    type Options = Limits;
    type Event = Moved;
    const NAME: Option<&'static str> = Some("kv");
    /// The newest version of the machine.
    ///
    /// * Version 2 compacts when the store or its nodes are nearly full. It also frees the history of a large deletion
    ///   even if no later revision follows.
    /// * Version 3 adds users and roles, and transactions with any number of steps and keys.
    /// * Version 4 adds leases that outlast an outage of the etcd proxies, tokens with a chosen lifetime, and a command
    ///   with several puts. It also shortens the grace period when history grows too fast.
    const VERSION: u32 = 4;
    const VERSION_OLDEST: u32 = 1;

    /// The ids of `Remaining` and `Listen`, which a client with read-only access may send.
    const COMMANDS_FOR_READERS: &'static [u16] = &[7, 9];
    /// The ids of `Stage`, `Listen`, `Upload` and `Pin`. Each acquires something that its session then holds.
    const COMMANDS_THAT_HOLD: &'static [u16] = &[2, 9, 12, 18];

    fn new(limits: Limits) -> Self {
        let mut state = State::default();
        if limits.first_revision > 1 {
            state.history.jump_to(limits.first_revision);
        }
        Self::restore(limits, state)
    }

    fn may_alter(old: &Limits, new: &Limits) -> Result<(), &'static str> {
        match old.first_revision == new.first_revision {
            true => Ok(()),
            false => Err("first_revision cannot change"),
        }
    }

    fn needs_admin(&self, operation: EncodedOperation<'_>) -> bool {
        match self.state.added.accounts.is_enabled {
            true => bypasses_users(operation),
            false => enables_users(operation),
        }
    }

    fn look_ahead(&self, upcoming: &Upcoming<'_, Self>) {
        let with_caller = upcoming.of::<As<'_, Transaction<'_>>>().map(|it| it.1.txn);
        let steps = upcoming
            .of::<Txn<'_>>()
            .chain(with_caller)
            .flat_map(|txn| txn.steps);
        self.state
            .versions
            .prefetch(steps.filter_map(|step| match step {
                Step::Put(put) => Some(put.key),
                Step::Delete(_) | Step::Read(_) | Step::If { .. } => None,
            }));
    }

    fn on_session(
        &mut self,
        session: SessionId,
        change: SessionChange,
        context: &mut Context<Self>,
    ) {
        self.run_callback(context, |kv, context| {
            let State {
                listeners,
                staged,
                leases,
                added,
                ..
            } = &mut kv.state;
            listeners.remove(&session.number());
            staged.remove(&session.number());
            added.uploads.discard(session.number());
            added.pins.remove(&session.number());
            // An imported store may skip the revision jump only at the entry that puts it into service. That entry is
            // also its first session change, so clear the flag here. A later restore must jump as usual.
            added.arrival.keeps_revision = false;
            if change == SessionChange::Opened
                && added.arrival.start_leases(leases, context.time().number())
            {
                kv.arm_expiry_timer(context);
            }
        });
    }

    fn on_timer(&mut self, key: TimerKey, context: &mut Context<Self>) {
        self.run_callback(context, |kv, context| match key {
            LEASE_EXPIRY => kv.expire_leases(context, true),
            TOKEN_EXPIRY => kv.expire_tokens(context),
            GRACE_END if kv.is_pinned() => set_timer(context, GRACE_END, PIN_CHECK_INTERVAL),
            GRACE_END => {
                let State {
                    history, versions, ..
                } = &mut kv.state;
                history.end_grace();
                versions.on_floor_moved(history.floor());
                let floor_bytes = versions.past_bytes() - versions.history_bytes();
                if context.version() >= 2
                    && floor_bytes > FLOOR_BYTES_MAX
                    && history.floor() == history.compacted()
                {
                    history.advance_floor();
                    versions.on_floor_moved(history.floor());
                }
                kv.reclaim(context);
            }
            _ => kv.reclaim(context),
        });
    }

    fn gauges(&self, gauges: &mut Gauges) {
        let State {
            history,
            versions,
            leases,
            ..
        } = &self.state;
        gauges.add("kv_keys", versions.key_count() as f64);
        gauges.add("kv_leases", leases.count() as f64);
        gauges.add("kv_history_bytes", versions.history_bytes() as f64);
        gauges.max("kv_revision", history.revision() as f64);
    }

    fn fullness(&self) -> Option<Fullness> {
        let expiry_bytes =
            self.state.leases.large_key_count() * super::space_policy::DELETION_BYTES;
        let fullness = Fullness::new(self.bytes()).limited(self.bytes(), self.limits.bytes_max);
        Some(fullness.reserving(expiry_bytes as u64))
    }

    fn cleanup(&self) -> Option<Cleanup<Self>> {
        (self.has_history_to_free() || self.has_many_leased_keys()).then(|| Cleanup::new(&FreeRoom))
    }
}

impl Apply<Compact> for Kv {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Compact>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, _| {
            kv.compact(Caller::Anonymous, commit.command.0)
        })
    }
}

impl Apply<FreeRoom> for Kv {
    type Output = u64;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 2;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, _: Commit<FreeRoom>, context: &mut Context<Self>) -> u64 {
        self.run_callback(context, |kv, context| {
            if kv.paused.has_work() || kv.has_many_leased_keys() {
                kv.pace_expiry(context);
            }
            if kv.paused.has_work() {
                return 0;
            }
            if kv.has_history_to_free() {
                kv.state.added.pins = shared::Map::new();
                kv.state.history.compact_all();
                set_timer(context, GRACE_END, SHORT_GRACE);
            }
            kv.reclaim(context);
            kv.state.history.revision()
        })
    }
}

impl Apply<Listen> for Kv {
    type Output = u64;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Listen>, context: &mut Context<Self>) -> u64 {
        self.run_callback(context, |kv, _| {
            kv.state.listeners.remove(&session_of(&commit));
            if commit.command.0 {
                kv.state.listeners.insert(session_of(&commit), ());
            }
            kv.state.history.revision()
        })
    }
}

impl Residual for Kv {
    type Frozen = State;

    fn freeze(&self) -> State {
        self.state.clone()
    }

    fn restore(limits: Limits, mut state: State) -> Self {
        state.leases.rebuild_large_list();
        Self {
            state,
            limits,
            paused: PausedWork::default(),
        }
    }

    fn read_old(version: u32, bytes: &mut Stream) -> Option<Result<State, DecodeError>> {
        Some(State::read_old(version, bytes))
    }

    fn write_old(version: u32, state: &State, sink: &mut dyn Sink) {
        state.write_old(version, sink);
    }

    fn raise(mut self, limits: Limits) -> Self {
        self.state.added.is_in_force = true;
        Self::restore(limits, self.state)
    }
}
