//! Decides whether a leader has the capacity to append another entry. The module `proposals` has already checked the
//! command's size and sequence number.
//!
//! A leader that accepted every command would fill its disk or memory, or would answer after the clients have given up.
//! So a command must pass these checks. The right column shows the usual refusal:
//!
//! ```text
//!   1  disk and memory have free space                            NoSpace
//!   2  few enough commands and bytes are in flight                Overloaded
//!   3  the oldest command in flight is recent                     Overloaded
//!   4  the disk budget has no long backlog                        Overloaded
//!   5  the output will fit into the caches of session and group   WindowFull, Overloaded
//! ```
//!
//! The third check keeps the queue from growing when the disk or the CPU is slow. The last is needed because outputs
//! stay cached until their clients acknowledge them. The module `congestion` lets some commands pass checks 2 to 4.
//!
//! The shard's log has two thresholds of space usage. Above the *soft mark*, commands that need more space are refused.
//! Above the *hard mark*, the other commands of clients are refused too.
//!
//! `Overloaded` tells the client when to retry. This delay grows as more commands are refused, so that retries cannot
//! take up all of the leader's time.

use crate::limits::{
    DISK_BACKLOG_NS_MAX, NO_SPACE_RETRY_MS, OVERLOADED_RETRY_MS, PROPOSAL_AGE_MS_MAX,
    PROPOSALS_MAX, UPKEEP_COMMAND_BYTES_MAX,
};
use crate::shard::capacity::disk;
use crate::shard::capacity::memory_allowance::StateChange;
use crate::shard::parts::Environment;
use crate::shard::parts::requests::waiters::Waiters;
use crate::shard::replica::{Leader, ShardContext};
use crate::storage::UpkeepKind;
use crate::storage::{DiskBudget, SpaceLevel, record};
use margay_machine::{CheckedCommand, CommandView, Shortage};
use margay_types::{GroupId, SessionId};
use margay_wire::refusal::Refusal;

/// Returns whether a command of `payload_bytes` would raise the bytes in flight above `bytes_max`, or the oldest
/// command in flight is too old. Too old means older than both `PROPOSAL_AGE_MS_MAX` and the result of `age_ns_max`.
fn is_queue_full(
    in_flight: &Waiters,
    (payload_bytes, bytes_max): (usize, usize),
    now_ns: u64,
    age_ns_max: impl Fn() -> u64,
) -> bool {
    let age_ns = now_ns.saturating_sub(in_flight.oldest_ns().unwrap_or(now_ns));
    in_flight.bytes() + payload_bytes > bytes_max
        || (age_ns > PROPOSAL_AGE_MS_MAX * 1_000_000 && age_ns > age_ns_max())
}

/// A session's cached outputs count as small while they take at most the session's cache limit divided by this number.
/// Part of the group's cache is reserved for such sessions.
const SMALL_CACHE_DIVISOR: u64 = 64;

/// A shard does not see the unwritten records of the other shards. If each of many congested shards filled the whole
/// permitted backlog, the node would exceed its budget. So a shard counts its unwritten records once for every so many
/// congested shards.
const SHARDS_PER_BACKLOG: u64 = 4;

