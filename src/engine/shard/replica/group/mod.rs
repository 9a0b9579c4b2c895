//! A group as this shard has it: one replica with its machine. `raft` decides, `machine` computes, and [`Group`] holds
//! both.
//!
//! ```text
//!   command ── proposals ─ admission ──> driver ──> log, followers
//!   entry   ── driver (effects of raft) ──> applying ──> machine, answers, events
//!   query   ── queries ─ lease ─ reads     readers: sessions at followers
//!   session ── sessions ─ renewals
//! ```
//!
//! This folder is the path of commands, queries and events. What only a leader may do is on [`leader::Leader`].

pub(crate) mod admission;
pub(crate) mod answers;
pub(crate) mod applying;
mod backlog;
pub(crate) mod budget;
pub(crate) mod cleanup;
mod commit_progress;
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
use margay_types::{GroupId, History, Index, LogTime, NodeId, ProcessLife, Revision, Rules};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;
use members::Members;
use reads::Reads;
use ready_list::ReadyFlags;
use std::collections::BTreeMap;

pub(crate) use table::Groups;

/// A replica and its machine. A field whose type belongs to a subject is that subject's state, and only it can look
/// inside.
///
/// The order of the fields is the memory layout. The fields that every heartbeat needs come first, next to each other.
#[repr(C, align(64))]
pub(crate) struct Group {
    id: GroupId,
    ready_flags: ReadyFlags,
    load_state: LoadState,
    pub(super) next_visit: NextVisit,
    /// The last tick that the core has counted.
    counted_tick: u64,
    /// The tick at which the shard next advances the core's time.
    alarm_tick: u64,
    pub(super) quiescence: Quiescence,
    /// The nodes of the members, from the configuration in force.
    members: Members,
    pub(crate) stamps: PeerStamps,
    pub(crate) replica: Replica,
    listeners: Listeners,
    tail: LogTail,
    reads: Reads,
    /// When the session upkeep is due, in observed time.
    sessions_due_ns: u64,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) machine: MachineInstance,
    /// Only while this replica leads.
    leader: Option<LeaderState>,
    pub(super) tenure: Tenure,
    /// The last known process life of each node with a member. A different one means that the node's process was
    /// restarted.
    peer_boot_ids: BTreeMap<NodeId, ProcessLife>,
    pub(crate) identity: Identity,
    pub(super) overruns: Overruns,
    pub(super) skips: Skips,
    pub(super) kept: KeptEntries,
    pub(super) journal: GroupJournal,
    pub(super) reload_state: ReloadState,
}

/// The end of the group's log on this shard.
struct LogTail {
    /// The last entry whose record was appended.
    last: Index,
    /// The highest log time of all entries.
    time_max: LogTime,
}

impl Group {
    /// Creates a replica from what recovery or a creation produced.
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
            next_visit: NextVisit::default(),
            counted_tick: 0,
            alarm_tick: u64::MAX,
            members: Members::of(replica.configuration()),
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

    /// Another replica takes the place of this one, or its group is deleted.
    pub(crate) fn end<S: Environment>(mut self, context: &mut ShardContext<S>) {
        self.deactivate(context);
        let bytes = self.state_bytes();
        context.drop_host(self.machine.host, bytes);
    }

    /// Takes part in nothing any more. Everybody who waits here is told.
    fn deactivate<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let group = self.id();
        self.end_leadership(context, None);
        self.end_reads(context);
        self.evict_listeners(context, &Refusal::UnknownAttachment, |_| true);
        self.checkpoints.stop_encoder();
        context.attachments.on_replica_ended(group);
        context.ready_list.forget(group);
        context.housekeeping.forget(group, self.sessions_due_ns);
        self.next_visit = NextVisit::default();
        context.loads.forget(group);
        context.deferred.forget(group);
    }

    /// Group 0 knows no such group. From now on the replica only keeps what it has.
    pub(crate) fn set_aside<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.replica.leader().is_some() {
            self.step(context, Replica::resign);
        }
        self.deactivate(context);
        self.drop_checkpoint_work(context);
        self.ready_flags = ReadyFlags::default();
        self.suspend_applying(self.is_rebuilding());

        self.sessions_due_ns = housekeeping::NEVER;
        self.stamps.set_aside();
    }

    /// The id of the group.
    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    /// Another one after each forced recovery. Together with the group's id it identifies the incarnation.
    pub(crate) fn recovery_number(&self) -> u32 {
        self.identity.created().recovery_number
    }

    /// The history that this replica belongs to. A new one knows only a prefix of it until it has the log.
    pub(crate) fn history(&self) -> &History {
        &self.replica.configuration().history
    }

    /// How far the machine is. A new replica goes through the earlier histories of its group, too.
    pub(crate) fn applied_revision(&self) -> Revision {
        let (_, configuration) = &self.machine.applied_configuration;
        Revision::new(
            configuration.history.clone(),
            self.machine.host.applied_index(),
        )
    }

    /// Are committed entries being read from disk for the machine?
    pub(crate) fn is_loading(&self) -> bool {
        self.load_state == LoadState::UnderWay
    }

    /// A new machine applies nothing for as long as it is rebuilt.
    pub(crate) fn suspend_applying(&mut self, is_rebuilding: bool) {
        self.load_state = match is_rebuilding {
            true => LoadState::Rebuilding,
            false => LoadState::Idle,
        };
    }

    /// The core's log was replaced by a checkpoint of another replica.
    pub(crate) fn on_log_replaced(&mut self) {
        self.tail.last = self.replica.last_index();
    }

    /// The head of a response from this group.
    pub(crate) fn head(&self) -> ResponseHead {
        self.machine.head(self.replica.term())
    }
}
