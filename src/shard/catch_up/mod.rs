//! Sends entries to a follower that is far behind. They are read and sent in order, in small pieces.
//!
//! ```text
//!                       ┌── in memory ──> sent ───────────────┐
//!   request ──> Feed ───┤                                     ├──> the next piece, until all is sent
//!      ^                └── on disk ────> read, then sent ────┘    or enough is under way
//!      └────── acknowledged pieces make the core request later entries
//! ```
//!
//! If a large request were read and sent at once, it would block disks and nodes for other commands for milliseconds.
//! So a feed has only one read under way, and continues by itself. Requests that the core makes in the meantime join
//! it.

mod follower;
mod pacer;
mod rate;

use crate::limits::{FEED_ENTRIES_LEFT, FEED_ENTRIES_MIN, FEED_PIECE_BYTES};
use crate::shard::context::Means;
use crate::shard::group::Hosted;
use crate::shard::group::leader::Leader;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::{ColdDone, LoadFor};
use crate::shard::shard::Shard;
use crate::storage::{Disk, Lent, Loaded, Room};
use follower::Feed;
use margay_raft::{AppendEntries, Position};
use margay_types::{Index, ReplicaNumber};
use pacer::{Growth, Turn};

pub(crate) use pacer::{FeedId, FeedPace};

/// The followers of one leader that are far behind.
#[derive(Debug, Default)]
pub(crate) struct Feeds(Vec<Feed>);

impl Feeds {
    /// Ends the feed. The follower needs none while the entries that it lacks are in memory.
    pub(crate) fn end(&mut self, to: ReplicaNumber) {
        self.0.retain(|feed| feed.to != to);
    }
}

impl Hosted {
    /// Should a feed send this request? Yes if only the feed can send it in order, or if the follower lacks many
    /// committed entries.
    pub(crate) fn is_fed(&self, to: ReplicaNumber, append: &AppendEntries) -> bool {
        let (begin, committed) = (append.previous.index, self.replica.commit_index());
        let lacking = committed.number().saturating_sub(begin.number());
        let mut feeds = self
            .leader_state()
            .into_iter()
            .flat_map(|state| &state.feeds.0);
        match feeds.find(|feed| feed.to == to) {
            Some(feed) => lacking > FEED_ENTRIES_LEFT || feed.concerns(append),
            None => lacking > FEED_ENTRIES_MIN,
        }
    }

    /// Leaves a request of the core to the feed of a follower. It is dropped if this replica no longer leads.
    pub(crate) fn feed<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        to: ReplicaNumber,
        append: AppendEntries,
    ) {
        if let Some(mut leader) = self.as_leader() {
            leader.add_request(means, to, append);
        }
    }

    /// The log holds entries that a follower needs, but cannot read them. Only another leader can send them, so this
    /// one hands over leadership if possible.
    pub(crate) fn on_piece_unreadable<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        to: ReplicaNumber,
        append: &AppendEntries,
    ) {
        if self.replica.term() != append.term {
            return;
        }
        if let Some(leader) = self.as_leader() {
            leader.state.feeds.end(to);
        }
        if append.previous.index >= self.replica.log_floor().index {
            self.hand_over(means, |member| member.applies);
        }
    }
}

