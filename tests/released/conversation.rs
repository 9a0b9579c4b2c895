//! A client that can leave and come back: it asks by frames, and knows what it was answered. It follows the leader,
//! because a busy machine may cause an election at any time.

use crate::harness::{Cluster, RawClient, eventually};
use crate::recorded::{Exchange, Session};
use margay_machine::{CommandHeader, DecodeOwned};
use margay_types::{ClientId, GroupId, Index, OperationId, SequenceNumber, ShardId};
use margay_wire::client::{self, Answer, Attach, Attached, Attachment, Command, Open, Query};
use margay_wire::client::{Listen, QueryLevel};
use margay_wire::{FrameKind, Refusal};

/// As long as a session may be silent.
const TIMEOUT_MS: u32 = 600_000;

/// An operation, encoded.
pub(crate) type Operation = (OperationId, Vec<u8>);

/// A session that is attached to a connection of its own.
pub(crate) struct Conversation<'a> {
    cluster: &'a Cluster,
    connection: RawClient,
    attached: Attached,
    pub(crate) session: Session,
}

impl<'a> Conversation<'a> {
    /// Opens a session.
    pub(crate) fn open(cluster: &'a Cluster, client: ClientId, group: GroupId) -> Self {
        let open = Open {
            client,
            attempt: 1,
            group,
            timeout_ms: TIMEOUT_MS,
        };
        let write = |out: &mut Vec<u8>, request| open.write(out, request);
        let (connection, output) = ask_leader(cluster, (client, group), write);
        let attached = client::attached(&output).expect("a session");
        let session = Session {
            group,
            client,
            session: attached.session,
            incarnation: attached.incarnation,
            commands: Vec::new(),
        };
        Self {
            cluster,
            connection,
            attached,
            session,
        }
    }

    /// Attaches a session that was opened long ago.
    pub(crate) fn resume(cluster: &'a Cluster, session: &Session) -> Self {
        let attach = Attach {
            client: session.client,
            session: session.session,
            events_received: 0,
            group: session.group,
            incarnation: session.incarnation,
        };
        let write = |out: &mut Vec<u8>, request| attach.write(out, request);
        let (connection, output) = ask_leader(cluster, (session.client, session.group), write);
        Self {
            cluster,
            attached: client::attached(&output).expect("a session"),
            connection,
            session: session.clone(),
        }
    }

    /// The number that the group expects next.
    pub(crate) fn next(&self) -> u64 {
        self.attached.next.number()
    }

    /// Runs the next command, and remembers the answer.
    pub(crate) fn run(&mut self, (operation, payload): Operation) {
        let number = self.session.commands.len() as u64 + 1;
        let answer = self.send(number, operation, &payload);
        self.session.commands.push(Exchange {
            operation,
            payload,
            answer,
        });
    }

    /// Sends a command by its number, as if for the first time. No output was ever acknowledged.
    pub(crate) fn send(&mut self, number: u64, operation: OperationId, bytes: &[u8]) -> Vec<u8> {
        let (number, first) = (SequenceNumber::new(number), SequenceNumber::new(1));
        let header = CommandHeader::new(self.session.session, number, first, operation);
        eventually("an answer to a command", || {
            let command = Command {
                attachment: self.attached.attachment,
                payload: &[header.bytes(), bytes].concat(),
            };
            let write = |out: &mut Vec<u8>, request| command.write(out, request);
            let answer = self.connection.ask(write, output);
            answer.inspect_err(|_| *self = Self::resume(self.cluster, &self.session))
        })
    }

    /// All events that the session ever got, and those to come, each with its index. None may be lost. The leader
    /// must not change meanwhile.
    pub(crate) fn events<E: DecodeOwned>(mut self) -> impl Iterator<Item = (Index, E)> {
        let listen = Listen {
            attachment: self.attached.attachment,
            binding: 1,
            received: 0,
        };
        self.connection
            .send(|out, request| listen.write(out, request));
        (1..).map(move |number| {
            let (kind, lost, body) = self.connection.frame();
            assert_eq!((kind, lost), (FrameKind::Event, 0), "{body:?}");
            let event = client::event(&body).expect("an event");
            assert_eq!(event.number, number);
            (event.index, E::decode(event.payload).expect("it decodes"))
        })
    }
}

/// Asks a linearizable query outside of any session.
pub(crate) fn ask(cluster: &Cluster, group: GroupId, (operation, payload): &Operation) -> Vec<u8> {
    let query = Query {
        attachment: Attachment::NONE,
        group,
        operation: *operation,
        level: QueryLevel::Linearizable,
        seen: Index::ZERO,
        issued: SequenceNumber::new(0),
        payload,
    };
    let write = |out: &mut Vec<u8>, request| query.write(out, request);
    ask_leader(cluster, (ClientId::new([0; 16]), group), write).1
}

/// The output of a request, and the new connection on which a leader gave it.
fn ask_leader(
    cluster: &Cluster,
    (client, group): (ClientId, GroupId),
    write: impl Fn(&mut Vec<u8>, u64),
) -> (RawClient, Vec<u8>) {
    eventually("an answer of a leader", || {
        let (mut connection, _) = RawClient::connect(cluster.leader(group), client, ShardId::ANY);
        let answer = connection.ask(&write, output);
        answer.map(|output| (connection, output))
    })
}

/// Only a change of leader may refuse a request.
fn output(answer: Answer<'_>) -> Result<Vec<u8>, Refusal> {
    match answer {
        Answer::Done(output) => Ok(output.to_vec()),
        Answer::Refused(
            refusal @ (Refusal::NotLeader { .. }
            | Refusal::NotReady { .. }
            | Refusal::LeadershipLost { .. }),
        ) => Err(refusal),
        Answer::Refused(refusal) => panic!("{refusal:?}"),
    }
}
