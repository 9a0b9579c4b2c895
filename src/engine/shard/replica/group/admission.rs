//! Is there room for another command? `proposals` checks its size and its sequence number.
//!
//! ```text
//!   command ─> disk and memory?  ─> few enough under way? ─> oldest one recent? ─> output fits the caches? ─> append
//!                  NoSpace               Overloaded               Overloaded          WindowFull, Overloaded
//! ```
//!
//! An accepted command must still be useful when it is done. So the queue is limited in commands, in bytes and in time;
//! the limit in time holds however slow disk and processor are. A refusal only compares a few numbers, and tells the
//! client when to retry. The more clients are refused, the longer this delay becomes. Otherwise they would retry so
//! often that the leader does nothing but refuse.

use crate::limits::{NO_SPACE_RETRY_MS, OVERLOADED_RETRY_MS, PROPOSAL_MS_MAX, PROPOSALS_MAX};
use crate::shard::capacity::disk;
use crate::shard::parts::Environment;
use crate::shard::parts::requests::waiters::Waiters;
use crate::shard::replica::{Leader, ShardContext};
use crate::storage::{SpaceLevel, record};
use margay_machine::{CheckedCommand, CommandView, Shortage};
use margay_types::{GroupId, SessionId};
use margay_wire::refusal::Refusal;

/// Would a command of `payload_bytes` put more than `bytes_max` under way, or is the oldest command too old?
/// `age_ns_max` is asked only when the usual limit is passed.
fn is_queue_full(
    in_flight: &Waiters,
    (payload_bytes, bytes_max): (usize, usize),
    now_ns: u64,
    age_ns_max: impl Fn() -> u64,
) -> bool {
    let age_ns = now_ns.saturating_sub(in_flight.oldest_ns().unwrap_or(now_ns));
    in_flight.bytes() + payload_bytes > bytes_max
        || (age_ns > PROPOSAL_MS_MAX * 1_000_000 && age_ns > age_ns_max())
}

/// A session counts as small if it uses at most 1/64 of its cache limit.
const SMALL_CACHE_SHARE: u64 = 64;

