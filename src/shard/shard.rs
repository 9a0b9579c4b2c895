//! A shard: finds the group of an event, steps it, and ends the turn in the only correct order.
//!
//! ```text
//!   begin_turn   sets one time for all events of the turn; takes the results of cold tasks
//!   on_*         frames and completed writes: each steps one group and executes its effects at once; when many groups
//!                wait for the end of the turn, steps 1 and 3 are done for them early
//!   end_turn     0 ticks go to the groups that are due
//!                1 appends go to followers            2 the open batch is submitted
//!                3 committed entries are applied, answers are sent
//!                4 steps 1 and 2 again, for what step 3 made possible; the collected messages for peers are sent
//! ```

use crate::limits::{GROUPS_AT_ONCE, STOP_TICKS};
use crate::shard::context::Means;
use crate::shard::disk::boot::RecoveredShard;
use crate::shard::disk::recovery::DamagedGroup;
use crate::shard::facts::NodeFacts;
use crate::shard::group::Hosted;
use crate::shard::health::{DiskWatch, Laggards, News, RoomLeft, Surveys};
use crate::shard::input::hops::Siblings;
use crate::shard::links::clock::Clock;
use crate::shard::links::message::Word;
use crate::shard::links::seams::Seams;
use crate::shard::membership::{Births, Held, Origins};
use crate::shard::repair::{Checks, Mendings};
use crate::shard::requests::askers::Operators;
use crate::shard::schedule::cold::ColdDone;
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{GroupTable, StorageError, WriteToken};
use margay_machine::Registry;
use margay_raft::Options;
use margay_types::{GroupId, Index, ReplicaNumber};
use margay_wire::admin::system::Placed;
use margay_wire::genesis::Genesis;
use margay_wire::refusal::Refusal;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

/// Why a shard cannot continue. The process ends.
#[derive(Debug, thiserror::Error)]
pub enum ShardError {
    /// The log or the node's manifest failed. All earlier promises hold, but no new ones can be made.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// This node's replica of group 0 differs from the others, so nothing that it knows about the cluster is reliable.
    #[error("group 0 on this node differs from group 0 on most nodes")]
    Diverged,
    /// This version cannot read a `created` record.
    #[error("this version cannot read the creation record of group {group}")]
    Birth {
        /// The group of the record.
        group: GroupId,
    },
}

/// All replicas of one core.
pub struct Shard<S: Seams> {
    pub(crate) facts: NodeFacts,
    /// Timeouts and windows, shared by all replicas.
    pub(crate) raft_options: Arc<Options>,
    pub(crate) registry: Registry,
    pub(crate) manifest: NodeManifest,
    pub(crate) manifest_files: Option<ManifestFiles<S::Disk>>,
    /// Boxed, so that a lookup among thousands of groups touches few cache lines.
    pub(crate) groups: GroupTable<Box<Hosted>>,
    /// Replicas that must be repaired first. They take part in nothing.
    pub(crate) damaged: Vec<DamagedGroup>,
    pub(crate) mendings: Mendings,
    pub(crate) checks: Checks,
    pub(crate) means: Means<S>,
    pub(crate) operators: Operators,
    pub(crate) births: Births,
    pub(crate) origins: Origins,
    pub(crate) siblings: Siblings,
    pub(crate) surveys: Surveys,
    /// The genesis of the cluster that is being formed.
    pub(crate) founding: Option<Genesis>,
    /// The attempt to form a cluster that this blank node is reserved for.
    pub(crate) claimed: Option<Held>,
    pub(crate) started_ns: u64,
    pub(crate) turns: u64,
    pub(crate) requests: u64,
    /// The last group that was considered for a move of its leadership to its home.
    pub(crate) looked_at: GroupId,
    /// Measures how long the disk has completed no write.
    pub(crate) disk_watch: DiskWatch,
    pub(crate) room_left: RoomLeft,
    pub(crate) laggards: Laggards,
    /// The groups of this node according to group 0, with the index of that state.
    pub(crate) created_here: (Index, Rc<[(GroupId, Index)]>),
    /// The nodes with another data directory than at first, from group 0 and from peers that know more of it.
    pub(crate) places: Vec<Placed>,
    /// Places that the manifest does not have yet, encoded.
    pub(crate) places_to_keep: Option<Vec<u8>>,
    /// Ticks of this turn that the groups have not received yet.
    pub(crate) ticks_to_tell: u64,
    /// Group 0 has applied entries in this turn and may have created groups.
    is_system_served: bool,
    /// Did the log accept commands at the last check?
    pub(crate) has_room: bool,
    pub(crate) stop_by_ticks: Option<u64>,
    failed: Option<ShardError>,
}

