//! What a cluster was asked, and what it answered: a text that lies beside its files.
//!
//! ```text
//!   session GROUP CLIENT SESSION INCARNATION     an open session
//!   command OPERATION PAYLOAD OUTPUT             its commands, numbered from 1; none was acknowledged
//!   query GROUP OPERATION PAYLOAD ANSWER         outside of any session, when all was done
//!   applied GROUP INDEX                          how far a group was just before its node stopped
//! ```
//!
//! Bytes are in hexadecimal digits behind an `x`.

use margay_types::{ClientId, GroupId, Index, OperationId, SessionId};
use std::fmt::Write;

/// Something that was sent, and what came back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Exchange {
    pub(crate) operation: OperationId,
    pub(crate) payload: Vec<u8>,
    pub(crate) answer: Vec<u8>,
}

/// A session, by what it takes to attach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) group: GroupId,
    pub(crate) client: ClientId,
    pub(crate) session: SessionId,
    pub(crate) incarnation: u32,
    pub(crate) commands: Vec<Exchange>,
}

/// All that was asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Recorded {
    pub(crate) sessions: Vec<Session>,
    pub(crate) queries: Vec<(GroupId, Exchange)>,
    pub(crate) applied: Vec<(GroupId, Index)>,
}

impl Recorded {
    /// As a text.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for session in &self.sessions {
            let client = hex(&session.client.bytes());
            let (group, number) = (session.group.number(), session.session.number());
            let incarnation = session.incarnation;
            push(
                &mut text,
                format_args!("session {group} {client} {number} {incarnation}"),
            );
            for command in &session.commands {
                push(
                    &mut text,
                    format_args!("command {}", exchange_text(command)),
                );
            }
        }
        for (group, query) in &self.queries {
            let group = group.number();
            push(
                &mut text,
                format_args!("query {group} {}", exchange_text(query)),
            );
        }
        for (group, index) in &self.applied {
            let (group, index) = (group.number(), index.number());
            push(&mut text, format_args!("applied {group} {index}"));
        }
        text
    }

    /// Reads the text.
    pub(crate) fn parse(text: &str) -> Self {
        let mut recorded = Self::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            match words.as_slice() {
                ["session", group, client, session, incarnation] => {
                    let client = bytes(client).try_into().expect("16 bytes");
                    recorded.sessions.push(Session {
                        group: GroupId::new(number(group)),
                        client: ClientId::new(client),
                        session: SessionId::new(number(session)),
                        incarnation: number(incarnation),
                        commands: Vec::new(),
                    });
                }
                ["command", rest @ ..] => {
                    let session = recorded.sessions.last_mut().expect("it is of a session");
                    session.commands.push(exchange(rest));
                }
                ["query", group, rest @ ..] => {
                    let group = GroupId::new(number(group));
                    recorded.queries.push((group, exchange(rest)));
                }
                ["applied", group, index] => {
                    let group = GroupId::new(number(group));
                    recorded.applied.push((group, Index::new(number(index))));
                }
                _ => panic!("no line of ours: {line}"),
            }
        }
        recorded
    }
}

fn push(text: &mut String, line: std::fmt::Arguments<'_>) {
    writeln!(text, "{line}").expect("a text takes everything");
}

fn exchange_text(exchange: &Exchange) -> String {
    let (payload, answer) = (hex(&exchange.payload), hex(&exchange.answer));
    format!("{} {payload} {answer}", exchange.operation.number())
}

fn exchange(words: &[&str]) -> Exchange {
    let [operation, payload, answer] = words else {
        panic!("no exchange: {words:?}");
    };
    Exchange {
        operation: OperationId::new(number(operation)),
        payload: bytes(payload),
        answer: bytes(answer),
    }
}

fn number<T: std::str::FromStr>(word: &str) -> T {
    let parsed = word.parse().ok();
    parsed.unwrap_or_else(|| panic!("no number: {word}"))
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
    "x".chars()
        .chain(digits.collect::<String>().chars())
        .collect()
}

fn bytes(word: &str) -> Vec<u8> {
    let digits = word.strip_prefix('x').expect("bytes begin with an x");
    let pairs = digits.as_bytes().chunks(2);
    pairs
        .map(|pair| {
            let pair = core::str::from_utf8(pair).expect("digits");
            u8::from_str_radix(pair, 16).expect("digits")
        })
        .collect()
}

#[test]
fn what_is_read_is_what_was_written() {
    let exchange = |answer: &[u8]| Exchange {
        operation: OperationId::new(7),
        payload: vec![0, 255],
        answer: answer.to_vec(),
    };
    let recorded = Recorded {
        sessions: vec![Session {
            group: GroupId::new(3),
            client: ClientId::new([9; 16]),
            session: SessionId::new(5),
            incarnation: 1,
            commands: vec![exchange(b""), exchange(b"ab")],
        }],
        queries: vec![(GroupId::new(4), exchange(b"c"))],
        applied: vec![(GroupId::new(4), Index::new(8))],
    };
    assert_eq!(Recorded::parse(&recorded.text()), recorded);
}
