//! Runs one replica of a Raft group, and serves its commands, queries, sessions and events.
//!
//! The crate `raft` decides what is committed, and the crate `machine` computes the results, but neither does any I/O.
//! [`Group`] owns a Raft core and a state machine, and connects them to the shard's log, peers and clients. The modules
//! of this folder add its methods:
//!
//! * A command is checked and appended by `proposals` and `admission`.
//! * `driver` executes the Raft core's effects: it writes the log and sends messages.
//! * `applying` passes committed entries to the state machine. `answers` and `events` send the results to clients.
//! * A query is accepted by `queries`, possibly with the help of `lease`, and waits in `reads`.
//! * `sessions`, `renewals` and `session_list` manage sessions on the leader. `readers` serves sessions on followers.
//!
//! Most code that only a leader may run is in methods of [`leader::Leader`].
//!
//! The module `invariants` asserts the following:
//!
//! * Only committed entries are applied.
//! * Log compaction drops only applied entries.
//! * The group has a `LeaderState` exactly while the Raft core is the leader, and for the same term.
//! * A group that can apply entries is on the shard's *ready list*, the list of groups that have work to do.
//! * The numbers of waiting commands and waiting queries are bounded.

pub(crate) mod admission;
pub(crate) mod answers;
pub(crate) mod applying;
mod backlog;
pub(crate) mod budget;
pub(crate) mod cleanup;
mod commit_progress;
mod congestion;
mod connections;
pub(crate) mod driver;
pub(crate) mod events;
pub(crate) mod invariants;
pub(crate) mod leader;
mod lease;
pub(crate) mod machine;
pub(crate) mod machine_state;
pub(crate) mod members;
mod prefetching;
pub(crate) mod proposals;
pub(crate) mod queries;
pub(crate) mod readers;
pub(crate) mod reads;
pub(crate) mod ready_list;
pub(crate) mod renewals;
mod session_list;
pub(crate) mod sessions;
mod table;
mod ticks;
pub(crate) mod timers;

use crate::shard::parts::Environment;
use crate::shard::parts::load_meter::OperationCount;
use crate::shard::replica::ShardContext;
use crate::shard::replica::checkpoint::Checkpoints;
use crate::shard::replica::cleaning::KeptEntries;
use crate::shard::replica::group::events::listeners::Listeners;
use crate::shard::replica::housekeeping::{self, NextVisit};
use crate::shard::replica::journal::GroupJournal;
use crate::shard::replica::leader_balance::Tenure;
use crate::shard::replica::members::stamps::PeerStamps;
use crate::shard::replica::pressure::memory::ReloadState;
use crate::shard::replica::quiescence::Quiescence;
use crate::shard::replica::skip::Skips;
use crate::shard::replica::slow_machine::Overruns;
use crate::shard::stored::identity::Identity;
use applying::LoadState;
use leader::LeaderState;
use machine::MachineInstance;
use margay_machine::Host;
use margay_raft::{Configuration, Replica};
use margay_types::{BootId, GroupId, History, Index, LogTime, NodeId, Revision, Rules};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;
use members::Members;
use reads::Reads;
use ready_list::ReadyFlags;
use std::collections::BTreeMap;

pub(crate) use table::Groups;

/// One replica of a Raft group, with its state machine. Many fields hold the state of one feature, such as checkpoints,
/// and are defined in that feature's module.
///
/// The order of the fields is the memory layout. The fields that every heartbeat needs come first, next to each other.
#[repr(C, align(64))]
pub(crate) struct Group {
    id: GroupId,
    ready_flags: ReadyFlags,
    /// Whether the group can apply entries, or what it is waiting for.
    load_state: LoadState,
    /// Whether the group is already scheduled for the shard's next round of periodic tasks.
    pub(super) next_visit: NextVisit,
    /// The last tick of the shard's clock that the Raft core has processed.
    processed_tick: u64,
    /// The tick at which the group's *alarm* fires, or `u64::MAX` if no alarm is set. The alarm lets the Raft core
    /// process the elapsed ticks.
    alarm_tick: u64,
    /// Whether the group is idle and has stopped its heartbeats.
    pub(super) quiescence: Quiescence,
    /// The node of each member in the current configuration.
    members: Members,
    /// Which nodes have reported the same *stamp* for this group. A stamp tells apart different groups that were given
    /// the same id.
    pub(crate) stamps: PeerStamps,
    /// The Raft core.
    pub(crate) replica: Replica,
    /// The sessions that listen for events.
    listeners: Listeners,
    tail: LogTail,
    /// The waiting queries.
    reads: Reads,
    /// The time at which the shard next checks whether a session refresh, a session expiry or a timer is due, on the
    /// shard's `ObservedTime` clock. The check may come earlier than necessary.
    sessions_due_ns: u64,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) machine: MachineInstance,
    /// The leader's state. It is `None` unless this replica is the leader.
    leader: Option<LeaderState>,
    /// How long this replica has been the leader. It is used to decide when to hand over to the group's preferred
    /// leader.
    pub(super) tenure: Tenure,
    /// The last known boot id of each node that has a member. A different id shows that the node's process has
    /// restarted.
    peer_boot_ids: BTreeMap<NodeId, BootId>,
    pub(crate) identity: Identity,
    /// Counts recent entries that took longer to apply than they should.
    pub(super) overruns: Overruns,
    /// The state of the search for a *skip entry*, with which an operator tells the machine to skip a failed callback.
    pub(super) skips: Skips,
    /// The bookkeeping for the log entries that the machine keeps as part of its state.
    pub(super) kept: KeptEntries,
    /// Decides which changes of this replica are reported to operators.
    pub(super) journal: GroupJournal,
    /// The attempts to load the machine's state again after it was dropped from memory.
    pub(super) reload_state: ReloadState,
    pub(crate) operations: OperationCount,
}