impl<S: Seams> Shard<S> {
    /// Creates a shard with the replicas that recovery found. If this binary cannot run the machine of a replica, that
    /// machine does not apply, and the status names the group.
    pub fn new(
        facts: NodeFacts,
        registry: Registry,
        recovered: RecoveredShard<S::Disk>,
        outbox: S::Outbox,
        clock: S::Clock,
    ) -> Self {
        let means = Means::new(
            &facts,
            (recovered.manifest.node, recovered.log),
            outbox,
            clock,
            &registry,
        );
        let started_ns = means.now_ns;
        let mut damaged = recovered.found.damaged;
        let created_up_to = recovered.manifest.created_up_to;
        let mut shard = Self {
            raft_options: Arc::new(facts.raft),
            facts,
            registry,
            manifest: recovered.manifest,
            manifest_files: recovered.manifest_files,
            groups: GroupTable::default(),
            mendings: Mendings::of(&mut damaged),
            checks: Checks::default(),
            damaged,
            means,
            operators: Operators::default(),
            births: Births::after(created_up_to),
            origins: Origins::default(),
            siblings: Siblings::default(),
            surveys: Surveys::default(),
            founding: None,
            claimed: None,
            started_ns,
            turns: 0,
            requests: 0,
            looked_at: GroupId::SYSTEM,
            disk_watch: DiskWatch::default(),
            room_left: RoomLeft::default(),
            laggards: Laggards::default(),
            created_here: Default::default(),
            places: Vec::new(),
            places_to_keep: None,
            ticks_to_tell: 0,
            // The first turn learns the versions and continues births. The log writes nothing before that.
            is_system_served: true,
            has_room: true,
            stop_by_ticks: None,
            failed: None,
        };
        for damaged in &shard.damaged {
            shard.means.news.tell(News::of_damaged(damaged));
        }
        for group in recovered.found.whole {
            shard.add_recovered(group);
        }
        let has_system =
            shard.groups.contains_key(&GroupId::SYSTEM) || shard.is_damaged(GroupId::SYSTEM);
        if shard.manifest_files.is_some() && shard.membership().is_some() && !has_system {
            shard.means.news.tell(News::of_lost_system());
        }
        shard.tell_siblings(|| Word::Ready);
        shard.follow_format();
        shard.adopt_founding();
        shard.keep_nodes();
        shard.update_peers();
        shard
    }

    /// Returns a group together with the means that all groups share. The group first catches up with the time, which
    /// may already send messages.
    pub(crate) fn enter(
        &mut self,
        group: GroupId,
    ) -> Result<(&mut Hosted, &mut Means<S>), Refusal> {
        if self.manifest.cluster.is_zero() {
            return Err(Refusal::NotFormed);
        }
        let hosted = self.groups.get_mut(&group);
        let hosted = hosted.filter(|hosted| !hosted.kin.is_aside());
        let hosted = hosted.ok_or_else(|| self.origins.refusal_of(group))?;
        hosted.catch_up(&mut self.means);
        Ok((&mut **hosted, &mut self.means))
    }

    /// Like [`Shard::enter`], for group 0.
    pub(crate) fn enter_system(&mut self) -> Result<(&mut Hosted, &mut Means<S>), Refusal> {
        self.enter(GroupId::SYSTEM)
    }

