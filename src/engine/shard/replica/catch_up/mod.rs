//! Sends log entries to a follower that is far behind. This process is called a *catch-up*.
//!
//! The Raft core (the protocol logic, without I/O) may request that many old entries be sent at once. Reading and
//! sending them in one go would occupy the disks and the nodes for milliseconds, and delay the commands of clients. So
//! a catch-up splits the range into small *pieces*, and repeats these steps until all are sent or too many are in
//! flight:
//!
//! 1. Obtain a permit, usually from the node's allowance for background I/O.
//! 2. If the piece is not in memory, wait for a *read slot*, and read the piece from disk. The slots limit the
//!    concurrent reads of a shard.
//! 3. Send the piece.
//!
//! As the follower acknowledges pieces, the core requests later entries. Those requests are merged into the catch-up.
//!
//! The module `follower` chooses the next piece, `pacer` decides when it may be sent, and `lag_watch` notices a
//! follower that the disk budget keeps from catching up. `transfer_queue` orders the catch-ups and the checkpoint
//! transfers that wait.
//!
//! Invariants:
//!
//! * A leader has at most one catch-up for each follower, and its catch-ups end with its term.
//! * A catch-up sends its pieces in log order, unless it starts over.
//! * A catch-up waits for one disk read at a time.

mod follower;
mod lag_watch;
mod pacer;
mod transfer_queue;

use crate::limits::{
    CATCH_UP_END_ENTRIES, CATCH_UP_PIECE_BYTES, CATCH_UP_SAMPLE_NS, CATCH_UP_START_ENTRIES,
};
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::cold::LoadPurpose;
use crate::shard::replica::{ColdResult, Group, Groups, Leader, ShardContext};
use crate::storage::{Disk, EntryLookup, IoClass, LoadedEntries, SpaceLevel};
use follower::CatchUp;
use margay_raft::{AppendEntries, Position, Replica};
use margay_types::{Index, ReplicaNumber};
use pacer::{LogGrowth, SendPermit};

pub(crate) use lag_watch::LagWatch;
pub(crate) use pacer::CatchUpPacer;
pub(crate) use transfer_queue::{TransferId, TransferKind, TransferQueue};

/// The catch-ups of one leader, at most one for each follower.
#[derive(Debug, Default)]
pub(crate) struct CatchUps(Vec<CatchUp>);

impl CatchUps {
    /// Ends the catch-up of the follower `to`, if it has one.
    pub(crate) fn end(&mut self, to: ReplicaNumber) {
        self.0.retain(|catch_up| catch_up.to != to);
    }
}

/// Returns the class of background I/O in which `leader` sends old entries or a checkpoint to the member `to`.
///
/// A member that is not a voter is normally the target of a move, which an operator waits for. But if a voter is silent
/// or fenced, the new member probably replaces it, and restores the group's tolerance of failures.
pub(crate) fn io_class_for(leader: &Replica, to: ReplicaNumber) -> IoClass {
    let configuration = leader.configuration();
    let mut voters = leader
        .progress()
        .filter(|it| configuration.is_voter(it.number));
    let lacks_voter = voters.any(|it| it.is_fenced || it.silent >= leader.election_timeout());
    match configuration.is_voter(to) || lacks_voter {
        true => IoClass::CatchUp,
        false => IoClass::Operator,
    }
}

/// Accounts for `bytes` of the leader's state that `receiver` has appended to its log. The receiver does not wait for
/// the allowance, because only the leader knows whether the transfer is urgent.
pub(crate) fn charge_received<S: Environment>(
    context: &mut ShardContext<S>,
    receiver: &Replica,
    bytes: usize,
) {
    let class = match receiver.configuration().is_voter(receiver.number()) {
        true => IoClass::CatchUp,
        false => IoClass::Operator,
    };
    context.client_writes.on_background_appended(bytes);
    context.log.disk().background().charge_unpaced(class, bytes);
}

impl Group {
    /// Returns whether a request of the Raft core must go through a catch-up even if its entries are in memory. That is
    /// the case if the follower lacks many committed entries, or if sending directly would break the order of an
    /// existing catch-up. For entries that are only on disk, the caller uses a catch-up regardless of this result.
    pub(crate) fn needs_catch_up(&self, to: ReplicaNumber, append: &AppendEntries) -> bool {
        let (begin, committed) = (append.previous.index, self.replica.commit_index());
        let lacking = committed.number().saturating_sub(begin.number());
        let mut catch_ups = self
            .leader_state()
            .into_iter()
            .flat_map(|state| &state.catch_ups.0);
        match catch_ups.find(|catch_up| catch_up.to == to) {
            Some(catch_up) => lacking > CATCH_UP_END_ENTRIES || catch_up.must_handle(append),
            None => lacking > CATCH_UP_START_ENTRIES,
        }
    }

