//! Records when leaders last heard from each session, to check that no session expires while its client is active.
//!
//! The log does not show all activity of a session, so this file watches the frames between clients and nodes. A leader
//! has *heard* from a session when a request arrives that the leader then answers with success. These requests count:
//!
//! * commands, queries and keep-alives;
//! * requests to open a session, or to attach a session to a connection.
//!
//! When a leader proposes to expire a session, the simulator records how long that leader had not heard from it.
//! `replay` makes the final check, because it knows the session's timeout and whether the expiry takes effect.
//!
//! Only activity at the proposing leader counts. A former leader whose process was paused may answer keep-alives long
//! after its successor was elected, and the successor never learns of them.

use crate::network::ConnectionNumber;
use crate::node::input::OwnedFrame;
use margay_types::{GroupId, SessionId, Term};
use margay_wire::client::{
    Answer, Attachment, attach, attached, command, detached, keep_alive, open, query, response,
};
use margay_wire::{FrameKind, Splitter};
use std::collections::BTreeMap;

/// Identifies a session in the cluster, by its group and its id in that group.
pub type GroupSession = (GroupId, SessionId);

/// A client's request that has no response yet. An `Attachment` is the number by which one connection refers to a
/// session.
#[derive(Debug)]
enum PendingRequest {
    /// A request to open a new session in this group, or to attach an existing one.
    Bind(GroupId),
    /// A command or a query of this session.
    Operation(Attachment),
    /// A keep-alive for these sessions.
    KeepAlive(Vec<Attachment>),
}

/// Tracks when the leader of each term last heard from each session.
#[derive(Debug, Default)]
pub struct SessionActivity {
    /// The unanswered requests with their arrival times, by connection and request number.
    requests: BTreeMap<(ConnectionNumber, u64), (u64, PendingRequest)>,
    /// The session that each attachment of a connection stands for.
    bound: BTreeMap<(ConnectionNumber, Attachment), GroupSession>,
    /// For each session and term, the arrival time of the last request that the leader accepted.
    last_active_ns: BTreeMap<(GroupSession, Term), u64>,
}

impl SessionActivity {
    /// Records a frame that a client has sent to a running node. The frame counts as activity only when `on_sent` sees
    /// a successful response.
    pub fn on_frame(&mut self, now_ns: u64, connection: ConnectionNumber, frame: &OwnedFrame) {
        let (kind, body) = (frame.kind, frame.body.as_slice());
        let request = if kind == FrameKind::Open {
            open(body).ok().map(|it| PendingRequest::Bind(it.group))
        } else if kind == FrameKind::Attach {
            attach(body).ok().map(|it| PendingRequest::Bind(it.group))
        } else if kind == FrameKind::Command {
            command(body)
                .ok()
                .map(|it| PendingRequest::Operation(it.attachment))
        } else if kind == FrameKind::Query {
            query(body)
                .ok()
                .map(|it| PendingRequest::Operation(it.attachment))
        } else if kind == FrameKind::KeepAlive {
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

    /// Matches the responses that a node sends to a client with their requests, and records the successful ones as
    /// activity. `led_term` returns the term in which the node leads a group, or `None` if it does not lead the group.
    pub fn on_sent(
        &mut self,
        connection: ConnectionNumber,
        bytes: &[u8],
        led_term: impl Fn(GroupId) -> Option<Term>,
    ) {
        let mut splitter = Splitter::default();
        for frame in splitter.split(bytes).flatten() {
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

    /// Returns for how many nanoseconds the leader of `term` has not heard from `session`. Returns `None` if that
    /// leader never heard from it.
    #[must_use]
    pub fn silence_ns(&self, now_ns: u64, session: GroupSession, term: Term) -> Option<u64> {
        Some(now_ns - self.last_active_ns.get(&(session, term))?)
    }
}
