//! The core of a leader whose disk and followers answer at once.

use margay_raft::message::{AppendOutcome, AppendResponse, PreVoteResponse, RequestVoteResponse};
use margay_raft::{
    Configuration, Effect, EntryKind, Member, Message, Options, RecoveredState, Replica, Role,
    Round, WriteId,
};
use margay_types::{Index, NodeId, ReplicaNumber};

const RECORD_BYTES: u32 = 288;
const OWN: u16 = 1;
const OTHERS: [u16; 2] = [2, 3];

/// The leader, and the effects of its last input.
pub(crate) struct Leader {
    pub(crate) replica: Replica,
    effects: Vec<Effect>,
}

impl Leader {
    pub(crate) fn elected() -> Self {
        let member = |number| Member {
            number: ReplicaNumber::new(number),
            node: NodeId::new(number),
        };
        let configuration = Configuration {
            voters: [OWN, OTHERS[0], OTHERS[1]].map(member).to_vec(),
            ..Configuration::default()
        };
        let recovered = RecoveredState {
            configurations: vec![(Index::ZERO, configuration)],
            ..RecoveredState::default()
        };
        let replica = Replica::new(ReplicaNumber::new(OWN), Options::default(), recovered, 1);
        let mut leader = Self {
            replica,
            effects: Vec::new(),
        };
        while leader.replica.role() != Role::PreCandidate {
            leader.replica.tick(&mut leader.effects);
        }
        let term = leader.replica.term().next();
        let granted = true;
        leader.step_all(Message::PreVoteResponse(PreVoteResponse { term, granted }));
        leader.write_all();
        leader.step_all(Message::RequestVoteResponse(RequestVoteResponse {
            term,
            granted,
        }));
        assert_eq!(leader.replica.role(), Role::Leader);
        leader.write_all();
        leader.prove();
        leader
    }

    fn step_all(&mut self, message: Message) {
        for other in OTHERS {
            let from = ReplicaNumber::new(other);
            self.replica.step(from, message, &mut self.effects);
        }
    }

    /// Completes the writes among the effects.
    fn write_all(&mut self) {
        let writes = self.effects.iter().filter_map(|effect| {
            if let Effect::SaveHardState { write, .. } | Effect::StoreInternal { write, .. } =
                effect
            {
                Some(*write)
            } else {
                None
            }
        });
        if let Some(last) = writes.max() {
            self.replica.on_written(last, &mut self.effects);
        }
    }

    /// Both followers report that they hold all entries.
    fn prove(&mut self) {
        let response = AppendResponse {
            term: self.replica.term(),
            outcome: AppendOutcome::Accepted {
                proven: self.replica.last_index(),
            },
            round: Round(0),
            sticky_ticks: Options::default().election_ticks_min,
            is_applying: true,
            fenced: false,
        };
        self.replica.flush(&mut self.effects);
        self.step_all(Message::AppendResponse(response));
    }

    /// Runs a turn with this many entries, and with the answers to them.
    pub(crate) fn turn(&mut self, entries: u64) {
        self.effects.clear();
        let mut last = WriteId(0);
        for _ in 0..entries {
            let proposed = self.replica.propose(EntryKind::CommandPlain, RECORD_BYTES);
            last = proposed.expect("it leads").write;
        }
        self.replica.flush(&mut self.effects);
        self.replica.on_written(last, &mut self.effects);
        self.prove();
    }
}
