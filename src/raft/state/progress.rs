//! Tracks how much of the log a member has, and how much the leader may send to it.
//!
//! The leader replicates to each member in one of three modes:
//!
//! * `Probe`, the initial mode: the leader sends one request (a *probe*) at a time, and repeats it after a timeout. It
//!   switches to `Replicate` once a response proves where the logs match. If the member accepts none of a probe's
//!   entries, for example because its disk is full, the leader keeps probing with one entry at a time.
//! * `Replicate`: the leader sends requests without waiting for responses, up to the flow control window. It returns to
//!   `Probe` after, for example, a rejection, a lost request or a reconnection.
//! * `Stream` (waiting for a snapshot): the member needs entries that the leader has compacted away. The leader sends
//!   no entries until a snapshot has been streamed to the member, and then returns to `Probe`.
//!
//! A member with a slow disk may report in a heartbeat response that it has received entries, before they are durable
//! and it can acknowledge them. A leader in `Probe` mode then does not resend those entries. It switches to `Replicate`
//! when one of them is acknowledged.
//!
//! A *round* is a sequence number that the leader puts in its requests and the member echoes, so that the leader knows
//! how recent a response is. A *fenced* member has lost data, for example in a disk rollback. It is sent entries, but
//! counts towards no quorum until the leader readmits it.
//!
//! Invariants:
//! * `match_index < next_index`.
//! * `match_index` rises only to an index that an append response has *proved* to match, which is at most the last
//!   index of the request. The member's own last index proves nothing, because its log may end in entries of another
//!   term. (Copycat, a Raft library for Java, wrongly committed entries on that basis.)
//! * No further request is sent while the unanswered ones fill the window, by their number or by their total size.

use crate::interface::message::Round;
use crate::interface::options::Window;
use crate::state::queue::Queue;
use crate::state::recent_bytes::RecentBytes;
use crate::state::send_limit::SendLimit;
use margay_types::{Index, ReplicaNumber, Ticks};

/// How a leader sends entries to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationMode {
    /// The leader sends one request at a time, to find the point up to which the logs match.
    Probe,
    /// The leader sends several requests without waiting for their responses.
    Replicate,
    /// The leader sends no entries, and waits until a snapshot has been streamed to the member. The member needs
    /// entries that were compacted away.
    Stream,
}

/// The leader's view of one member's replication progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    /// The replica number of the member.
    pub number: ReplicaNumber,
    /// The index up to which the member is known to have the leader's log on disk.
    pub match_index: Index,
    /// The index of the next entry to send.
    pub next_index: Index,
    /// How the leader currently sends entries to the member.
    pub mode: ReplicationMode,
    /// The number of unanswered append requests.
    pub in_flight_messages: usize,
    /// The total size of the entries in the unanswered requests. Requests in `Probe` mode count as 0.
    pub in_flight_bytes: u64,
    /// The time since the member last responded to a new round of heartbeats or appends. It also restarts when an idle
    /// group resumes its heartbeats, except for a passive member that has already been silent for an election timeout.
    pub silent: Ticks,
    /// The member's leader stickiness: for at least this long after hearing from the leader, it refuses to vote for
    /// another candidate. This does not apply to an election that the leader initiates. `None` until the member has
    /// reported the value.
    pub sticky_ticks: Option<Ticks>,
    /// Whether the member has reported that its state machine is applying entries.
    pub applies: bool,
    /// Whether the member is excluded from quorums, for example because it has lost data and has not been readmitted
    /// yet.
    pub is_fenced: bool,
}

/// The last index and the size of an unanswered append request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct InFlightAppend {
    last: Index,
    bytes: u64,
}

/// A [`ReplicationMode`] together with the data that only this mode needs.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ModeState {
    Probe {
        /// Ticks since the unanswered probe was sent, or `None` if a probe may be sent now.
        waited_ticks: Option<u32>,
        /// Whether the last probe carried entries that the member has not reported receiving.
        has_entries: bool,
        /// Whether the member has reported receiving all entries before `next_index`. It may not have written and
        /// acknowledged them yet.
        has_unacknowledged_entries: bool,
    },
    Replicate {
        in_flight: Queue<InFlightAppend>,
        in_flight_bytes: u64,
        /// Ticks for which requests have been in flight without the match index advancing. The value means nothing
        /// while `in_flight` is empty.
        stalled_ticks: u32,
    },
    Stream,
}

