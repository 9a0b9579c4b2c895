//! A blocking connection to a node that carries one admin request, or one batch of requests, at a time. The connection
//! starts with an exchange of *hellos*, the handshake messages that state which protocol versions each side supports.
//! The type `Rules` holds such a version.
//!
//! Most callers open a new connection for each request. That is cheap enough because admin requests are rare, and it
//! avoids stale connections.

use super::deadline::{ATTEMPT_MIN, Deadline};
use super::error::OperatorError;
use super::name::resolve;
use super::question::{Effect, Question};
use super::socket::Socket;
use margay_types::{ClusterId, Rules, ShardId};
use margay_wire::admin::{Request, read_answer};
use margay_wire::client::{Answer, response};
use margay_wire::hello::{HELLO_BYTES, Hello, HelloKind};
use margay_wire::{Checksums, Code, Frame, FrameKind, Refusal, Splitter, WireError};
use std::fmt::Display;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The id of a single request, and of the first request of a batch. Ids can be reused, because a link sends nothing
/// more until all its requests have been answered.
pub(super) const REQUEST_ID: u64 = 1;
/// The maximum number of bytes that one read takes from the socket.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// The answer to a request of type `Q`, or the reason why there is none.
pub(super) type Outcome<Q> = Result<<Q as Request>::Answer, OperatorError>;

/// A connection to a node for admin requests.
pub(super) struct Link {
    address: String,
    stream: Socket,
    deadline: Deadline,
    /// Whether the current request only reads, or may change something. This decides which error a lost response
    /// causes.
    effect: Effect,
    /// The newest protocol version that the node supports, according to its hello.
    newest_rules: Rules,
    /// Whether frames carry checksums. They do if the connection has no TLS and the node supports them.
    has_checksums: bool,
}

impl Link {
    /// Resolves `address`, connects to the first resulting socket address that accepts, and exchanges hellos.
    pub(super) fn open(address: &str, deadline: Deadline) -> Result<Self, OperatorError> {
        Self::open_at(
            address,
            &resolve(address, deadline)?,
            ShardId::ANY,
            deadline,
        )
    }

    /// Connects to the first of `socket_addresses` that accepts, and exchanges hellos. `address` names the node, for
    /// TLS and for error messages. The node hands the connection to `shard`, unless that is `ShardId::ANY`.
    pub(super) fn open_at(
        address: &str,
        socket_addresses: &[SocketAddr],
        shard: ShardId,
        deadline: Deadline,
    ) -> Result<Self, OperatorError> {
        let mut last_error = io::Error::from(ErrorKind::TimedOut);
        for (tried, socket_address) in socket_addresses.iter().enumerate() {
            let share = deadline.share(socket_addresses.len() - tried);
            // Make a short attempt even if the deadline has passed. If nothing listens at the address, the caller then
            // gets `NotReached` instead of a misleading `TimedOut`.
            let left = share.left().unwrap_or(ATTEMPT_MIN);
            let connected = TcpStream::connect_timeout(socket_address, left);
            match connected.and_then(|it| Socket::new(it, address, deadline)) {
                Ok(stream) => {
                    let mut link = Self {
                        address: address.to_owned(),
                        stream,
                        deadline,
                        effect: Effect::Reads,
                        newest_rules: Rules::FLOOR,
                        has_checksums: false,
                    };
                    link.exchange_hellos(shard)?;
                    return Ok(link);
                }
                // TLS errors have the kind `Other`. Keep an earlier TLS error, because it is more informative than a
                // failure to connect to a later address.
                Err(_) if last_error.kind() == ErrorKind::Other => {}
                Err(error) => last_error = error,
            }
        }
        Err(connection_error(address, Effect::Reads, &last_error))
    }

    /// Returns the `host:port` with which the link was opened.
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Returns the newest protocol version that the node supports.
    pub(super) fn newest_rules(&self) -> Rules {
        self.newest_rules
    }

    /// Sends `frame`, which is the encoded form of the request `question`, and waits for the response. If the node is
    /// too old to know the request, fails with `BadRequest` without sending anything.
    pub(super) fn ask<Q: Question>(
        &mut self,
        question: &Q,
        frame: &[u8],
        deadline: Deadline,
    ) -> Result<Q::Answer, OperatorError> {
        self.deadline = deadline;
        self.effect = question.effect();
        self.send_request::<Q>(frame.to_vec())?;
        let mut outcomes = self.await_responses::<Q>(1, None)?;
        outcomes.pop().expect("one response was awaited")
    }

