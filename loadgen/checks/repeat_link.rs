//! A separate connection to the leader of one Raft group, on which *repeats* are sent. A repeat is a second copy of a
//! command, and must receive the same output as the original.
//!
//! The connection has no retries and no flow control. If a repeat is refused or its connection is lost, the repeat is
//! *given up*: it is not checked, and does not count as an error of the cluster.

use crate::checks::check::CommandPosition;
use margay_client::operator::{Deadline, Socket};
use margay_types::{ClusterId, NodeId, SessionId};
use margay_wire::client::{Answer, Attach, Attachment, Command, Response, attached, response};
use margay_wire::hello::HELLO_BYTES;
use margay_wire::{Hello, HelloKind, Splitter};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

/// The timeout for connecting, and for each step of the handshake.
const HELLO_TIMEOUT: Duration = Duration::from_millis(500);

/// The maximum number of bytes that one read receives.
const RECEIVE_BYTES: usize = 16 << 10;

/// A request that was sent and is not yet answered.
#[derive(Clone, Copy, Debug)]
enum PendingRequest {
    Attach(SessionId),
    Command(CommandPosition),
}

/// The result of a repeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RepeatResult {
    /// The command was answered with this output.
    Output(CommandPosition, Vec<u8>),
    /// The repeat was given up, so there is no output to compare.
    GivenUp(CommandPosition),
}

/// Whether the connected node is the leader of the group, as far as its answers show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leadership {
    /// The node is presumed to be the leader: no answer has said otherwise.
    Here,
    /// The node refused a request because it is not the leader. Holds the leader's id, if the node knows it.
    Elsewhere(Option<NodeId>),
}

/// A connection for repeats, with its attached sessions and its unanswered requests.
#[derive(Debug)]
pub(crate) struct RepeatLink {
    stream: Socket,
    splitter: Splitter,
    attachments: BTreeMap<SessionId, Attachment>,
    in_flight: BTreeMap<u64, PendingRequest>,
    /// The id of the request that was sent last.
    request: u64,
    out: Vec<u8>,
    read_buffer: Vec<u8>,
}

impl RepeatLink {
    /// Connects and performs the handshake (an exchange of `Hello` messages). The socket is non-blocking afterwards.
    pub(crate) fn connect(address: &str) -> io::Result<Self> {
        let resolved = address
            .to_socket_addrs()?
            .next()
            .ok_or_else(|| io::Error::other("the name has no address"))?;
        let stream = TcpStream::connect_timeout(&resolved, HELLO_TIMEOUT)?;
        let mut stream = Socket::new(stream, address, Deadline::after(HELLO_TIMEOUT))?;
        stream.stream().set_read_timeout(Some(HELLO_TIMEOUT))?;
        stream.stream().set_write_timeout(Some(HELLO_TIMEOUT))?;
        stream.write_all(&Hello::of_client(HelloKind::Client, ClusterId::ZERO).encode())?;
        let mut answer = [0; HELLO_BYTES];
        stream.read_exact(&mut answer)?;
        let hello = Hello::decode(&answer).map_err(io::Error::other)?;
        if let Some(code) = hello.refusal {
            return Err(io::Error::other(code.text()));
        }
        stream.stream().set_nonblocking(true)?;
        Ok(Self {
            stream,
            splitter: Splitter::default(),
            attachments: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            request: 0,
            out: Vec::new(),
            read_buffer: vec![0; RECEIVE_BYTES],
        })
    }

    /// Asks the node to attach a session to this connection, so that the session's commands can be sent on it.
    pub(crate) fn attach(&mut self, attach: &Attach) -> io::Result<()> {
        self.request += 1;
        self.in_flight
            .insert(self.request, PendingRequest::Attach(attach.session));
        attach.write(&mut self.out, self.request);
        self.send()
    }

    /// Sends a command again. Returns `false` if its session is not attached to this connection yet.
    pub(crate) fn send_command(
        &mut self,
        position: CommandPosition,
        payload: &[u8],
    ) -> io::Result<bool> {
        let Some(attachment) = self.attachments.get(&position.session).copied() else {
            return Ok(false);
        };
        self.request += 1;
        self.in_flight
            .insert(self.request, PendingRequest::Command(position));
        Command {
            attachment,
            payload,
        }
        .write(&mut self.out, self.request);
        self.send()?;
        Ok(true)
    }

    /// Returns whether any request is still unanswered.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns the commands that were sent and are not yet answered.
    pub(crate) fn unanswered_commands(&self) -> impl Iterator<Item = CommandPosition> + '_ {
        self.in_flight.values().filter_map(|request| match request {
            PendingRequest::Command(position) => Some(*position),
            PendingRequest::Attach(_) => None,
        })
    }

    /// Writes the buffered bytes to the socket. A full socket buffer counts as an error. This connection carries very
    /// little traffic, so a full buffer probably means that the node has failed.
    fn send(&mut self) -> io::Result<()> {
        self.stream.write_all(&self.out)?;
        self.out.clear();
        Ok(())
    }

    /// Reads from the socket once, and appends the results of repeats to `finished`. Returns `Elsewhere` if one of the
    /// answers says that the node is not the leader.
    pub(crate) fn receive(&mut self, finished: &mut Vec<RepeatResult>) -> io::Result<Leadership> {
        let count = match self.stream.read(&mut self.read_buffer) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(Leadership::Here),
            Err(error) => return Err(error),
        };
        let mut leadership = Leadership::Here;
        let bytes = self.read_buffer.get(..count).unwrap_or_default();
        for frame in self.splitter.split(bytes) {
            let frame = frame.map_err(io::Error::other)?;
            let Some(request) = self.in_flight.remove(&frame.request) else {
                continue;
            };
            let response = response(frame.body).map_err(io::Error::other)?;
            if let Answer::Refused(refusal) = response.answer
                && let Some((leader, _)) = refusal.leader_hint()
            {
                leadership = Leadership::Elsewhere(leader);
            }
            match request {
                PendingRequest::Attach(session) => {
                    if let Answer::Done(output) = response.answer {
                        let attached = attached(output).map_err(io::Error::other)?;
                        self.attachments.insert(session, attached.attachment);
                    }
                }
                PendingRequest::Command(position) => {
                    finished.push(repeat_result(position, &response))
                }
            }
        }
        Ok(leadership)
    }
}

fn repeat_result(position: CommandPosition, response: &Response<'_>) -> RepeatResult {
    match response.answer {
        Answer::Done(output) => {
            let index = response.head.index;
            RepeatResult::Output(CommandPosition { index, ..position }, output.to_vec())
        }
        Answer::Refused(_) => RepeatResult::GivenUp(position),
    }
}