const NEW_PROBE: ModeState = ModeState::Probe {
    waited_ticks: None,
    has_entries: false,
    has_unacknowledged_entries: false,
};

/// The leader's view of one member (Ongaro's thesis on Raft, section 3.5).
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    match_index: Index,
    next_index: Index,
    state: ModeState,
    /// The latest round that the member has echoed.
    echoed_round: Round,
    /// Ticks since the member last echoed a new round, or since `on_quiescence_ended` was called.
    silent_ticks: u32,
    pub(crate) sticky_ticks: Option<Ticks>,
    pub(crate) applies: bool,
    /// Whether the member is fenced, so that it counts towards no quorum.
    is_fenced: bool,
    /// Whether the member is passive: a non-voter that the group never waits for.
    pub(crate) is_passive: bool,
    /// Whether the member has yet to respond on a new connection. Until it responds, its probes carry no entries,
    /// because its response may show that this leader's own disk was rolled back.
    pub(crate) awaits_first_response: bool,
    /// The index that a fenced member's log must reach before the member is readmitted. It is chosen once, and does not
    /// rise as the leader's log grows.
    readmission_index: Option<Index>,
    send_limit: SendLimit,
    acknowledged: RecentBytes,
}

/// The fields that append responses and heartbeat responses have in common. `MemberProgress` explains `sticky_ticks`
/// and `applies`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseHeader {
    pub(crate) round: Round,
    pub(crate) sticky_ticks: Ticks,
    pub(crate) applies: bool,
}

impl Progress {
    /// Creates the progress of a member about which nothing is known yet. The first request starts after `last_index`,
    /// the leader's last entry.
    pub(crate) fn new(last_index: Index) -> Self {
        Self {
            match_index: Index::ZERO,
            next_index: last_index.next(),
            state: NEW_PROBE,
            echoed_round: Round(0),
            silent_ticks: 0,
            sticky_ticks: None,
            applies: false,
            is_fenced: false,
            is_passive: false,
            awaits_first_response: false,
            readmission_index: None,
            send_limit: SendLimit::UNLIMITED,
            acknowledged: RecentBytes::default(),
        }
    }

    /// Returns the index up to which the member is known to have *this* leader's log on disk.
    pub(crate) fn match_index(&self) -> Index {
        self.match_index
    }

    /// Returns the match index for the purpose of committing entries, which is zero for a fenced member.
    pub(crate) fn counted_index(&self) -> Index {
        match self.is_fenced {
            true => Index::ZERO,
            false => self.match_index,
        }
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.is_fenced
    }

    pub(crate) fn set_fenced(&mut self, is_fenced: bool) {
        self.is_fenced = is_fenced;
        self.readmission_index = None;
    }

    pub(crate) fn readmission_index(&self) -> Option<Index> {
        self.readmission_index
    }

    /// Sets the index that a fenced member's log must reach before the member is readmitted. `index` must cover every
    /// committed entry that the member may have acknowledged and then lost.
    pub(crate) fn set_readmission_index(&mut self, index: Index) {
        assert!(self.is_fenced, "a member that counts needs no readmission");
        self.readmission_index = Some(index);
    }

    /// Returns the index of the first entry of the next request.
    pub(crate) fn next_index(&self) -> Index {
        self.next_index
    }

    /// Returns the latest round that the member has echoed.
    pub(crate) fn echoed_round(&self) -> Round {
        self.echoed_round
    }

    /// Returns the latest echoed round for the purpose of confirming reads and leases, which is zero for a fenced
    /// member.
    pub(crate) fn counted_round(&self) -> Round {
        match self.is_fenced {
            true => Round(0),
            false => self.echoed_round,
        }
    }

