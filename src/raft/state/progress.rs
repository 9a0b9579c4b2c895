//! What a leader knows about the log of a member, and how much it may send to it.
//!
//! ```text
//!              proof of where logs agree             needs what is below the floor
//!      Probe ─────────────────────────────> Replicate        (from either)
//!        ^                                   │    │                │
//!        ├── refusal, loss, new life ────────┘    └─ proof:        v
//!        │                                           window     Stream
//!        └───────────── holds enough again ──────────slides────────┘
//! ```
//!
//! * `Probe`: the leader sends one request at a time and repeats it with the heartbeats, until an answer proves where
//!   the logs agree and that the member accepts entries. A member without room reports what it has, and gets one entry
//!   at a time. A member that has the entries but waits for its disk is asked for the entries after them; proof of any
//!   of them is enough.
//! * `Replicate`: the leader sends further requests without waiting for answers, up to the window.
//! * `Stream`: the leader's log no longer has the entries that the member needs. It sends entries again when the member
//!   has received a checkpoint.
//!
//! Invariants:
//! * `match_index < next_index`.
//! * `match_index` is only what an answer *proved*: the last index of the request that it answers. A member's
//!   own last index proves nothing: its tail may belong to another term (Copycat committed entries that way).
//! * The window limits unanswered requests, in messages and in bytes.

use crate::interface::message::Round;
use crate::interface::options::Window;
use crate::state::queue::Queue;
use crate::state::send_limit::SendLimit;
use margay_types::{Index, ReplicaNumber, Ticks};

/// How a leader sends entries to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationMode {
    /// Looks for where the logs agree.
    Probe,
    /// Several requests at a time.
    Replicate,
    /// Waits for the member to be refilled; the log does not reach back far enough.
    Stream,
}

/// A leader's view of one member, for status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    /// The replica number of the member.
    pub number: ReplicaNumber,
    /// Everything up to here is durable there.
    pub match_index: Index,
    /// The next entry to send.
    pub next_index: Index,
    /// How the leader sends to it.
    pub mode: ReplicationMode,
    /// Requests sent and not answered.
    pub in_flight_messages: usize,
    /// Bytes of records in them.
    pub in_flight_bytes: u64,
    /// For how long nothing new was heard from it.
    pub silent: Ticks,
    /// The election timeout that it honours, as far as it told.
    pub sticky_ticks: Option<Ticks>,
    /// Does its machine apply, as far as it told?
    pub applies: bool,
    /// Did it forget earlier promises? Then it counts for nothing until it is whole again.
    pub is_fenced: bool,
}

/// One request under way: its last index and its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct InFlightAppend {
    last: Index,
    bytes: u64,
}

/// [`ReplicationMode`] with the data that only one way needs.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ModeState {
    Probe {
        waited_ticks: Option<u32>,
        /// Did entries come with the last request?
        has_entries: bool,
        /// Did the member say that all before the next request is there? Proof of it may wait for its disk.
        is_held: bool,
    },
    Replicate {
        in_flight: Queue<InFlightAppend>,
        in_flight_bytes: u64,
        quiet_ticks: u32,
    },
    Stream,
}

const NEW_PROBE: ModeState = ModeState::Probe {
    waited_ticks: None,
    has_entries: false,
    is_held: false,
};

/// The leader's view of one member (thesis 3.5).
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    match_index: Index,
    next_index: Index,
    state: ModeState,
    confirmed: Round,
    silent_ticks: u32,
    pub(crate) sticky_ticks: Option<Ticks>,
    pub(crate) applies: bool,
    /// Did it forget earlier promises? Then it is sent entries, and counts for nothing.
    is_fenced: bool,
    /// Does nobody wait for it?
    pub(crate) is_passive: bool,
    /// Has it yet to answer on a new connection? It may know that this leader has forgotten entries.
    pub(crate) awaits_first_response: bool,
    /// Up to where a fenced member must hold the log to count again. It stays, however fast the log grows.
    readmission: Option<Index>,
    send_limit: SendLimit,
}

/// The fields that every answer has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseHeader {
    pub(crate) round: Round,
    pub(crate) sticky_ticks: Ticks,
    pub(crate) applies: bool,
}

impl Progress {
    /// A member about which nothing is proven yet. The first request starts after `last_index`, the last entry of the
    /// leader.
    pub(crate) fn new(last_index: Index) -> Self {
        Self {
            match_index: Index::ZERO,
            next_index: last_index.next(),
            state: NEW_PROBE,
            confirmed: Round(0),
            silent_ticks: 0,
            sticky_ticks: None,
            applies: false,
            is_fenced: false,
            is_passive: false,
            awaits_first_response: false,
            readmission: None,
            send_limit: SendLimit::UNLIMITED,
        }
    }

    /// Highest index known to be durable there, as part of *this* leader's log.
    pub(crate) fn match_index(&self) -> Index {
        self.match_index
    }