    /// Sends all `frames`, which are the encoded forms of `questions` with consecutive ids from `REQUEST_ID`. Then
    /// waits for all responses, and returns them in the order of the requests. Fails if no data moves for `timeout`.
    pub(super) fn ask_batch<Q: Question>(
        &mut self,
        questions: &[Q],
        frames: Vec<Vec<u8>>,
        timeout: Duration,
    ) -> Result<Vec<Outcome<Q>>, OperatorError> {
        self.effect = match questions.iter().all(|it| it.effect() == Effect::Reads) {
            true => Effect::Reads,
            false => Effect::Changes,
        };
        for frame in frames {
            self.deadline = Deadline::after(timeout);
            self.send_request::<Q>(frame)?;
        }
        self.await_responses::<Q>(questions.len(), Some(timeout))
    }

    /// Sends the frame of a request. Fails with `BadRequest` instead if the node is too old to know the request.
    fn send_request<Q: Question>(&mut self, mut frame: Vec<u8>) -> Result<(), OperatorError> {
        if self.newest_rules < Q::SINCE {
            return Err(OperatorError::Refused {
                address: self.address.clone(),
                refusal: Refusal::BadRequest,
            });
        }
        if self.has_checksums {
            Checksums::default().add(&mut frame);
        }
        self.send(&frame)
    }