    /// Returns for how many more ticks the member counts towards the leader's quorum if it stays silent.
    pub(crate) fn ticks_until_timeout(&self, timeout_ticks: u32) -> u32 {
        match self.is_fenced {
            true => 0,
            false => timeout_ticks.saturating_sub(self.silent_ticks),
        }
    }

    /// Returns the ticks since the member last echoed a new round, or since `on_quiescence_ended` was called.
    pub(crate) fn silent_ticks(&self) -> u32 {
        self.silent_ticks
    }

    /// Resets the member's silence timer when an idle group resumes its heartbeats. Not called for a passive member
    /// that has already been silent for an election timeout.
    pub(crate) fn on_quiescence_ended(&mut self) {
        self.silent_ticks = 0;
    }

    pub(crate) fn mode(&self) -> ReplicationMode {
        match &self.state {
            ModeState::Probe { .. } => ReplicationMode::Probe,
            ModeState::Replicate { .. } => ReplicationMode::Replicate,
            ModeState::Stream => ReplicationMode::Stream,
        }
    }

    /// Returns whether another request may be sent to the member now.
    pub(crate) fn can_send(&self, window: Window) -> bool {
        match &self.state {
            ModeState::Probe { waited_ticks, .. } => waited_ticks.is_none(),
            ModeState::Replicate {
                in_flight,
                in_flight_bytes,
                ..
            } => {
                let earned = self.acknowledged.in_one_period().min(window.fast_bytes_max);
                let bytes_max = window
                    .bytes_max
                    .max(earned)
                    .min(self.send_limit.bytes_max());
                in_flight.len() < window.messages_max && *in_flight_bytes < bytes_max
            }
            ModeState::Stream => false,
        }
    }

    /// Returns this member's own size limit for a request (see `SendLimit`). A single entry may exceed it.
    pub(crate) fn request_bytes_max(&self) -> u64 {
        self.send_limit.bytes_max()
    }