    /// The same, as far as it counts for a commit.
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
        self.readmission = None;
    }

    pub(crate) fn readmission(&self) -> Option<Index> {
        self.readmission
    }

    /// Everything that was committed with the help of what it forgot ends at `index`.
    pub(crate) fn set_readmission(&mut self, index: Index) {
        assert!(self.is_fenced, "a member that counts needs no readmission");
        self.readmission = Some(index);
    }

    /// First index of the next request.
    pub(crate) fn next_index(&self) -> Index {
        self.next_index
    }

    /// The newest round that it confirmed.
    pub(crate) fn confirmed(&self) -> Round {
        self.confirmed
    }

    /// The same, as far as it counts for a read.
    pub(crate) fn counted_round(&self) -> Round {
        match self.is_fenced {
            true => Round(0),
            false => self.confirmed,
        }
    }

    /// In how many ticks a leader that hears no more from it can no longer count on it.
    pub(crate) fn ticks_until_timeout(&self, timeout_ticks: u32) -> u32 {
        match self.is_fenced {
            true => 0,
            false => timeout_ticks.saturating_sub(self.silent_ticks),
        }
    }

    /// Ticks since it last confirmed a newer round.
    pub(crate) fn silent_ticks(&self) -> u32 {
        self.silent_ticks
    }

    /// There is word of it now.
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

    /// May another request leave now?
    pub(crate) fn can_send(&self, window: Window) -> bool {
        match &self.state {
            ModeState::Probe { waited_ticks, .. } => waited_ticks.is_none(),
            ModeState::Replicate {
                in_flight,
                in_flight_bytes,
                ..
            } => {
                let bytes_max = window.bytes_max.min(self.send_limit.bytes_max());
                in_flight.len() < window.messages_max && *in_flight_bytes < bytes_max
            }
            ModeState::Stream => false,
        }
    }

    /// The size limit of the next request. A single entry may exceed it.
    pub(crate) fn request_bytes_max(&self) -> u64 {
        self.send_limit.bytes_max()
    }

    /// Is nothing under way?
    pub(crate) fn is_idle(&self) -> bool {
        match &self.state {
            ModeState::Probe { waited_ticks, .. } => waited_ticks.is_none(),
            ModeState::Replicate { in_flight, .. } => in_flight.is_empty(),
            ModeState::Stream => true,
        }
    }

    /// A request that ends at `last` and carries `bytes` of records has left.
    pub(crate) fn on_sent(&mut self, last: Index, bytes: u64) {
        match &mut self.state {
            ModeState::Probe {
                waited_ticks,
                has_entries,
                is_held: _,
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
                quiet_ticks,
            } => {
                assert!(
                    last >= self.next_index,
                    "sent {last}, but {} is next",
                    self.next_index
                );
                if in_flight.is_empty() {
                    *quiet_ticks = 0;
                }
                in_flight.push_back(InFlightAppend { last, bytes });
                *in_flight_bytes += bytes;
                self.next_index = last.next();
            }
            ModeState::Stream => unreachable!("a request left for a member that needs a refill"),
        }
    }

    /// An answer of this term arrived. Only a newer round than before is news of the member: a duplicate or a late
    /// answer confirms nothing.
    pub(crate) fn on_response(&mut self, header: ResponseHeader) {
        self.awaits_first_response = false;
        if header.round > self.confirmed {
            self.confirmed = header.round;
            self.silent_ticks = 0;
            self.sticky_ticks = Some(header.sticky_ticks);
            self.applies = header.applies;
        }
    }

    /// It holds our log up to `proven`, durably. Answers may come twice or late; nothing moves back.
    pub(crate) fn on_accepted(&mut self, proven: Index) {
        let has_advanced = proven > self.match_index;
        self.match_index = self.match_index.max(proven);
        let agrees_before_next = proven.next() >= self.next_index;
        let took_entries = proven >= self.next_index;
        self.next_index = self.next_index.max(proven.next());
        if took_entries {
            self.send_limit.grow();
        }
        match &mut self.state {
            // It took what an earlier request brought, and its disk was slower than heartbeats are.
            ModeState::Probe { is_held: true, .. } if has_advanced => self.become_replicate(),
            // Entries came with the request, and none is there: sending ahead would send in vain.
            ModeState::Probe { has_entries, .. } if *has_entries && !took_entries => {
                self.send_limit = SendLimit::ONE_ENTRY;
            }
            ModeState::Probe { .. } if agrees_before_next => self.become_replicate(),
            ModeState::Stream if agrees_before_next => self.become_probe(self.next_index),
            ModeState::Replicate {
                in_flight,
                in_flight_bytes,
                quiet_ticks,
            } => {
                // What was sent in pieces is answered in pieces.
                if has_advanced {
                    *quiet_ticks = 0;
                    self.send_limit.grow();
                }
                while let Some(oldest) = in_flight.pop_front_if(|it| it.last <= proven) {
                    *in_flight_bytes -= oldest.bytes;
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

    /// The member refused the request that starts after `previous`. The logs agree up to `possible_match` at most. A
    /// refusal of a request that is no longer under way is late and changes nothing.
    pub(crate) fn on_refused(&mut self, previous: Index, possible_match: Index) {
        let next = possible_match.max(self.match_index).next();
        match &mut self.state {
            ModeState::Probe { .. } if previous != self.next_index.previous() => {}
            // Asking the same again at once would only go in circles; it is repeated at heartbeat pace.
            ModeState::Probe { .. } if next == self.next_index => {}
            ModeState::Probe { .. } => self.become_probe(next),
            ModeState::Replicate { .. } if previous <= self.match_index => {}
            ModeState::Replicate { .. } => self.become_probe(next),
            ModeState::Stream => {}
        }
        self.check();
    }

    /// A heartbeat's answer says up to where the member's log agrees with ours, durable or not. When requests had no
    /// answer for a while, they or their answers were lost: ask again from there.
    pub(crate) fn on_heartbeat_response(&mut self, agreed: Index, timeout_ticks: u32) {
        match &mut self.state {
            ModeState::Replicate {
                in_flight,
                quiet_ticks,
                ..
            } => {
                if in_flight.is_empty() && agreed < self.match_index {
                    // It forgot what it proved, with the leader that it lost sight of, and commits nothing more.
                    self.become_probe(self.match_index.next());
                } else if !in_flight.is_empty() && *quiet_ticks >= timeout_ticks {
                    let agreed = agreed.min(self.next_index.previous()).max(self.match_index);
                    self.become_probe(agreed.next());
                    self.note_held();
                }
            }
            ModeState::Stream if agreed.next() >= self.next_index => {
                self.become_probe(agreed.next())
            }
            // What the probe brought is there, and waits for the disk: the same need not come again.
            ModeState::Probe { has_entries, .. } if agreed >= self.next_index => {
                *has_entries = false;
                self.next_index = agreed.next();
                self.note_held();
            }
            ModeState::Probe { .. } | ModeState::Stream => {}
        }
        self.check();
    }

    /// All before the next request is there, as the member said.
    fn note_held(&mut self) {
        if let ModeState::Probe { is_held, .. } = &mut self.state {
            *is_held = true;
        }
    }

    /// It was restarted, or has connected again: nothing is known to be durable there but by new proof.
    pub(crate) fn on_member_restart(&mut self) {
        // Where to ask next stays the best guess, however often the process restarts: a guess that starts from nothing
        // would ask for entries below the floor.
        let next = match &self.state {
            ModeState::Replicate { .. } => self.match_index.next(),
            ModeState::Probe { .. } | ModeState::Stream => self.next_index,
        };
        self.check();
        self.match_index = Index::ZERO;
        self.become_probe(next);
    }

    /// Counts ticks that passed. A probe that has waited for `repeat_ticks` may be repeated.
    pub(crate) fn count_ticks(&mut self, passed: u32, repeat_ticks: u32) {
        self.silent_ticks = self.silent_ticks.saturating_add(passed);
        match &mut self.state {
            ModeState::Probe { waited_ticks, .. } => {
                *waited_ticks = waited_ticks
                    .map(|ticks| ticks.saturating_add(passed))
                    .filter(|ticks| *ticks < repeat_ticks);
            }
            ModeState::Replicate { quiet_ticks, .. } => {
                *quiet_ticks = quiet_ticks.saturating_add(passed);
            }
            ModeState::Stream => {}
        }
    }

    /// The next request starts at `next`, alone.
    pub(crate) fn become_probe(&mut self, next: Index) {
        self.next_index = next;
        self.state = NEW_PROBE;
        self.check();
    }

    /// The leader's log no longer has the entries that the member needs. Entries can be sent again when the member has
    /// all entries before `first_held`.
    pub(crate) fn become_stream(&mut self, first_held: Index) {
        let next = self.next_index;
        assert!(
            next < first_held,
            "{next} is next, and entries are held from {first_held} on"
        );
        self.next_index = self.next_index.max(first_held);
        self.state = ModeState::Stream;
        self.check();
    }

    /// Entries that the member has but has not proven count as one request under way. The proof arrives, or the leader
    /// asks again.
    fn become_replicate(&mut self) {
        let (matched, last) = (self.match_index, self.next_index.previous());
        let is_held = matches!(self.state, ModeState::Probe { is_held: true, .. });
        assert!(
            matched == last || (is_held && matched < last),
            "sends ahead behind {last}, and only {matched} is proven"
        );
        let mut in_flight = Queue::new();
        if matched < last {
            in_flight.push_back(InFlightAppend { last, bytes: 0 });
        }
        self.state = ModeState::Replicate {
            in_flight,
            in_flight_bytes: 0,
            quiet_ticks: 0,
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
