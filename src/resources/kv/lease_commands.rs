//! Implements the lease commands of the `kv` machine, and the expiry of leases. When a lease ends, its keys are
//! deleted.
//!
//! A lease can have very many keys, so ending it can *pause*: the callback (the machine's handler for a command or a
//! timer) saves its progress, returns, and is called again for the same log entry.
//!
//! A *door* is a proxy that serves etcd's API. While no door is serving, clients cannot renew their leases. The module
//! `grace` then postpones the expiry of the leases that doors have granted. Such a lease is *waiting* until a door
//! reports with the command `Attend` that it is serving.

use super::auth::{Access, Caller};
use super::bounds::{KEYS_AT_ONCE_MAX, RENEWALS_MAX, TTL_SECONDS_MAX, TTL_SECONDS_MIN};
use super::commands::{Grant, Lease, Refused, Remaining, Renew, Renewed, Revoke};
use super::keys::Position;
use super::leases::LEASE_BYTES;
use super::machine::{Kv, LEASE_EXPIRY, LeaseEndProgress, PAUSED, SMALL_OUTPUT_BYTES, set_timer};
use super::space_policy::{DELETION_BYTES, TIGHT_VERSIONS_MAX, must_compact_first};
use super::state::State;
use super::transaction::SLICE_KEYS;
use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use core::time::Duration;
use margay_machine::{Apply, Commit, Context, Shortage};

/// The size of a normal batch of expiries. Each lease counts as one, and so does each of its keys. A batch does not
/// stop in the middle of a lease, so it can exceed this size.
const EXPIRED_AT_ONCE: usize = KEYS_AT_ONCE_MAX / 8;

/// The delay by which `pace_expiry` postpones the expiry timer. It is longer than the interval between two `FreeRoom`
/// commands, so the timer does not fire while those commands keep coming.
const EXPIRY_DELAY: Duration = Duration::from_secs(3);

impl Kv {
    pub(super) fn expire_leases(&mut self, context: &mut Context<Self>, may_pause: bool) {
        self.expire_up_to(EXPIRED_AT_ONCE, context, may_pause);
    }

    /// Returns whether so many keys are attached to leases that their expiry could exhaust a node's memory during a
    /// shortage. An expired key takes more memory than a live key until its history is freed.
    pub(super) fn has_many_leased_keys(&self) -> bool {
        self.state.leases.attached_count() > TIGHT_VERSIONS_MAX
    }

    /// Expires leases slowly. Called for a `FreeRoom` command, which the leader submits while nodes are short of disk
    /// space or memory.
    ///
    /// Expired keys add to the history. So the next batch is held back while a significant amount of history is still
    /// waiting to be freed.
    pub(super) fn pace_expiry(&mut self, context: &mut Context<Self>) {
        let State {
            history, versions, ..
        } = &self.state;
        let is_being_freed = history.is_in_grace() || versions.has_changes_before(history.floor());
        if self.paused.has_work() || !(is_being_freed && self.has_history_to_free()) {
            self.expire_up_to(KEYS_AT_ONCE_MAX / 2, context, true);
        }
        if !self.paused.has_work() {
            set_timer(context, LEASE_EXPIRY, EXPIRY_DELAY);
        }
    }

    /// Processes overdue leases until about `count` leases and keys are handled. Each lease either ends or has its
    /// deadline postponed. Then sets the timer for the next deadline, unless the callback has paused.
    fn expire_up_to(&mut self, count: usize, context: &mut Context<Self>, may_pause: bool) {
        let mut handled = self.paused.lease_end.map_or(0, |it| it.handled_before);
        while handled < count
            && let Some((deadline_ns, id)) = self.state.leases.earliest_deadline()
            && deadline_ns <= context.time().number()
        {
            let State { grace, leases, .. } = &mut self.state;
            if grace.extend_after_outage(leases, id, context.time().number()) {
                handled += 1;
                continue;
            }
            let Some(key_count) = self.end_lease(id, handled, || may_pause && context.pause())
            else {
                return;
            };
            handled += 1 + key_count;
        }
        self.arm_expiry_timer(context);
    }

    /// Deletes all keys of a lease in one revision, and then the lease. Returns the number of deleted keys, or `None`
    /// if the callback has paused.
    ///
    /// `handled_before` is the number of leases and keys that the current expiry batch has handled so far. This
    /// function only saves it on a pause, for `expire_up_to` to resume from.
    fn end_lease(
        &mut self,
        id: i64,
        handled_before: usize,
        mut try_pause: impl FnMut() -> bool,
    ) -> Option<usize> {
        let mut position = Position::after(self.state.history.revision());
        position.change = self.paused.lease_end.take().unwrap_or_default().deleted;
        loop {
            let keys: Vec<SharedBytes> = self
                .state
                .leases
                .keys(id, &[])
                .take(SLICE_KEYS)
                .cloned()
                .collect();
            for key in &keys {
                let lease = self.state.versions.delete(key, position);
                self.state.leases.move_key(key, lease, 0);
                position.change += 1;
            }
            if keys.len() < SLICE_KEYS {
                break;
            }
            if try_pause() {
                self.paused.lease_end = Some(LeaseEndProgress {
                    deleted: position.change,
                    handled_before,
                });
                return None;
            }
        }
        self.state.leases.remove(id);
        self.state.grace.forget(id);
        if position.change > 0 {
            self.state.history.advance_revision();
        }
        Some(position.change as usize)
    }