    /// Returns whether no request to the member is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        match &self.state {
            ModeState::Probe { waited_ticks, .. } => waited_ticks.is_none(),
            ModeState::Replicate { in_flight, .. } => in_flight.is_empty(),
            ModeState::Stream => true,
        }
    }

    /// Records that a request was sent. Its entries end at index `last`, and their total size is `bytes`.
    pub(crate) fn on_sent(&mut self, last: Index, bytes: u64) {
        match &mut self.state {
            ModeState::Probe {
                waited_ticks,
                has_entries,
                has_unacknowledged_entries: _,
            } => {
                assert_eq!(
                    *waited_ticks, None,
                    "a probe left while another one is under way"
                );
                *waited_ticks = Some(0);
                *has_entries = last >= self.next_index;
            }
            ModeState::Replicate {
                in_flight,
                in_flight_bytes,
                stalled_ticks,
            } => {
                assert!(
                    last >= self.next_index,
                    "sent {last}, but {} is next",
                    self.next_index
                );
                if in_flight.is_empty() {
                    *stalled_ticks = 0;
                }
                in_flight.push_back(InFlightAppend { last, bytes });
                *in_flight_bytes += bytes;
                self.next_index = last.next();
            }
            ModeState::Stream => unreachable!("a request left for a member that needs a refill"),
        }
    }

    /// Records a response of the current term. The member counts as heard from only if it echoes a newer round than
    /// before, because a duplicate or delayed response does not show that it is still alive.
    pub(crate) fn on_response(&mut self, header: ResponseHeader) {
        self.awaits_first_response = false;
        if header.round > self.echoed_round {
            self.echoed_round = header.round;
            self.silent_ticks = 0;
            self.sticky_ticks = Some(header.sticky_ticks);
            self.applies = header.applies;
        }
    }

    /// Records that the member has the leader's log on disk up to `proven`. Responses may be duplicated or delayed, so
    /// the indexes never decrease here.
    pub(crate) fn on_accepted(&mut self, proven: Index) {
        let has_advanced = proven > self.match_index;
        self.match_index = self.match_index.max(proven);
        let matches_up_to_next = proven.next() >= self.next_index;
        let took_entries = proven >= self.next_index;
        self.next_index = self.next_index.max(proven.next());
        if took_entries {
            self.send_limit.grow();
        }
        match &mut self.state {
            // The member has acknowledged entries of an earlier request. Its disk was merely slow.
            ModeState::Probe {
                has_unacknowledged_entries: true,
                ..
            } if has_advanced => self.become_replicate(),
            // The probe carried entries, but the member accepted none. Sending more would be wasted.
            ModeState::Probe { has_entries, .. } if *has_entries && !took_entries => {
                self.send_limit = SendLimit::ONE_ENTRY;
            }
            ModeState::Probe { .. } if matches_up_to_next => self.become_replicate(),
            ModeState::Stream if matches_up_to_next => self.become_probe(self.next_index),
            ModeState::Replicate {
                in_flight,
                in_flight_bytes,
                stalled_ticks,
            } => {
                // A request may be delivered in several pieces, each with its own response. So any advance counts as
                // progress, even if it completes no request.
                if has_advanced {
                    *stalled_ticks = 0;
                    self.send_limit.grow();
                }
                while let Some(oldest) = in_flight.pop_front_if(|it| it.last <= proven) {
                    *in_flight_bytes -= oldest.bytes;
                    self.acknowledged.add(oldest.bytes);
                }
                let (in_flight, bytes) = (in_flight.len(), *in_flight_bytes);
                assert!(
                    in_flight > 0 || bytes == 0,
                    "{bytes} bytes are under way in no request"
                );
            }
            ModeState::Probe { .. } | ModeState::Stream => {}
        }
        self.check();
    }

    /// Records that the member rejected the request whose `prevLogIndex` is `previous`. The logs match at most up to
    /// `possible_match`. A stale rejection is ignored.
    pub(crate) fn on_refused(&mut self, previous: Index, possible_match: Index) {
        let next = possible_match.max(self.match_index).next();
        match &mut self.state {
            ModeState::Probe { .. } if previous != self.next_index.previous() => {}
            // Repeating the same probe immediately would loop. It is repeated after its timeout instead.
            ModeState::Probe { .. } if next == self.next_index => {}
            ModeState::Probe { .. } => self.become_probe(next),
            ModeState::Replicate { .. } if previous <= self.match_index => {}
            ModeState::Replicate { .. } => self.become_probe(next),
            ModeState::Stream => {}
        }
        self.check();
    }

    /// Handles a heartbeat response, which reports that the member's log matches the leader's up to `agreed`. These
    /// entries need not be durable yet.
    ///
    /// If the requests in flight have made no progress for `timeout_ticks`, the leader assumes that messages were lost.
    /// It then probes again, starting after `agreed`.
    pub(crate) fn on_heartbeat_response(&mut self, agreed: Index, timeout_ticks: u32) {
        match &mut self.state {
            ModeState::Replicate {
                in_flight,
                stalled_ticks,
                ..
            } => {
                if in_flight.is_empty() && agreed < self.match_index {
                    // The member lost contact with the leader for a while, and no longer knows how far the logs match.
                    // It cannot commit further entries until a probe has proven the match again.
                    self.become_probe(self.match_index.next());
                } else if !in_flight.is_empty() && *stalled_ticks >= timeout_ticks {
                    let agreed = agreed.min(self.next_index.previous()).max(self.match_index);
                    self.become_probe(agreed.next());
                    self.note_received();
                }
            }
            ModeState::Stream if agreed.next() >= self.next_index => {
                self.become_probe(agreed.next())
            }
            // The member has the probe's entries and is still writing them, so they need not be sent again.
            ModeState::Probe { has_entries, .. } if agreed >= self.next_index => {
                *has_entries = false;
                self.next_index = agreed.next();
                self.note_received();
            }
            ModeState::Probe { .. } | ModeState::Stream => {}
        }
        self.check();
    }

    /// Records that the member has reported having all entries before `next_index`.
    fn note_received(&mut self) {
        if let ModeState::Probe {
            has_unacknowledged_entries,
            ..
        } = &mut self.state
        {
            *has_unacknowledged_entries = true;
        }
    }

    /// Discards the match index after the member has restarted or reconnected. The member must acknowledge its entries
    /// again.
    pub(crate) fn on_member_restart(&mut self) {
        // Choose where to probe before the match index is cleared. In `Replicate` mode, probe after the old match
        // index. In the other modes, keep `next_index`: the match index may be zero, and a probe from there could force
        // a snapshot.
        let next = match &self.state {
            ModeState::Replicate { .. } => self.match_index.next(),
            ModeState::Probe { .. } | ModeState::Stream => self.next_index,
        };
        self.check();
        self.match_index = Index::ZERO;
        self.become_probe(next);
    }

    /// Advances the member's timers by `passed` ticks. A probe that has been unanswered for `repeat_ticks` may be sent
    /// again. `repeat_ticks` is also the period over which acknowledged bytes are counted.
    pub(crate) fn count_ticks(&mut self, passed: u32, repeat_ticks: u32) {
        self.acknowledged.count_ticks(passed, repeat_ticks);
        self.silent_ticks = self.silent_ticks.saturating_add(passed);
        match &mut self.state {
            ModeState::Probe { waited_ticks, .. } => {
                *waited_ticks = waited_ticks
                    .map(|ticks| ticks.saturating_add(passed))
                    .filter(|ticks| *ticks < repeat_ticks);
            }
            ModeState::Replicate { stalled_ticks, .. } => {
                *stalled_ticks = stalled_ticks.saturating_add(passed);
            }
            ModeState::Stream => {}
        }
    }

    /// Switches to `Probe` mode, with a first probe that starts at index `next`.
    pub(crate) fn become_probe(&mut self, next: Index) {
        self.next_index = next;
        self.state = NEW_PROBE;
        self.check();
    }

    /// Switches to `Stream` mode, because the leader's log no longer has the entries that the member needs. Entries can
    /// be sent again once the member has everything before `log_start`, the first entry of the leader's log.
    pub(crate) fn become_stream(&mut self, log_start: Index) {
        let next = self.next_index;
        assert!(
            next < log_start,
            "{next} is next, and entries are held from {log_start} on"
        );
        self.next_index = self.next_index.max(log_start);
        self.state = ModeState::Stream;
        self.check();
    }

    /// Switches to `Replicate` mode. Entries that the member has received but not yet acknowledged count as one request
    /// in flight, so that the leader probes again if the acknowledgement never arrives.
    fn become_replicate(&mut self) {
        let (matched, last) = (self.match_index, self.next_index.previous());
        let has_unacknowledged_entries = matches!(
            self.state,
            ModeState::Probe {
                has_unacknowledged_entries: true,
                ..
            }
        );
        assert!(
            matched == last || (has_unacknowledged_entries && matched < last),
            "sends ahead behind {last}, and only {matched} is proven"
        );
        let mut in_flight = Queue::new();
        if matched < last {
            in_flight.push_back(InFlightAppend { last, bytes: 0 });
        }
        self.state = ModeState::Replicate {
            in_flight,
            in_flight_bytes: 0,
            stalled_ticks: 0,
        };
    }

    pub(crate) fn status(&self, number: ReplicaNumber) -> MemberProgress {
        let (in_flight_messages, in_flight_bytes) = match &self.state {
            ModeState::Probe { waited_ticks, .. } => (usize::from(waited_ticks.is_some()), 0),
            ModeState::Replicate {
                in_flight,
                in_flight_bytes: bytes,
                ..
            } => (in_flight.len(), *bytes),
            ModeState::Stream => (0, 0),
        };
        MemberProgress {
            number,
            match_index: self.match_index,
            next_index: self.next_index,
            mode: self.mode(),
            in_flight_messages,
            in_flight_bytes,
            silent: Ticks::new(self.silent_ticks),
            sticky_ticks: self.sticky_ticks,
            applies: self.applies,
            is_fenced: self.is_fenced,
        }
    }

    pub(crate) fn check(&self) {
        assert!(
            self.match_index < self.next_index,
            "match {} is not below next {}",
            self.match_index,
            self.next_index
        );
    }
}

#[cfg(test)]
#[path = "progress_tests.rs"]
mod tests;