    /// Passes a request of the Raft core to the catch-up of the follower `to`. Drops the request if this replica is no
    /// longer the leader.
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

    /// Ends the catch-up, because reading a piece from disk has failed.
    ///
    /// If the entries were not compacted away, this replica's copy of them is unreadable. The replica then tries to
    /// transfer its leadership, so that another replica can send them.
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
    /// Merges a request into the follower's catch-up, or starts a catch-up with it. Then sends as much as is allowed.
    fn add_request<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: AppendEntries,
    ) {
        let growth = LogGrowth::new(self.replica.last_index(), context.now_ns);
        if let Some(catch_up) = self.catch_up_of(to) {
            catch_up.on_request(append);
            // Check for stalled commits even while the catch-up waits in the pacer's queue. A stall suggests that the
            // group needs this follower, so the catch-up may bypass the pacer once it is resumed.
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

    /// Sends pieces as long as they are in memory and have a permit. At the first piece that is only on disk, starts a
    /// read and returns. If no append can be sent to the follower at the moment, the catch-up pauses until the Raft
    /// core makes another request.
    fn continue_catch_up<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
    ) {
        while let Some(append) = self
            .catch_up_of(to)
            .and_then(|catch_up| catch_up.sendable_range())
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

    /// Obtains a permit for the next piece, or else queues the catch-up in the pacer. Returns whether the piece may be
    /// sent now.
    fn try_take_permit<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
    ) -> bool {
        let (id, now_ns) = (self.transfer_id(to, TransferKind::Entries), context.now_ns);
        let bypass_permit = self.update_growth(now_ns, to);
        let class = io_class_for(&self.replica, to);
        let catch_up = self.catch_up_of(to).expect("it has more to send");
        if catch_up.permit.is_some() {
            return true;
        }
        let background = context.log.disk().background();
        let Some(delay) = background.delay(class) else {
            background.prepay(class, CATCH_UP_PIECE_BYTES);
            catch_up.permit = Some(SendPermit::Paced(class));
            return true;
        };
        // The piece is urgent while the log is short of space, because entries can be freed once the follower has them.
        let needs_space = context.log.space_level() > SpaceLevel::Free;
        catch_up.permit = needs_space.then_some(SendPermit::Unpaced).or(bypass_permit);
        if catch_up.permit.is_some() {
            return true;
        }
        catch_up.is_waiting = true;
        self.state.lag_watch.on_waiting(to, now_ns);
        context.queue_transfer(id, class, delay);
        false
    }

    /// Records that `bytes` of old entries or of a checkpoint were sent to the member `to`. Makes clients yield if the
    /// disk budget keeps a voter, or its replacement, from catching up.
    pub(crate) fn watch_lag<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        bytes: usize,
    ) {
        if self.state.lag_watch.on_sent(to, bytes, context.now_ns)
            && let Some(budget) = context.write_pacer.budget()
            && io_class_for(&self.replica, to) == IoClass::CatchUp
            && context.log.disk().background().is_limited_by_budget()
        {
            let is_new = !budget.are_clients_yielding(context.now_ns);
            // The next sample renews this in time, unless the member has caught up or is gone.
            budget.make_clients_yield(context.now_ns + 3 * CATCH_UP_SAMPLE_NS / 2);
            if is_new && let Some(node) = self.routing().node_of(to) {
                context.notices.push(Notice::of_yielding(self.id(), node));
            }
        }
    }

    /// Updates the catch-up's record of how the log has grown. Returns a permit if the next piece may bypass the pacer.
    fn update_growth(&mut self, now_ns: u64, to: ReplicaNumber) -> Option<SendPermit> {
        let (last, commit_index) = (self.replica.last_index(), self.replica.commit_index());
        let catch_up = self.catch_up_of(to)?;
        let bypass_permit = catch_up.growth.update(last, commit_index, now_ns);
        // If the next piece consists of uncommitted entries, the group may need this follower to commit them.
        let is_uncommitted = catch_up.remaining.previous.index >= commit_index;
        if is_uncommitted {
            Some(SendPermit::Unpaced)
        } else {
            bypass_permit
        }
    }

    /// Charges a sent piece to its permit, and advances the catch-up past `last`, the piece's last entry.
    fn on_piece_sent<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        last: Index,
        bytes: usize,
    ) {
        self.watch_lag(context, to, bytes);
        let background = context.log.disk().background();
        match (self.replica.term_at(last), self.catch_up_of(to)) {
            (Some(term), Some(catch_up)) => {
                let entries = last.number() - catch_up.remaining.previous.index.number();
                match catch_up.permit.take() {
                    Some(SendPermit::Paced(class)) => {
                        background.settle(class, CATCH_UP_PIECE_BYTES, bytes);
                    }
                    Some(SendPermit::KeepUp) => {
                        background.charge_unpaced(IoClass::CatchUp, bytes);
                        catch_up.growth.on_sent(entries);
                    }
                    Some(SendPermit::Unpaced) | None => background.charge(IoClass::Urgent, bytes),
                }
                catch_up.on_sent(Position { term, index: last });
            }
            // If the term is unknown, the log was compacted past this entry during the read. The follower then gets a
            // checkpoint, or entries that the log still contains.
            (None, _) | (_, None) => self.state.catch_ups.end(to),
        }
    }

    /// Starts reading the next piece from disk. If no read slot is free, queues the catch-up for one instead.
    fn load_piece<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        append: AppendEntries,
    ) {
        let (group, id) = (self.id(), self.transfer_id(to, TransferKind::Entries));
        let replica = self.replica.number();
        self.state.lag_watch.on_waiting(to, context.now_ns);
        let catch_up = self
            .catch_up_of(to)
            .expect("a piece is read for a catch-up");
        catch_up.is_waiting = true;
        if !context.loads.try_begin_for_follower() {
            context.loads.queue_transfer(id);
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

    /// Returns the identifier under which this leader's transfer of `kind` to the member `to` is queued.
    pub(crate) fn transfer_id(&self, to: ReplicaNumber, kind: TransferKind) -> TransferId {
        TransferId {
            group: self.id(),
            to,
            term: self.replica.term(),
            kind,
        }
    }

    /// Resumes the catch-up or the checkpoint transfer to a follower, after it has waited for the pacer or for a read
    /// slot. The follower's other transfer is left alone: if it waits, its own queue entry or disk read resumes it.
    fn resume_sending<S: Environment>(&mut self, context: &mut ShardContext<S>, id: TransferId) {
        if self.replica.term() != id.term {
            return;
        }
        match id.kind {
            TransferKind::Entries => {
                if let Some(catch_up) = self.catch_up_of(id.to) {
                    catch_up.is_waiting = false;
                    self.continue_catch_up(context, id.to);
                }
            }
            TransferKind::Checkpoint => self.resume_stream(context, id.to),
        }
    }

    /// Called when the node of these followers is reachable again. Resets the measured growth of the log, so that
    /// entries appended during the outage do not let their catch-ups bypass the pacer.
    pub(crate) fn on_followers_reconnected(&mut self, numbers: &[ReplicaNumber], now_ns: u64) {
        let growth = LogGrowth::new(self.replica.last_index(), now_ns);
        let catch_ups = self.state.catch_ups.0.iter_mut();
        for catch_up in catch_ups.filter(|catch_up| numbers.contains(&catch_up.to)) {
            catch_up.growth = growth;
        }
    }

    /// Called when a piece has been read from disk. Drops the piece unless both of these hold:
    ///
    /// * This replica still leads in the same term, so these entries have not been overwritten.
    /// * The piece is still the next one to send. A request during the read may have changed that.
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

fn resume_transfer<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    transfer: TransferId,
) {
    let group = groups.get_mut(&transfer.group);
    if let Some(mut leader) = group.and_then(|group| group.as_leader()) {
        leader.resume_sending(context, transfer);
    }
}

/// Called when a disk read has ended. Resumes transfers that wait for a read slot, as long as slots are free.
pub(crate) fn assign_read_slots<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) {
    while let Some(transfer) = context.loads.next_transfer() {
        resume_transfer(groups, context, transfer);
    }
}

/// Called when the pacer's timer fires. Resumes as many waiting transfers as the allowance permits, and sets the timer
/// again for the others.
pub(crate) fn on_catch_ups_due<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let background = context.log.disk().background();
    loop {
        match context.catch_up_pacer.take_due(&background) {
            Ok(transfer) => resume_transfer(groups, context, transfer),
            Err(Some(delay)) => break context.wake_after(delay, ColdResult::CatchUpsDue),
            Err(None) => return,
        }
    }
    for transfer in context.catch_up_pacer.take_for_review(context.now_ns) {
        resume_transfer(groups, context, transfer);
    }
}
