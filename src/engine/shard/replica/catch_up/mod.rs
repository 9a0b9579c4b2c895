//! Sends entries to a follower that is far behind. They are read and sent in order, in small pieces.
//!
//! ```text
//!                          ┌── in memory ──> sent ───────────────┐
//!   request ──> CatchUp ───┤                                     ├──> the next piece, until all is sent
//!      ^                   └── on disk ────> read, then sent ────┘    or enough is under way
//!      └────── acknowledged pieces make the core request later entries
//! ```
//!
//! If a large request were read and sent at once, it would block disks and nodes for other commands for milliseconds.
//! So a catch-up has only one read under way, and continues by itself. Requests that the core makes in the meantime
//! join it.
//!
//! `follower` chooses the next piece, `pacer` decides whose turn it is, and `rate` adapts the speed.

mod follower;
mod pacer;
mod rate;

use crate::limits::{CATCH_UP_END_ENTRIES, CATCH_UP_PIECE_BYTES, CATCH_UP_START_ENTRIES};
use crate::shard::parts::Environment;
use crate::shard::replica::cold::LoadPurpose;
use crate::shard::replica::{ColdResult, Group, Groups, Leader, ShardContext};
use crate::storage::{Disk, EntryLookup, LoadedEntries, SpaceLevel};
use follower::CatchUp;
use margay_raft::{AppendEntries, Position};
use margay_types::{Index, ReplicaNumber};
use pacer::{LogGrowth, SendPermit};

pub(crate) use pacer::{CatchUpId, CatchUpPacer};

/// The followers of one leader that are far behind.
#[derive(Debug, Default)]
pub(crate) struct CatchUps(Vec<CatchUp>);

impl CatchUps {
    /// Ends the catch-up. The follower needs none while the entries that it lacks are in memory.
    pub(crate) fn end(&mut self, to: ReplicaNumber) {
        self.0.retain(|catch_up| catch_up.to != to);
    }
}

impl Group {
    /// Should a catch-up send this request? Yes if only the catch-up can send it in order, or if the follower lacks
    /// many committed entries.
    pub(crate) fn needs_catch_up(&self, to: ReplicaNumber, append: &AppendEntries) -> bool {
        let (begin, committed) = (append.previous.index, self.replica.commit_index());
        let lacking = committed.number().saturating_sub(begin.number());
        let mut catch_ups = self
            .leader_state()
            .into_iter()
            .flat_map(|state| &state.catch_ups.0);
        match catch_ups.find(|catch_up| catch_up.to == to) {
            Some(catch_up) => lacking > CATCH_UP_END_ENTRIES || catch_up.must_send(append),
            None => lacking > CATCH_UP_START_ENTRIES,
        }
    }

    /// Leaves a request of the core to the catch-up of a follower. It is dropped if this replica no longer leads.
    pub(crate) fn catch_up<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: AppendEntries,
    ) {
        if let Some(mut leader) = self.as_leader() {
            leader.add_request(context, to, append);
        }
    }

    /// The log holds entries that a follower needs, but cannot read them. Only another leader can send them, so this
    /// one hands over leadership if possible.
    pub(crate) fn on_piece_unreadable<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: &AppendEntries,
    ) {
        if self.replica.term() != append.term {
            return;
        }
        if let Some(leader) = self.as_leader() {
            leader.state.catch_ups.end(to);
        }
        if append.previous.index >= self.replica.log_floor().index {
            self.hand_over(context, |member| member.applies);
        }
    }
}