impl Leader<'_> {
    /// Adds a request to the feed of a follower, which sends the entries when its turn comes.
    fn add_request<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        to: ReplicaNumber,
        append: AppendEntries,
    ) {
        let growth = Growth::new(self.replica.last_index(), means.now_ns);
        if let Some(feed) = self.feed_to(to) {
            feed.ask(append);
            // While the feed waits in a long queue, nothing else would notice that commits wait for this follower.
            let _ = self.look_at_growth(means.now_ns, to);
        } else {
            self.state.feeds.0.push(Feed::new(to, append, growth));
        }
        self.go_on_feeding(means, to);
    }

    fn feed_to(&mut self, to: ReplicaNumber) -> Option<&mut Feed> {
        self.state.feeds.0.iter_mut().find(|feed| feed.to == to)
    }

    /// Sends the entries that are in memory, and reads the first piece that is not. If nothing can be sent to the
    /// follower now, the feed pauses until the core makes another request.
    fn go_on_feeding<S: Seams>(&mut self, means: &mut Means<S>, to: ReplicaNumber) {
        while let Some(append) = self.feed_to(to).and_then(|feed| feed.next()) {
            let first = append.previous.index.next();
            if first <= self.replica.log_floor().index {
                self.state.feeds.end(to);
                return;
            }
            let Some(route) = self.routing().route_for_append(means, to) else {
                return;
            };
            if !self.take_feed_turn(means, to) {
                return;
            }
            let lent = means
                .log
                .entries(self.group(), first, append.last, FEED_PIECE_BYTES);
            match lent {
                Lent::Memory(lent) => {
                    means.peers.append(route, append, &lent, &mut means.outbox);
                    self.on_fed(means, to, lent.last, lent.bytes);
                }
                Lent::OnDisk => {
                    self.load_piece(means, to, append);
                    return;
                }
                Lent::Absent => unreachable!("entry {first} is fed, although it was released"),
            }
        }
    }

    /// Takes a turn for the next piece, or queues the feed for one. Returns whether the piece may be sent now.
    fn take_feed_turn<S: Seams>(&mut self, means: &mut Means<S>, to: ReplicaNumber) -> bool {
        let (id, now_ns) = (self.feed_id(to), means.now_ns);
        let reason = self.look_at_growth(now_ns, to);
        let feed = self.feed_to(to).expect("it has more to send");
        if feed.turn.is_none() {
            // If the log is short of room, the feed is not delayed: entries can be freed once the follower has them.
            means.feed_pace.on_durable(means.log.durable(), now_ns);
            let is_free = reason == Some(Turn::Free)
                || means.log.room() > Room::Free
                || means.feed_pace.is_idle(now_ns);
            feed.turn = if is_free {
                Some(Turn::Free)
            } else if means.feed_pace.try_take(now_ns) {
                Some(Turn::Paced)
            } else {
                reason
            };
        }
        feed.is_waiting = feed.turn.is_none();
        if feed.is_waiting {
            means.wait_to_feed(id);
        }
        !feed.is_waiting
    }

    /// The reason why a piece may be sent to a follower regardless of the pace, if there is one.
    fn look_at_growth(&mut self, now_ns: u64, to: ReplicaNumber) -> Option<Turn> {
        let (last, commit_index) = (self.replica.last_index(), self.replica.commit_index());
        let feed = self.feed_to(to)?;
        let reason = feed.growth.look(last, commit_index, now_ns);
        // The group may need this follower to commit these entries.
        let is_newer = feed.rest.previous.index >= commit_index;
        if is_newer { Some(Turn::Free) } else { reason }
    }

    fn on_fed<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        to: ReplicaNumber,
        last: Index,
        bytes: usize,
    ) {
        means.feed_pace.on_fed();
        match (self.replica.term_at(last), self.feed_to(to)) {
            (Some(term), Some(feed)) => {
                let entries = last.number() - feed.rest.previous.index.number();
                match feed.turn.take() {
                    Some(Turn::Paced) => means.feed_pace.on_sent(bytes),
                    Some(Turn::Headway) => feed.growth.on_sent(entries),
                    Some(Turn::Free) | None => {}
                }
                feed.on_sent(Position { term, index: last });
            }
            // The entry was released while it was read. The follower is refilled, or requests entries that the log
            // still holds.
            (None, _) | (_, None) => self.state.feeds.end(to),
        }
    }

    fn load_piece<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        to: ReplicaNumber,
        append: AppendEntries,
    ) {
        let (group, id) = (self.group(), self.feed_id(to));
        let replica = self.replica.number();
        let feed = self.feed_to(to).expect("a piece is read for a feed");
        feed.is_waiting = true;
        if !means.loads.try_begin_for_follower() {
            means.loads.wait_to_feed(id);
            return;
        }
        let first = append.previous.index.next();
        let load = means.log.load(group, first, append.last, FEED_PIECE_BYTES);
        let inbox = means.cold.clone();
        means.log.disk().spawn(Box::pin(async move {
            let result = load.await;
            inbox.push(ColdDone::Loaded {
                group,
                replica,
                purpose: LoadFor::Append { to, append },
                result,
            });
        }));
    }

    pub(crate) fn feed_id(&self, to: ReplicaNumber) -> FeedId {
        FeedId {
            group: self.group(),
            to,
            term: self.replica.term(),
        }
    }

    /// A feed has got what it waited for: a turn, or a place to read.
    fn on_feed_place<S: Seams>(&mut self, means: &mut Means<S>, id: FeedId) {
        if self.replica.term() != id.term {
            return;
        }
        if let Some(feed) = self.feed_to(id.to) {
            feed.is_waiting = false;
            self.go_on_feeding(means, id.to);
        }
        self.on_stream_place(means, id.to);
    }

    /// The node of these members can be reached again. Entries that were appended in the meantime are no reason to
    /// hurry.
    pub(crate) fn on_followers_back(&mut self, numbers: &[ReplicaNumber], now_ns: u64) {
        let growth = Growth::new(self.replica.last_index(), now_ns);
        let feeds = self.state.feeds.0.iter_mut();
        for feed in feeds.filter(|feed| numbers.contains(&feed.to)) {
            feed.growth = growth;
        }
    }

    /// A piece was read from disk. It is sent if this replica still leads in the same term, because then its log still
    /// holds the piece, and if the feed has not started over in the meantime.
    pub(crate) fn on_piece_loaded<S: Seams>(
        &mut self,
        means: &mut Means<S>,
        to: ReplicaNumber,
        append: AppendEntries,
        loaded: &Loaded,
    ) {
        if self.replica.term() != append.term {
            return;
        }
        let Some(feed) = self.feed_to(to) else { return };
        feed.is_waiting = false;
        if feed.rest.previous == append.previous {
            let Some(route) = self.routing().route_for_append(means, to) else {
                return;
            };
            means
                .peers
                .append_loaded(route, append, loaded, &mut means.outbox);
            self.on_fed(means, to, loaded.last, loaded.bytes.len());
        }
        self.go_on_feeding(means, to);
    }
}

impl<S: Seams> Shard<S> {
    fn resume_feed(&mut self, feed: FeedId) {
        let hosted = self.groups.get_mut(&feed.group);
        if let Some(mut leader) = hosted.and_then(|hosted| hosted.as_leader()) {
            leader.on_feed_place(&mut self.means, feed);
        }
    }

    /// A read of entries ended: the followers that wait for a place get their turn.
    pub(crate) fn give_places_to_followers(&mut self) {
        while let Some(feed) = self.means.loads.next_to_feed() {
            self.resume_feed(feed);
        }
    }

    /// The pause is over: feeds continue, as many as the pace allows.
    pub(crate) fn on_feeds_due(&mut self) {
        let now_ns = self.means.now_ns;
        self.means.feed_pace.is_timed = false;
        while self.means.feed_pace.is_due(now_ns)
            && let Some(feed) = self.means.feed_pace.waiting.pop_front()
        {
            self.resume_feed(feed);
        }
        let pause = self.means.feed_pace.pause(now_ns);
        self.means.begin_feed_pause(pause);
    }
}
