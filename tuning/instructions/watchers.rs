//! Sessions that put into a `map`, and get an event for each of their puts.

use margay_machine::{
    Answers, Command, CommandHeader, CommandView, Host, Input, Level, Limits, Open, Registry,
    Settings,
};
use margay_resources::map::{Map, Put, Reach, Watch};
use margay_types::{ClientId, LogTime, Rules, SequenceNumber, SessionId, Term};

const SESSIONS: u8 = 64;
/// Commands that a session sends together. Each such batch acknowledges the events of the one before.
const BATCH: u64 = 16;

/// A group in which each session watches a key of its own.
pub(crate) struct Watchers {
    host: Host,
    answers: Answers,
    batches: u64,
    payload: Vec<u8>,
}

impl Watchers {
    pub(crate) fn new() -> Self {
        let registry = Registry::new().machine::<Map>("map");
        let first =
            Host::new(&registry, "map", &[], Limits::default()).expect("options are optional");
        let settings = first
            .raised_settings(Rules::NEWEST, 0)
            .expect("it has the first rules");
        let settings = Settings::decode(&settings).expect("they were written just now");
        let mut group = Self {
            host: Host::with_settings(&registry, "map", &settings).expect("they are its own"),
            answers: Answers::new(),
            batches: 0,
            payload: Vec::new(),
        };
        for session in 1..=SESSIONS {
            let open = Open::new(ClientId::new([session; 16]), 1, 5_000);
            apply(&mut group.host, Input::Open(&open), &mut group.answers);
        }
        for session in 1..=SESSIONS {
            let (key, reach) = (&[session; 8], Reach::Key);
            group.send(session, 1, &Watch { key, reach });
        }
        group
    }

    /// Applies a batch of each session, and returns the number of commands.
    pub(crate) fn round(&mut self) -> u64 {
        for session in 1..=SESSIONS {
            let (key, value) = (&[session; 8], &[7; 256]);
            for place in 0..BATCH {
                self.send(
                    session,
                    2 + self.batches * BATCH + place,
                    &Put { key, value },
                );
                assert_eq!(self.answers.events().len(), 1);
            }
        }
        self.batches += 1;
        u64::from(SESSIONS) * BATCH
    }

    /// The id of a session is the index at which it was opened.
    fn send<C: Command<Map>>(&mut self, session: u8, sequence: u64, command: &C) {
        let (session, received) = (SessionId::new(session.into()), self.batches * BATCH);
        let [sequence, below] = [sequence, sequence.min(received + 2)].map(SequenceNumber::new);
        let header = CommandHeader::new(session, sequence, below, C::OPERATION);
        header.bytes().clone_into(&mut self.payload);
        CommandHeader::amend(&mut self.payload, Level::Sequential, Some(received));
        command.encode(&mut self.payload);
        let view = CommandView::decode(&self.payload).expect("a good header");
        apply(&mut self.host, Input::Command(view), &mut self.answers);
    }
}

fn apply(host: &mut Host, input: Input<'_>, answers: &mut Answers) {
    let index = host.applied_index().next();
    answers.clear();
    let applied = host.apply(index, LogTime::ZERO, Term::new(1), input, answers);
    applied.expect("the machine does not stop");
}