impl Leader<'_> {
    /// Checks that the leader has the disk space, memory and queue capacity for one more command from a client. Also
    /// updates the rate limits and the retry delay, so call it only once per command.
    #[inline(always)]
    pub(crate) fn admit<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        command: &CommandView<'_>,
        payload_bytes: usize,
    ) -> Result<(), Refusal> {
        // Apply the limits on space. Even with free space, a group is *slowed* (its commands are rate-limited) if its
        // checkpoint has used up its allowance of memory.
        if !self.has_space_for_commands(context) {
            if !self.may_pass_shortage(context, command) {
                return Err(Refusal::NoSpace {
                    retry_after_ms: NO_SPACE_RETRY_MS,
                });
            }
            self.state
                .cleanup_budget
                .on_deletion(context.log.segment_bytes());
        } else if context.memory.is_slowed(self.id()) && !self.admit_slowed(context, command) {
            return Err(self.refuse_overloaded(context.now_ns));
        }
        let age_ns_max = || context.timing.extended_ms(PROPOSAL_AGE_MS_MAX) * 1_000_000;
        let sizes = (payload_bytes, context.memory.in_flight_bytes_max());
        let is_congested = is_queue_full(&self.state.waiters, sizes, context.now_ns, age_ns_max)
            || (context.write_pacer.budget())
                .is_some_and(|it| !self.fits_budget(context, it, payload_bytes));
        if (is_congested && !self.admit_upkeep(context, command, payload_bytes))
            || self.admit_entry(context, payload_bytes).is_err()
        {
            return Err(self
                .no_space_refusal(context)
                .unwrap_or_else(|| self.refuse_overloaded(context.now_ns)));
        }
        if let Some(budget) = context.write_pacer.budget() {
            let bytes = record::record_bytes(payload_bytes) as u64;
            budget.on_command(bytes, context.now_ns);
            self.state.lag_watch.on_admitted(bytes);
        }
        Ok(())
    }

    /// Charges a command to the rate limit of a slowed group, and returns whether it may be admitted. A command that
    /// may pass a shortage is always admitted.
    #[cold]
    fn admit_slowed<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        command: &CommandView<'_>,
    ) -> bool {
        let items = self
            .machine
            .host
            .changed_items(command.operation, command.bytes);
        let is_exempt = self.may_pass_shortage(context, command);
        let change = StateChange::new(command.bytes.len(), items, is_exempt);
        context
            .memory
            .admit_slowed(self.id(), change, context.now_ns)
    }

    /// Returns whether the disk budget has room for a command. It has if its backlog is short, or if the group is
    /// within its share.
    #[inline(never)]
    fn fits_budget<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        budget: &DiskBudget,
        payload_bytes: usize,
    ) -> bool {
        let now_ns = context.now_ns;
        let congested_shards =
            (budget.congested_groups().get(now_ns)).clamp(1, context.facts.shard_count.into());
        let weight = congested_shards.div_ceil(SHARDS_PER_BACKLOG);
        let backlog_ns = budget.backlog_ns(weight * context.log.unwritten_bytes(), now_ns);
        let bytes = record::record_bytes(payload_bytes) as u64;
        backlog_ns <= context.hold_ns_max()
            || (backlog_ns <= DISK_BACKLOG_NS_MAX
                && self.state.passes.try_share(budget, bytes, now_ns))
    }

    /// Returns whether a congested leader admits `command` through its reserve for upkeep. A command counts as upkeep
    /// if it is small, and would also pass a shortage of space.
    #[cold]
    fn admit_upkeep<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        command: &CommandView<'_>,
        payload_bytes: usize,
    ) -> bool {
        // If full disks hold the group up, the command would only wait, and its client would not learn why.
        if payload_bytes > UPKEEP_COMMAND_BYTES_MAX
            || self.no_space_refusal(context).is_some()
            || !self.may_pass_shortage(context, command)
        {
            return false;
        }
        // A short command may take much memory when it is applied, and must then respect the limit on bytes in flight.
        let free_bytes =
            (context.memory.in_flight_bytes_max()).saturating_sub(self.state.waiters.bytes());
        let checked = self.machine.host.check_with_growth(command);
        if !checked
            .is_ok_and(|(_, growth_bytes)| growth_bytes <= free_bytes.max(UPKEEP_COMMAND_BYTES_MAX))
        {
            return false;
        }
        let kind = match self.machine.host.grows_state(command.operation) {
            true => UpkeepKind::ThisTime,
            false => UpkeepKind::Always,
        };
        self.state.passes.try_reserve(
            context.write_pacer.budget(),
            (kind, record::record_bytes(payload_bytes) as u64),
            (self.machine.host.applied_index(), self.tail.last.next()),
            context.now_ns,
        )
    }

    /// Returns the refusal `NoSpace` if the leader is held up by a lack of space rather than by load. There are two
    /// such cases:
    ///
    /// * The leader's own log has reached the hard mark.
    /// * Space is short, and commands have waited longer than `PROPOSAL_AGE_MS_MAX`, mostly for other members to store
    ///   them.
    #[cold]
    fn no_space_refusal<S: Environment>(&self, context: &ShardContext<S>) -> Option<Refusal> {
        let is_old =
            |at_ns: u64| context.now_ns.saturating_sub(at_ns) > PROPOSAL_AGE_MS_MAX * 1_000_000;
        // The other members are the bottleneck if more entries wait to be committed than to be applied. A few entries
        // may wait to be applied even then, because a full member still stores an entry now and then.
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

    /// Returns whether `command` may be accepted although disk space or memory is short. Until the log reaches the hard
    /// mark, the machine decides. It normally accepts commands that do not grow the state. This lets clients release
    /// locks, and delete the data that fills the disk or the memory.
    #[cold]
    fn may_pass_shortage<S: Environment>(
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
        // The system group holds the cluster's metadata, and is exempt from memory limits. When another member reports
        // that it is full, it does not say whether it lacks memory or disk space. So this group ignores such reports
        // while the leader's own log has free space.
        let is_exempt = self.id() == GroupId::SYSTEM && log.space_level() == SpaceLevel::Free;
        is_exempt
            || (log.space_level() < SpaceLevel::Hard
                && !self
                    .machine
                    .host
                    .needs_room(command.operation, command.bytes, shortage))
    }

    /// Checks that the log has space for one more entry, and that fewer than `PROPOSALS_MAX` entries are unapplied.
    ///
    /// Entries that manage sessions, and entries such as ticks that the leader appends on its own, use this check
    /// instead of `admit`. `admit` is stricter, so that clients' commands cannot crowd out those entries.
    pub(crate) fn admit_entry<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        payload_bytes: usize,
    ) -> Result<(), Refusal> {
        let has_space = context.log.make_space(record::record_bytes(payload_bytes));
        self.admit_given_space(context, has_space)
    }

    /// Works like `admit_entry`, but the entry may also use the log's *reserve*, the space that ordinary entries
    /// must leave free. Used for commands to the system group that must work even on a full disk (see `IS_UPKEEP`).
    pub(crate) fn admit_with_reserve<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        payload_bytes: usize,
    ) -> Result<(), Refusal> {
        let bytes = record::record_bytes(payload_bytes);
        let has_space =
            context.log.make_space(bytes) || context.log.make_space_using_reserve(bytes);
        self.admit_given_space(context, has_space)
    }

    /// Admits an entry if `has_space` is true and not too many entries are unapplied.
    fn admit_given_space<S: Environment>(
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

    /// Checks that the command's output will fit into the output caches of its session and of the group. The check
    /// assumes that all commands in flight produce their largest outputs.
    ///
    /// A command whose output does not fit is rejected when its entry is applied. Refusing it here saves writing and
    /// replicating that entry.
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
        // The command may acknowledge earlier outputs, which frees their space in the cache. The closure computes how
        // many bytes that frees. It runs only if a limit would otherwise be exceeded.
        let freed_bytes = || {
            view.cached_bytes
                - self
                    .machine
                    .host
                    .kept_bytes(session, command.acknowledged_below)
        };
        let fits = |bytes: u64, bytes_max| bytes <= bytes_max || bytes - freed_bytes() <= bytes_max;
        let reserved = self.state.sequencing.reserved_bytes(session, view.applied);
        let claimed_bytes = view.cached_bytes + reserved;
        let session_bytes = claimed_bytes.saturating_add(command.cached_bytes_max);
        if !fits(session_bytes, limits.session_cache_bytes_max) {
            return Err(Refusal::WindowFull);
        }
        let reserved = self
            .state
            .sequencing
            .reserved_bytes_of_all(self.machine.host.applied_index(), self.tail.last);
        let group_bytes = self.machine.host.cached_bytes() + reserved + command.cached_bytes_max;
        // The last quarter of the group's cache is reserved for sessions with few cached outputs. Without this reserve,
        // clients that vanish without acknowledging their outputs could fill the cache and block all others.
        let is_small = fits(
            claimed_bytes,
            limits.session_cache_bytes_max / SMALL_CACHE_DIVISOR,
        );
        let group_bytes_max = match is_small {
            true => limits.group_cache_bytes_max,
            false => limits.group_cache_bytes_max / 4 * 3,
        };
        // A lower limit applies to a *keyed* session, which represents an idempotency key.
        let host = &self.machine.host;
        if !fits(group_bytes, group_bytes_max)
            || (group_bytes > host.keyed_cache_bytes_max() && host.is_keyed(session))
        {
            return Err(self.refuse_overloaded(now_ns));
        }
        Ok(())
    }

    /// Counts a refusal for overload, and returns it with the delay after which the client should retry.
    pub(super) fn refuse_overloaded(&mut self, now_ns: u64) -> Refusal {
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
    fn bytes_in_flight_are_bounded() {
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
        let mut accepted = 0;
        while !is_queue_full(&in_flight, (COMMAND_BYTES, PROPOSAL_BYTES_MAX), 5, || 0) {
            accepted += 1;
            in_flight.push(Index::new(accepted), requester, COMMAND_BYTES, 5);
        }
        assert_eq!(accepted, (PROPOSAL_BYTES_MAX / COMMAND_BYTES) as u64);
        in_flight.take_appended(Index::new(1), |_| {});
        assert!(!is_queue_full(
            &in_flight,
            (COMMAND_BYTES, PROPOSAL_BYTES_MAX),
            5,
            || 0
        ));
    }
}