/// The end of the group's log on this shard.
struct LogTail {
    /// The index of the last entry that was appended to the log. The entry need not be durable yet.
    last: Index,
    /// The highest log time of the entries so far, including entries that were later truncated. Log time is the
    /// timestamp that a leader gives to each entry.
    time_max: LogTime,
}

impl Group {
    /// Assembles a replica from parts that were recovered from disk or newly created.
    pub(crate) fn new(
        identity: Identity,
        replica: Replica,
        host: Host,
        applied_configuration: (Index, Configuration),
        log_time_max: LogTime,
    ) -> Self {
        Self {
            id: identity.group(),
            ready_flags: ReadyFlags::default(),
            load_state: LoadState::Idle,
            operations: OperationCount::default(),
            next_visit: NextVisit::default(),
            processed_tick: 0,
            alarm_tick: u64::MAX,
            members: Members::from_configuration(replica.configuration()),
            stamps: PeerStamps::of(&identity),
            reads: Reads::default(),
            checkpoints: Checkpoints::new(host.rules() > Rules::FIRST),
            tail: LogTail {
                last: replica.last_index(),
                time_max: log_time_max.max(host.log_time()),
            },
            sessions_due_ns: housekeeping::NEVER,
            machine: MachineInstance::new(host, applied_configuration, replica.last_index()),
            leader: None,
            tenure: Tenure::default(),
            peer_boot_ids: BTreeMap::new(),
            overruns: Overruns::default(),
            quiescence: Quiescence::default(),
            listeners: Listeners::default(),
            skips: Skips::default(),
            kept: KeptEntries::default(),
            journal: GroupJournal::new(&replica),
            reload_state: ReloadState::default(),
            replica,
            identity,
        }
    }

    /// Shuts the replica down and drops its machine. Called when the replica is replaced or removed, or its group is
    /// deleted.
    pub(crate) fn shut_down<S: Environment>(mut self, context: &mut ShardContext<S>) {
        self.deactivate(context);
        let bytes = self.state_bytes();
        context.drop_host(self.machine.host, bytes);
    }

    /// Refuses the requests that wait on this replica, and removes the replica from the shard's queues and schedules.
    fn deactivate<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let group = self.id();
        self.end_leadership(context, None);
        self.refuse_all_reads(context);
        self.evict_listeners(context, &Refusal::UnknownAttachment, |_| true);
        self.checkpoints.stop_encoder();
        context.attachments.on_replica_ended(group);
        context.ready_list.forget(group);
        context.housekeeping.forget(group, self.sessions_due_ns);
        self.next_visit = NextVisit::default();
        context.loads.forget(group);
        context.deferred_reads.forget(group);
    }

    /// Sets this replica *aside* (quarantines it): the replica keeps its data, but no longer communicates with peers or
    /// serves clients. Called when the cluster's metadata does not list the replica's group.
    pub(crate) fn set_aside<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.replica.leader().is_some() {
            self.step(context, Replica::resign);
        }
        self.deactivate(context);
        self.drop_checkpoint_work(context);
        self.ready_flags = ReadyFlags::default();
        // Reset `load_state`, so that the group no longer waits for a disk read or for memory.
        self.set_rebuilding(self.is_rebuilding());

        self.sessions_due_ns = housekeeping::NEVER;
        self.stamps.set_aside();
    }

    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    /// Returns a number that changes with each *forced recovery*, in which an operator lets the group continue without
    /// its quorum. It tells the recovered group apart from the group before the recovery, which has the same id.
    pub(crate) fn recovery_number(&self) -> u32 {
        self.identity.created().recovery_number
    }

    /// Returns the group's *history*, the list of its forced recoveries, according to the current configuration. A new
    /// replica knows only a prefix of the list until it has received the log.
    pub(crate) fn history(&self) -> &History {
        &self.replica.configuration().history
    }

    /// Returns the applied index, together with the history in the last *applied* configuration. That history may be
    /// shorter than the result of `history`, for example while a new replica applies the entries from before a
    /// recovery.
    pub(crate) fn applied_revision(&self) -> Revision {
        let (_, configuration) = &self.machine.applied_configuration;
        Revision::new(
            configuration.history.clone(),
            self.machine.host.applied_index(),
        )
    }

    /// Returns whether the machine waits for committed entries to be read from disk.
    pub(crate) fn is_loading(&self) -> bool {
        self.load_state == LoadState::Loading
    }

    /// Suspends applying if `is_rebuilding` is true, and allows it otherwise.
    ///
    /// A machine may keep old log entries as part of its state. After a restore from a checkpoint, it is *rebuilt* from
    /// these entries, and must apply no new entries meanwhile.
    pub(crate) fn set_rebuilding(&mut self, is_rebuilding: bool) {
        self.load_state = match is_rebuilding {
            true => LoadState::Rebuilding,
            false => LoadState::Idle,
        };
    }

    /// Called when the Raft core has replaced its log by a newly installed checkpoint.
    pub(crate) fn on_log_replaced(&mut self) {
        self.tail.last = self.replica.last_index();
    }

    /// Returns the header for a response to a client, with the current term and applied index.
    pub(crate) fn head(&self) -> ResponseHead {
        self.machine.head(self.replica.term())
    }
}