    /// Begins a turn. All its events have the same time.
    pub fn begin_turn(&mut self) {
        self.turns += 1;
        self.means.now_ns = self.means.clock.now_ns().max(self.means.now_ns);
        self.means.observed.observe(self.means.now_ns);
        self.means.begin_applying();
        while self.means.apply_bytes_left > 0
            && let Some(done) = self.means.cold.take()
        {
            self.on_cold_done(done);
        }
        // Entries from disk have a limit of their own. Otherwise they would starve the entries in memory.
        self.means.begin_applying();
    }

    fn on_cold_done(&mut self, done: ColdDone<S::Disk>) {
        match done {
            ColdDone::Loaded {
                group,
                replica,
                purpose,
                result,
            } => {
                self.give_load_place();
                if let Err(error) = &result {
                    self.on_unread(error);
                }
                let hosted = self.groups.get_mut(&group);
                let Some(hosted) = hosted.filter(|it| it.replica.number() == replica) else {
                    return;
                };
                hosted.on_loaded(&mut self.means, purpose, result);
            }
            ColdDone::Encoded {
                group,
                replica,
                piece,
            } => {
                self.with_replica(group, replica, |it, means| it.on_piece(means, piece));
            }
            ColdDone::Arrived {
                group,
                replica,
                result,
            } => {
                self.with_replica(group, replica, |it, means| it.on_arrived(means, result));
            }
            ColdDone::Rebuilt {
                group,
                replica,
                result,
            } => {
                self.with_replica(group, replica, |it, means| it.on_rebuilt(means, result));
            }
            ColdDone::Lent {
                peer,
                missing,
                result,
            } => self.on_lent(peer, &missing, result),
            ColdDone::Mended { group, result } => self.on_mended(group, result),
            ColdDone::Checked { segment, is_intact } => self.on_checked(segment, is_intact),
            ColdDone::Free(bytes) => self.on_free_bytes(bytes),
            ColdDone::FeedsDue => self.on_feeds_due(),
            ColdDone::Recorded {
                files,
                manifest,
                result,
            } => {
                self.manifest_files = Some(files);
                self.on_manifest_written(manifest, result);
            }
        }
    }

    /// Hands a result to the replica that asked for it, unless that was replaced or deleted meanwhile.
    fn with_replica(
        &mut self,
        group: GroupId,
        replica: ReplicaNumber,
        take: impl FnOnce(&mut Hosted, &mut Means<S>),
    ) {
        let hosted = self.groups.get_mut(&group);
        if let Some(hosted) = hosted.filter(|it| it.replica.number() == replica) {
            take(hosted, &mut self.means);
        }
    }

    /// A write of the log has completed.
    pub fn on_written(&mut self, token: WriteToken, result: io::Result<usize>) {
        let durable = match self.means.log.on_written(token, result) {
            Ok(durable) => durable.to_vec(),
            Err(error) => {
                self.fail(error.into());
                return;
            }
        };
        for (group, write) in durable {
            if let Some(hosted) = self.groups.get_mut(&group) {
                hosted.on_written(&mut self.means, write);
                self.go_on_if_many();
            }
        }
        let (log_durable, now_ns) = (self.means.log.durable(), self.means.now_ns);
        self.means.feed_pace.speed.on_durable(log_durable, now_ns);
        self.births.on_durable(log_durable);
        self.origins.on_durable(log_durable);
        self.record_births();
        self.take_up_mended();
        self.bear_invited();
    }

    /// Ends a turn: sends and applies what its events made possible, in the only correct order.
    pub fn end_turn(&mut self) {
        if self.failed.is_some() {
            return;
        }
        self.greet_adopted();
        self.tell_ticks();
        if let Some(error) = self.means.failure.take() {
            // The refused write is not in the log, so nothing of this turn may be sent or applied.
            self.fail(error.into());
            return;
        }
        self.flush_groups();
        self.submit();
        self.apply_groups();
        if std::mem::take(&mut self.is_system_served) {
            self.learn_versions();
            self.learn_census();
            self.learn_places();
            self.carry_out_creations();
        }
        self.answer_maps();
        self.raise_format();
        self.flush_groups();
        self.submit();
        self.tell_taken();
        self.means.flush_peers();
        if let Some(error) = self.means.failure.take() {
            self.fail(error.into());
        }
    }