impl Leader<'_> {
    /// Adds a request to the catch-up of a follower, which sends the entries when its turn comes.
    fn add_request<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: AppendEntries,
    ) {
        let growth = LogGrowth::new(self.replica.last_index(), context.now_ns);
        if let Some(catch_up) = self.catch_up_of(to) {
            catch_up.on_request(append);
            // While the catch-up waits in a long queue, nothing else would notice that commits wait for this follower.
            let _ = self.update_growth(context.now_ns, to);
        } else {
            self.state
                .catch_ups
                .0
                .push(CatchUp::new(to, append, growth));
        }
        self.continue_catch_up(context, to);
    }

    fn catch_up_of(&mut self, to: ReplicaNumber) -> Option<&mut CatchUp> {
        self.state
            .catch_ups
            .0
            .iter_mut()
            .find(|catch_up| catch_up.to == to)
    }

    /// Sends the entries that are in memory, and reads the first piece that is not. If nothing can be sent to the
    /// follower now, the catch-up pauses until the core makes another request.
    fn continue_catch_up<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
    ) {
        while let Some(append) = self
            .catch_up_of(to)
            .and_then(|catch_up| catch_up.next_piece())
        {
            let first = append.previous.index.next();
            if first <= self.replica.log_floor().index {
                self.state.catch_ups.end(to);
                return;
            }
            let Some(route) = self.routing().route_for_append(context, to) else {
                return;
            };
            if !self.try_take_permit(context, to) {
                return;
            }
            let lookup = context
                .log
                .entries(self.id(), first, append.last, CATCH_UP_PIECE_BYTES);
            match lookup {
                EntryLookup::Memory(cached) => {
                    context
                        .peers
                        .append(route, append, &cached, &mut context.outbox);
                    self.on_piece_sent(context, to, cached.last, cached.bytes);
                }
                EntryLookup::OnDisk => {
                    self.load_piece(context, to, append);
                    return;
                }
                EntryLookup::Absent => {
                    unreachable!("entry {first} is sent, although it was released")
                }
            }
        }
    }

    /// Takes a turn for the next piece, or queues the catch-up for one. Returns whether the piece may be sent now.
    fn try_take_permit<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
    ) -> bool {
        let (id, now_ns) = (self.catch_up_id(to), context.now_ns);
        let reason = self.update_growth(now_ns, to);
        let catch_up = self.catch_up_of(to).expect("it has more to send");
        if catch_up.permit.is_none() {
            // If the log is short of space, the catch-up is not delayed: entries can be freed once the follower has
            // them.
            context.pacer.on_durable(context.log.durable(), now_ns);
            let is_free = reason == Some(SendPermit::Unpaced)
                || context.log.space_level() > SpaceLevel::Free
                || context.pacer.is_idle(now_ns);
            catch_up.permit = if is_free {
                Some(SendPermit::Unpaced)
            } else if context.pacer.try_take(now_ns) {
                Some(SendPermit::Paced)
            } else {
                reason
            };
        }
        catch_up.is_waiting = catch_up.permit.is_none();
        if catch_up.is_waiting {
            context.queue_catch_up(id);
        }
        !catch_up.is_waiting
    }

    /// The reason why a piece may be sent to a follower regardless of the pace, if there is one.
    fn update_growth(&mut self, now_ns: u64, to: ReplicaNumber) -> Option<SendPermit> {
        let (last, commit_index) = (self.replica.last_index(), self.replica.commit_index());
        let catch_up = self.catch_up_of(to)?;
        let reason = catch_up.growth.update(last, commit_index, now_ns);
        // The group may need this follower to commit these entries.
        let is_newer = catch_up.remaining.previous.index >= commit_index;
        if is_newer {
            Some(SendPermit::Unpaced)
        } else {
            reason
        }
    }

    fn on_piece_sent<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        last: Index,
        bytes: usize,
    ) {
        context.pacer.on_piece_sent();
        match (self.replica.term_at(last), self.catch_up_of(to)) {
            (Some(term), Some(catch_up)) => {
                let entries = last.number() - catch_up.remaining.previous.index.number();
                match catch_up.permit.take() {
                    Some(SendPermit::Paced) => context.on_paced_piece(bytes),
                    Some(SendPermit::KeepUp) => catch_up.growth.on_sent(entries),
                    Some(SendPermit::Unpaced) | None => {}
                }
                catch_up.on_sent(Position { term, index: last });
            }
            // The entry was released while it was read. The follower is refilled, or requests entries that the log
            // still holds.
            (None, _) | (_, None) => self.state.catch_ups.end(to),
        }
    }

    fn load_piece<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: AppendEntries,
    ) {
        let (group, id) = (self.id(), self.catch_up_id(to));
        let replica = self.replica.number();
        let catch_up = self
            .catch_up_of(to)
            .expect("a piece is read for a catch-up");
        catch_up.is_waiting = true;
        if !context.loads.try_begin_for_follower() {
            context.loads.queue_catch_up(id);
            return;
        }
        let first = append.previous.index.next();
        let load = context
            .log
            .load(group, first, append.last, CATCH_UP_PIECE_BYTES);
        let inbox = context.cold.clone();
        context.log.disk().spawn(Box::pin(async move {
            let result = load.await;
            inbox.push(ColdResult::Loaded {
                group,
                replica,
                purpose: LoadPurpose::Append { to, append },
                result,
            });
        }));
    }

    pub(crate) fn catch_up_id(&self, to: ReplicaNumber) -> CatchUpId {
        CatchUpId {
            group: self.id(),
            to,
            term: self.replica.term(),
        }
    }

    /// A catch-up has got what it waited for: a turn, or a place to read.
    fn resume_sending<S: Environment>(&mut self, context: &mut ShardContext<S>, id: CatchUpId) {
        if self.replica.term() != id.term {
            return;
        }
        if let Some(catch_up) = self.catch_up_of(id.to) {
            catch_up.is_waiting = false;
            self.continue_catch_up(context, id.to);
        }
        self.on_stream_slot(context, id.to);
    }

    /// The node of these members can be reached again. Entries that were appended in the meantime are no reason to
    /// hurry.
    pub(crate) fn on_followers_reconnected(&mut self, numbers: &[ReplicaNumber], now_ns: u64) {
        let growth = LogGrowth::new(self.replica.last_index(), now_ns);
        let catch_ups = self.state.catch_ups.0.iter_mut();
        for catch_up in catch_ups.filter(|catch_up| numbers.contains(&catch_up.to)) {
            catch_up.growth = growth;
        }
    }

    /// A piece was read from disk. It is sent if this replica still leads in the same term, because then its log still
    /// holds the piece, and if the catch-up has not started over in the meantime.
    pub(crate) fn on_piece_loaded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: AppendEntries,
        loaded: &LoadedEntries,
    ) {
        if self.replica.term() != append.term {
            return;
        }
        let Some(catch_up) = self.catch_up_of(to) else {
            return;
        };
        catch_up.is_waiting = false;
        if catch_up.remaining.previous == append.previous {
            let Some(route) = self.routing().route_for_append(context, to) else {
                return;
            };
            context
                .peers
                .append_loaded(route, append, loaded, &mut context.outbox);
            self.on_piece_sent(context, to, loaded.last, loaded.bytes.len());
        }
        self.continue_catch_up(context, to);
    }
}

fn resume_catch_up<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    catch_up: CatchUpId,
) {
    let group = groups.get_mut(&catch_up.group);
    if let Some(mut leader) = group.and_then(|group| group.as_leader()) {
        leader.resume_sending(context, catch_up);
    }
}

/// A read of entries ended: the followers that wait for a place get their turn.
pub(crate) fn give_slots_to_followers<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) {
    while let Some(catch_up) = context.loads.next_catch_up() {
        resume_catch_up(groups, context, catch_up);
    }
}

/// The pause is over: catch-ups continue, as many as the pace allows.
pub(crate) fn on_catch_ups_due<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let now_ns = context.now_ns;
    context.pacer.is_timer_set = false;
    while context.pacer.is_due(now_ns)
        && let Some(catch_up) = context.pacer.waiting.pop_front()
    {
        resume_catch_up(groups, context, catch_up);
    }
    let pause = context.pacer.pause(now_ns);
    context.begin_pause(pause);
}
