//! Sessions of the machine `bench` that send commands in turns.

use margay_machine::{
    Answers, Command, CommandHeader, CommandView, Host, Input, Limits, Open, Registry,
};
use margay_resources::bench::{Append, Bench};
use margay_types::{ClientId, LogTime, SequenceNumber, SessionId, Term};
use std::hint::black_box;

const COMMAND_BYTES: usize = 256;
const SESSION_TIMEOUT_MS: u32 = 5_000;

/// A group with sessions, and the state for its next command.
pub(crate) struct Sessions {
    pub(crate) host: Host,
    answers: Answers,
    sessions: u64,
    applied: u64,
    payload: Vec<u8>,
}

impl Sessions {
    pub(crate) fn new(sessions: u64) -> Self {
        let registry = Registry::new()
            .machine_to_inspect::<Bench>("bench")
            .inspect();
        let host = Host::new(&registry, "bench", &[], Limits::default());
        let header_bytes = margay_machine::COMMAND_HEADER_BYTES;
        let mut stand = Self {
            host: host.expect("a machine without options"),
            answers: Answers::new(),
            sessions,
            applied: 0,
            payload: vec![7; header_bytes + COMMAND_BYTES],
        };
        for number in 1..=sessions {
            let mut client = [0; 16];
            client[..8].copy_from_slice(&number.to_le_bytes());
            let open = Open::new(ClientId::new(client), 1, SESSION_TIMEOUT_MS);
            stand.apply(Input::Open(&open));
        }
        stand
    }

    fn apply(&mut self, input: Input<'_>) {
        let index = self.host.applied_index().next();
        self.answers.clear();
        let applied = self
            .host
            .apply(index, LogTime::ZERO, Term::new(1), input, &mut self.answers);
        applied.expect("the machine does not stop");
    }

    /// Writes the next command of the next session. The id of a session is the index at which it was opened.
    pub(crate) fn command(&mut self) {
        let session = SessionId::new(self.applied % self.sessions + 1);
        let sequence = SequenceNumber::new(self.applied / self.sessions + 1);
        self.applied += 1;
        let operation = <Append<'_> as Command<Bench>>::OPERATION;
        let header = CommandHeader::new(session, sequence, sequence, operation);
        let mut payload = std::mem::take(&mut self.payload);
        payload[..header.bytes().len()].copy_from_slice(header.bytes());
        black_box(self.host.check_command(&payload).expect("a good command"));
        let view = CommandView::decode(&payload).expect("a good header");
        self.apply(Input::Command(view));
        self.payload = payload;
    }
}