    /// Called after each input. Normally the end of the turn sends and applies. When many groups are waiting, they are
    /// served now, while their data is still in the processor's caches.
    pub(crate) fn go_on_if_many(&mut self) {
        let (to_send, to_apply) = self.means.agenda.counts();
        if to_send >= GROUPS_AT_ONCE {
            self.flush_groups();
        }
        if to_apply >= GROUPS_AT_ONCE
            && self.means.apply_bytes_left > 0
            && self.means.failure.is_none()
        {
            self.apply_groups();
        }
    }

    /// Lets machines apply, up to the limits of a turn. Groups that got no share come first in the next turn, before
    /// groups that had one and want more. So no group starves, and heartbeats are never delayed for long.
    fn apply_groups(&mut self) {
        let to_apply = self.means.agenda.take_to_apply();
        let mut served = 0;
        for group in &to_apply {
            if self.means.apply_bytes_left == 0 {
                break;
            }
            served += 1;
            if let Some(hosted) = self.groups.get_mut(group) {
                hosted.take_apply();
                hosted.apply_committed(&mut self.means);
                hosted.write_checkpoint(&mut self.means);
                hosted.arrange_upkeep(&mut self.means);
            }
        }
        let (served, left) = to_apply.split_at(served);
        self.means.agenda.put_first(left);
        self.is_system_served |= served.contains(&GroupId::SYSTEM);
        self.means.agenda.give_back(to_apply);
    }

    fn submit(&mut self) {
        let submitted = self.means.log.submit();
        self.means.note(submitted);
        if let Some(newest) = self.means.log.newest_submitted() {
            let now_ns = self.means.now_ns;
            self.means.feed_pace.speed.on_submitted(newest, now_ns);
        }
    }

    /// Sends what the turn made possible. If the log refused a write, nothing is sent, because the entry does not
    /// exist.
    fn flush_groups(&mut self) {
        if self.means.failure.is_some() {
            return;
        }
        let to_send = self.means.agenda.take_to_send();
        for group in &to_send {
            if let Some(hosted) = self.groups.get_mut(group) {
                hosted.take_send();
                hosted.flush(&mut self.means);
            }
        }
        self.means.agenda.give_back(to_send);
    }

    /// Is there more work although no new input has come? Then the next turn should follow at once.
    pub fn has_more(&self) -> bool {
        !self.means.agenda.is_empty() || !self.means.cold.is_empty()
    }

    /// The process should end. The shard hands over its leaderships and accepts no new ones.
    pub fn request_stop(&mut self) {
        let until = self.means.alarms.tick() + STOP_TICKS;
        self.stop_by_ticks.get_or_insert(until);
        self.hand_over_all();
    }

    /// Has the shard handed over all leaderships, or has the time for that passed?
    pub fn is_ready_to_stop(&self) -> bool {
        let Some(until) = self.stop_by_ticks else {
            return false;
        };
        let is_shared_leader = |hosted: &Hosted| {
            hosted.replica.is_leader()
                && hosted.replica.configuration().voters.len() > 1
                && !hosted.kin.is_aside()
        };
        self.means.alarms.tick() >= until
            || !self.groups.values().any(|hosted| is_shared_leader(hosted))
    }

    /// Returns once why this shard cannot continue.
    pub fn take_failure(&mut self) -> Option<ShardError> {
        self.failed.take()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed.is_some() || self.means.failure.is_some()
    }

    pub(crate) fn fail(&mut self, error: ShardError) {
        self.failed.get_or_insert(error);
    }
}