    /// Exchanges hellos with the node. Fails if the node is incompatible or refuses the connection.
    fn exchange_hellos(&mut self, shard: ShardId) -> Result<(), OperatorError> {
        let mut own_hello = Hello::of_client(HelloKind::Admin, ClusterId::ZERO);
        own_hello.to_shard = shard;
        self.send(&own_hello.encode())?;
        let mut bytes = [0; HELLO_BYTES];
        let mut filled = 0;
        while let Some(rest) = bytes.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            self.set_timeouts()?;
            match self.stream.read(rest) {
                Ok(0) if filled > 0 => {
                    return Err(self.not_margay("it closed the connection without a hello"));
                }
                Ok(0) => return Err(self.connection_error(&ErrorKind::ConnectionReset.into())),
                Ok(count) => filled += count,
                Err(error) => return Err(self.connection_error(&error)),
            }
        }
        let hello = Hello::decode(&bytes).map_err(|error| {
            match matches!(error, WireError::BadChecksum { .. }) {
                true => self.connection_error(&io::Error::other(error)),
                false => self.not_margay(error),
            }
        })?;
        self.has_checksums = !self.stream.is_secure();
        if let Some(code @ Code::TlsRequired) = hello.refusal {
            return Err(self.connection_error(&io::Error::other(code.text())));
        }
        self.newest_rules = Rules::new(hello.protocol_max);
        self.require_accepted(&hello)
    }

    /// Fails if the node's `hello` refuses the connection, or shares no protocol version with this client.
    fn require_accepted(&self, hello: &Hello) -> Result<(), OperatorError> {
        let address = self.address.clone();
        if hello.common_version().is_none() || hello.refusal == Some(Code::VersionRefused) {
            return Err(OperatorError::OtherProtocol {
                address,
                protocol_min: hello.protocol_min,
                protocol_max: hello.protocol_max,
            });
        }
        let Some(code) = hello.refusal else {
            return Ok(());
        };
        Err(match Refusal::without_detail(code) {
            Some(Refusal::OtherCluster) => OperatorError::OtherCluster { address },
            Some(refusal) => OperatorError::Refused { address, refusal },
            None => self.not_margay(format_args!(
                "its hello contains an unexpected refusal: {}",
                code.text()
            )),
        })
    }

    fn send(&mut self, bytes: &[u8]) -> Result<(), OperatorError> {
        self.set_timeouts()?;
        self.stream
            .write_all(bytes)
            .map_err(|error| self.connection_error(&error))
    }

    /// Waits for the responses to the `request_count` requests with consecutive ids from `REQUEST_ID`. They may arrive
    /// in any order. With an `idle_timeout`, each read from the socket gets that much time, instead of all reads
    /// sharing the deadline.
    fn await_responses<Q: Question>(
        &mut self,
        request_count: usize,
        idle_timeout: Option<Duration>,
    ) -> Result<Vec<Outcome<Q>>, OperatorError> {
        let mut splitter = Splitter::default();
        let mut buffer = vec![0; READ_BUFFER_BYTES];
        let mut outcomes: Vec<_> = (0..request_count).map(|_| None).collect();
        while outcomes.iter().any(Option::is_none) {
            self.deadline = idle_timeout.map_or(self.deadline, Deadline::after);
            self.set_timeouts()?;
            let count = match self.stream.read(&mut buffer) {
                Ok(0) => return Err(self.connection_error(&ErrorKind::UnexpectedEof.into())),
                Ok(count) => count,
                Err(error) => return Err(self.connection_error(&error)),
            };
            for frame in splitter.split(buffer.get(..count).unwrap_or_default()) {
                let frame =
                    frame.map_err(|error| self.connection_error(&io::Error::other(error)))?;
                let mut awaited = (REQUEST_ID..).zip(&mut outcomes);
                if frame.kind == FrameKind::Response
                    && let Some((_, outcome)) = awaited.find(|(id, _)| *id == frame.request)
                {
                    *outcome = Some(self.decode_response::<Q>(frame));
                }
            }
        }
        Ok(outcomes.into_iter().flatten().collect())
    }

    fn decode_response<Q: Question>(&self, frame: Frame<'_>) -> Result<Q::Answer, OperatorError> {
        let response = response(frame.body).map_err(|error| self.decode_error(error))?;
        match response.answer {
            Answer::Done(output) => {
                read_answer::<Q>(output).map_err(|error| self.decode_error(error))
            }
            Answer::Refused(refusal) => Err(OperatorError::Refused {
                address: self.address.clone(),
                refusal,
            }),
        }
    }

    /// Sets the socket's timeouts to the time that is left until the deadline. Fails if the deadline has passed.
    fn set_timeouts(&self) -> Result<(), OperatorError> {
        let Some(left) = self.deadline.left() else {
            return Err(self.connection_error(&ErrorKind::TimedOut.into()));
        };
        let stream = self.stream.stream();
        stream
            .set_read_timeout(Some(left))
            .and_then(|()| stream.set_write_timeout(Some(left)))
            .map_err(|error| self.connection_error(&error))
    }

    fn connection_error(&self, error: &io::Error) -> OperatorError {
        connection_error(&self.address, self.effect, error)
    }

    /// Returns the error for a peer that does not speak Margay's protocol.
    fn not_margay(&self, reason: impl Display) -> OperatorError {
        OperatorError::NotMargay {
            address: self.address.clone(),
            reason: reason.to_string(),
        }
    }

    /// Returns the error for a response that does not decode, although the hello was valid. If the request may change
    /// something, its outcome is unknown.
    fn decode_error(&self, reason: impl Display) -> OperatorError {
        let reason = format!("cannot decode its answer: {reason}");
        match self.effect {
            Effect::Reads => self.not_margay(reason),
            Effect::Changes => OperatorError::OutcomeUnknown {
                address: self.address.clone(),
                reason,
            },
        }
    }
}

/// Returns the error for a connection that failed or timed out. A request that only reads has changed nothing. For a
/// request that may change something, the outcome is unknown.
fn connection_error(address: &str, effect: Effect, error: &io::Error) -> OperatorError {
    let address = address.to_owned();
    // A read or write that times out reports `WouldBlock`.
    let is_timeout = matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock);
    let reason = if is_timeout {
        "no answer in time".to_owned()
    } else {
        error.to_string()
    };
    match effect {
        Effect::Changes => OperatorError::OutcomeUnknown { address, reason },
        Effect::Reads if is_timeout => OperatorError::TimedOut { address },
        Effect::Reads => OperatorError::NotReached { address, reason },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_closed_port_is_reported_as_not_reached_even_after_the_deadline() {
        // Use the local port of a connected socket: no other test can bind it, and nothing listens on it.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let address = client.local_addr().unwrap().to_string();
        let opened = Link::open(&address, Deadline::after(Duration::ZERO));
        assert!(matches!(opened, Err(OperatorError::NotReached { .. })));
    }
}