    pub(super) fn revoke(
        &mut self,
        caller: Caller<'_>,
        id: i64,
        context: &mut Context<Self>,
    ) -> Result<u64, Refused> {
        self.rights(caller)?
            .require_lease(Access::Write, &self.state.leases, id)?;
        self.state.leases.key_count(id).ok_or(Refused::NoLease)?;
        self.end_lease(id, 0, || context.pause()).ok_or(PAUSED)?;
        Ok(self.state.history.revision())
    }

    /// Sets the expiry timer to the earliest deadline. There is no need to call this when a deadline moves to a later
    /// time: a timer that fires too early is set again.
    pub(super) fn arm_expiry_timer(&self, context: &mut Context<Self>) {
        if let Some((deadline_ns, _)) = self.state.leases.earliest_deadline() {
            let left_ns = deadline_ns.saturating_sub(context.time().number());
            set_timer(context, LEASE_EXPIRY, Duration::from_nanos(left_ns));
        }
    }

    /// Runs `change`, and then sets the expiry timer again if any lease was waiting for a door. A waiting lease has a
    /// distant deadline, which `change` may have moved to an earlier time.
    pub(super) fn with_timer_update<T>(
        &mut self,
        context: &mut Context<Self>,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let had_waiting = self.state.grace.has_waiting();
        let output = change(self);
        if had_waiting {
            self.arm_expiry_timer(context);
        }
        output
    }

    /// Treats a command from `caller` as if a door had sent `Attend`. Doors of older versions never send that command.
    /// Any caller other than `Caller::Owner` is assumed to have come through a door. Does nothing unless leases are
    /// waiting for a door.
    pub(super) fn record_door_activity(&mut self, caller: Caller<'_>, context: &mut Context<Self>) {
        let State { grace, leases, .. } = &mut self.state;
        if grace.has_waiting() && caller != Caller::Owner {
            grace.attend(leases, None, context.time().number());
            self.arm_expiry_timer(context);
        }
    }

    /// Renews a lease. Returns its time to live, or 0 if the lease has ended.
    pub(super) fn renew(&mut self, id: i64, context: &mut Context<Self>) -> u64 {
        let now_ns = context.time().number();
        self.with_timer_update(context, |kv| {
            kv.state.grace.renew(&mut kv.state.leases, id, now_ns)
        })
    }

    pub(super) fn grant(
        &mut self,
        caller: Caller<'_>,
        grant: Grant,
        context: &mut Context<Self>,
    ) -> Result<Lease, Refused> {
        self.rights(caller)?;
        if grant.ttl_seconds > TTL_SECONDS_MAX {
            return Err(Refused::TtlTooLong);
        }
        self.admit_write(LEASE_BYTES)?;
        let mut id = grant.id;
        while id == 0 || (grant.id == 0 && self.state.leases.key_count(id).is_some()) {
            id = (context.random() >> 1).cast_signed();
        }
        let ttl_seconds = grant.ttl_seconds.max(TTL_SECONDS_MIN);
        self.state
            .leases
            .grant(id, ttl_seconds, context.time().number())?;
        self.arm_expiry_timer(context);
        Ok(self.lease(id, context))
    }

    /// Returns the state of a lease for a client. If the lease is overdue because of an outage of the doors, its
    /// deadline is postponed first.
    fn lease(&mut self, id: i64, context: &Context<Self>) -> Lease {
        let State {
            grace,
            leases,
            history,
            ..
        } = &mut self.state;
        grace.extend_after_outage(leases, id, context.time().number());
        let remaining = leases.remaining(id, context.time().number());
        Lease {
            revision: history.revision(),
            id,
            ttl_seconds: remaining.map_or(0, |(ttl_seconds, _)| ttl_seconds),
            remaining_seconds: remaining.map(|(_, seconds)| grace.guaranteed_seconds(id, seconds)),
        }
    }
}

impl Apply<Grant> for Kv {
    type Output = Result<Lease, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;

    fn apply(&mut self, commit: Commit<Grant>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            kv.grant(Caller::Anonymous, commit.command, context)
        })
    }
}

impl Apply<Revoke> for Kv {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const GROWS_STATE: bool = false;

    fn needs_room(&self, revoke: &Revoke, shortage: Shortage) -> bool {
        self.state.leases.key_count(revoke.0) > Some(1)
            && must_compact_first(&self.state.versions, shortage)
    }

    fn growth_bytes(&self, revoke: &Revoke) -> usize {
        self.state.leases.key_count(revoke.0).unwrap_or(0) * DELETION_BYTES
    }

    fn changed_items(&self, revoke: &Revoke) -> usize {
        1 + self.state.leases.key_count(revoke.0).unwrap_or(0)
    }

    fn apply(&mut self, commit: Commit<Revoke>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            kv.revoke(Caller::Anonymous, commit.command.0, context)
        })
    }
}

impl Apply<Renew> for Kv {
    type Output = Result<Renewed, Refused>;
    const GROWS_STATE: bool = false;

    fn changed_items(&self, Renew(ids): &Renew) -> usize {
        ids.len()
    }

    fn apply(&mut self, commit: Commit<Renew>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let Renew(ids) = &commit.command;
            kv.check_anonymous_allowed()?;
            if ids.len() > RENEWALS_MAX {
                return Err(Refused::TooLarge);
            }
            let renew = |id: &i64| kv.renew(*id, context);
            Ok(Renewed {
                ttl_seconds: ids.iter().map(renew).collect(),
                revision: kv.state.history.revision(),
            })
        })
    }
}

impl Apply<Remaining> for Kv {
    type Output = Lease;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Remaining>, context: &mut Context<Self>) -> Lease {
        self.run_callback(context, |kv, context| kv.lease(commit.command.0, context))
    }
}
