//! Checks that a session does not expire while a leader hears from it within its timeout.
//!
//! A leader has heard from a session when a frame of the client arrives and the answer that goes out is not a refusal.
//! Opening, attaching, querying, commands and keep-alives all count. When the end of a session is proposed, the
//! checker notes how long the session was silent. Whether that end takes effect, and what the timeout was, is known
//! only from the log (`replay`).
//!
//! Only the leader that proposes the end counts. One that wakes from a pause may answer keep-alives long after its
//! successor was elected, and can tell nobody of them.

use crate::network::ConnectionNumber;
use crate::node::input::OwnedFrame;
use margay_types::{GroupId, SessionId, Term};
use margay_wire::client::{
    Answer, Attachment, attach, attached, command, detached, keep_alive, open, query, response,
};
use margay_wire::{AnyKind, Splitter};
use std::collections::BTreeMap;

/// A session and its group.
pub type GroupSession = (GroupId, SessionId);

/// A request of a client that has no answer yet.
#[derive(Debug)]
enum PendingRequest {
    /// Open a new session in this group, or attach to one that exists.
    Bind(GroupId),
    /// A command or a query of this session.
    Operation(Attachment),
    /// A keep-alive for these sessions.
    KeepAlive(Vec<Attachment>),
}

/// When the leader of each term last heard from each session.
#[derive(Debug, Default)]
pub struct SessionActivity {
    requests: BTreeMap<(ConnectionNumber, u64), (u64, PendingRequest)>,
    bound: BTreeMap<(ConnectionNumber, Attachment), GroupSession>,
    last_active_ns: BTreeMap<(GroupSession, Term), u64>,
}

impl SessionActivity {
    /// Notes a frame of a client that arrived at a running node.
    pub fn on_frame(&mut self, now_ns: u64, connection: ConnectionNumber, frame: &OwnedFrame) {
        let (kind, body) = (frame.kind, frame.body.as_slice());
        let request = if kind == AnyKind::Open {
            open(body).ok().map(|it| PendingRequest::Bind(it.group))
        } else if kind == AnyKind::Attach {
            attach(body).ok().map(|it| PendingRequest::Bind(it.group))
        } else if kind == AnyKind::Command {
            command(body)
                .ok()
                .map(|it| PendingRequest::Operation(it.attachment))
        } else if kind == AnyKind::Query {
            query(body)
                .ok()
                .map(|it| PendingRequest::Operation(it.attachment))
        } else if kind == AnyKind::KeepAlive {
            let items = keep_alive(body).flatten();
            Some(PendingRequest::KeepAlive(
                items.map(|it| it.attachment).collect(),
            ))
        } else {
            None
        };
        if let Some(request) = request {
            self.requests
                .insert((connection, frame.request), (now_ns, request));
        }
    }

    /// Notes the answers that a node sends to a client. `led_term` gives the term in which the node leads a group.
    pub fn on_sent(
        &mut self,
        connection: ConnectionNumber,
        bytes: &[u8],
        led_term: impl Fn(GroupId) -> Option<Term>,
    ) {
        let mut splitter = Splitter::default();
        for frame in splitter.split_any(bytes).flatten() {
            let Some((at_ns, request)) = self.requests.remove(&(connection, frame.request)) else {
                continue;
            };
            let Ok(Answer::Done(output)) = response(frame.body).map(|it| it.answer) else {
                continue;
            };
            let active = match request {
                PendingRequest::Bind(group) => {
                    let Ok(it) = attached(output) else { continue };
                    let session = (group, it.session);
                    self.bound.insert((connection, it.attachment), session);
                    vec![it.attachment]
                }
                PendingRequest::Operation(attachment) => vec![attachment],
                PendingRequest::KeepAlive(mut attachments) => {
                    let refused: Vec<Attachment> =
                        detached(output).flatten().map(|it| it.attachment).collect();
                    attachments.retain(|it| !refused.contains(it));
                    attachments
                }
            };
            for attachment in active {
                let session = self.bound.get(&(connection, attachment)).copied();
                if let Some(key) = session.and_then(|it| Some((it, led_term(it.0)?))) {
                    let active_ns = self.last_active_ns.entry(key).or_default();
                    *active_ns = at_ns.max(*active_ns);
                }
            }
        }
    }

    /// How long the leader of a term has not heard from a session, in nanoseconds. `None` if it never did.
    #[must_use]
    pub fn silence_ns(&self, now_ns: u64, session: GroupSession, term: Term) -> Option<u64> {
        Some(now_ns - self.last_active_ns.get(&(session, term))?)
    }
}