impl Leader<'_> {
    /// Is there room for one more command from a client?
    #[inline(always)]
    pub(crate) fn admit<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        command: &CommandView<'_>,
        payload_bytes: usize,
    ) -> Result<(), Refusal> {
        if !self.has_space_for_commands(context) {
            if !self.may_pass_soft_mark(context, command) {
                return Err(Refusal::NoSpace {
                    retry_after_ms: NO_SPACE_RETRY_MS,
                });
            }
            self.state
                .cleanup_budget
                .on_deletion(context.log.segment_bytes());
        } else if context.memory.is_slowed(self.id())
            && !self.may_pass_soft_mark(context, command)
            && !context
                .memory
                .admit_slowed(self.id(), payload_bytes, context.now_ns)
        {
            return Err(self.overloaded(context.now_ns));
        }
        let age_ns_max = || context.timing.wait_ms(PROPOSAL_MS_MAX) * 1_000_000;
        let sizes = (payload_bytes, context.memory.in_flight_bytes_max());
        // A group with nothing under way goes on: others may be what overdraws the disk.
        if is_queue_full(&self.state.waiters, sizes, context.now_ns, age_ns_max)
            || (context.write_pacer.is_overdrawn(context.now_ns) && self.state.waiters.bytes() > 0)
            || self.admit_housekeeping(context, payload_bytes).is_err()
        {
            return Err(self
                .no_space_refusal(context)
                .unwrap_or_else(|| self.overloaded(context.now_ns)));
        }
        Ok(())
    }

    /// The refusal of a leader that is not busy, but waits for space: in its own log, or in those of members that have
    /// stored nothing for a while.
    #[cold]
    fn no_space_refusal<S: Environment>(&self, context: &ShardContext<S>) -> Option<Refusal> {
        let is_old =
            |at_ns: u64| context.now_ns.saturating_sub(at_ns) > PROPOSAL_MS_MAX * 1_000_000;
        // Such members store an entry now and then, which may not be applied yet.
        let commit = self.replica.commit_index();
        let waits_for_members = self.state.waiters.oldest_ns().is_some_and(is_old)
            && self.tail.last.since(commit) > commit.since(self.machine.host.applied_index())
            && !self.has_space_for_commands(context);
        (waits_for_members || context.log.space_level() >= SpaceLevel::Hard).then_some(
            Refusal::NoSpace {
                retry_after_ms: NO_SPACE_RETRY_MS,
            },
        )
    }

    /// Commands that do not grow the state are accepted up to the hard mark. Without them nobody could give up a lock,
    /// or delete what fills the disk or the memory.
    #[cold]
    fn may_pass_soft_mark<S: Environment>(
        &self,
        context: &ShardContext<S>,
        command: &CommandView<'_>,
    ) -> bool {
        let (log, segment_bytes) = (&context.log, context.log.segment_bytes());
        let left_bytes = if context.memory.is_exhausted() {
            0
        } else {
            log.bytes_left_with_reserve()
        };
        let shortage = Shortage::new(disk::checkpoint_bytes_max(left_bytes, segment_bytes))
            .with_tight_memory(context.memory.is_tight());
        // Members do not say whether it is their memory that is full, from which group 0 is exempt.
        let is_exempt = self.id() == GroupId::SYSTEM && log.space_level() == SpaceLevel::Free;
        is_exempt
            || (log.space_level() < SpaceLevel::Hard
                && !self
                    .machine
                    .host
                    .needs_room(command.operation, command.bytes, shortage))
    }

    /// Is there room for one more entry about sessions, or of the leader's own upkeep? Ordinary commands are refused
    /// earlier, so that these entries have room.
    pub(crate) fn admit_housekeeping<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        payload_bytes: usize,
    ) -> Result<(), Refusal> {
        let has_space = context.log.make_space(record::record_bytes(payload_bytes));
        self.admit_if(context, has_space)
    }

    /// Is there room for one more entry that will free space? It may use the reserve of the log.
    pub(crate) fn admit_with_reserve<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        payload_bytes: usize,
    ) -> Result<(), Refusal> {
        let bytes = record::record_bytes(payload_bytes);
        let has_space =
            context.log.make_space(bytes) || context.log.make_space_using_reserve(bytes);
        self.admit_if(context, has_space)
    }

    fn admit_if<S: Environment>(
        &self,
        context: &ShardContext<S>,
        has_space: bool,
    ) -> Result<(), Refusal> {
        let unapplied = self.tail.last.since(self.machine.host.applied_index());
        if has_space && unapplied < PROPOSALS_MAX as u64 {
            return Ok(());
        }
        Err(self
            .no_space_refusal(context)
            .unwrap_or(Refusal::Overloaded {
                retry_after_ms: OVERLOADED_RETRY_MS,
            }))
    }

    /// Does the command's output fit into the caches of its session and of the group, whatever the commands under way
    /// produce? If it did not fit when applied, the command would have been written, sent and applied for nothing.
    #[inline(always)]
    pub(super) fn admit_output(
        &mut self,
        session: SessionId,
        command: &CheckedCommand,
        now_ns: u64,
    ) -> Result<(), Refusal> {
        let limits = self.machine.host.limits();
        let Some(view) = self.machine.host.session(session) else {
            // The entry that opens the session is not applied yet, so no outputs are cached for it.
            return Ok(());
        };
        // The command itself may release cached outputs. They are only counted if the limit is exceeded.
        let freed = || {
            view.cached_bytes
                - self
                    .machine
                    .host
                    .kept_bytes(session, command.acknowledged_below)
        };
        let fits = |bytes: u64, bytes_max| bytes <= bytes_max || bytes - freed() <= bytes_max;
        let reserved = self.state.sequencing.reserved_bytes(session, view.applied);
        let held_bytes = view.cached_bytes + reserved;
        let session_bytes = held_bytes.saturating_add(command.cached_bytes_max);
        if !fits(session_bytes, limits.session_cache_bytes_max) {
            return Err(Refusal::WindowFull);
        }
        let reserved = self
            .state
            .sequencing
            .reserved_bytes_of_all(self.machine.host.applied_index(), self.tail.last);
        let group_bytes = self.machine.host.cached_bytes() + reserved + command.cached_bytes_max;
        // Outputs that are kept for clients that are gone must not block sessions that use hardly any cache.
        let is_small = fits(
            held_bytes,
            limits.session_cache_bytes_max / SMALL_CACHE_SHARE,
        );
        let group_bytes_max = match is_small {
            true => limits.group_cache_bytes_max,
            false => limits.group_cache_bytes_max / 4 * 3,
        };
        let host = &self.machine.host;
        if !fits(group_bytes, group_bytes_max)
            || (group_bytes > host.keyed_cache_bytes_max() && host.is_keyed(session))
        {
            return Err(self.overloaded(now_ns));
        }
        Ok(())
    }

    /// The refusal of an overloaded leader, with the delay after which the client should retry.
    pub(super) fn overloaded(&mut self, now_ns: u64) -> Refusal {
        let retry_after_ms = self.state.backoff.on_refused(now_ns);
        Refusal::Overloaded { retry_after_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::PROPOSAL_BYTES_MAX;
    use crate::shard::parts::links::address::ConnectionId;
    use crate::shard::parts::requests::requester::{Purpose, Requester};
    use margay_types::{Index, ShardId};

    /// Commands of 1 MiB each, sent to a leader that applies none of them.
    #[test]
    fn what_is_under_way_has_a_bound_in_bytes() {
        const COMMAND_BYTES: usize = 1 << 20;
        let mut in_flight = Waiters::default();
        let requester = Requester {
            connection: ConnectionId {
                shard: ShardId::FIRST,
                number: 1,
            },
            request: 1,
            purpose: Purpose::Output,
        };
        let mut taken = 0;
        while !is_queue_full(&in_flight, (COMMAND_BYTES, PROPOSAL_BYTES_MAX), 5, || 0) {
            taken += 1;
            in_flight.push(Index::new(taken), requester, COMMAND_BYTES, 5);
        }
        assert_eq!(taken, (PROPOSAL_BYTES_MAX / COMMAND_BYTES) as u64);
        in_flight.take_appended(Index::new(1), |_| {});
        assert!(!is_queue_full(
            &in_flight,
            (COMMAND_BYTES, PROPOSAL_BYTES_MAX),
            5,
            || 0
        ));
    }
}
