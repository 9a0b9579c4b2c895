//! Serves one WebSocket of the gateway (the JSON proxy). Each WebSocket has its own session in a Raft group of the
//! cluster.
//!
//! Commands are applied in the order of their messages. They have no deadline, because the commands after one that
//! timed out could be applied without it. Successful answers and the state machine's events are sent in the order of
//! the Raft log.
//!
//! The socket is closed when its session ends. The session is normally closed when the socket ends, which releases its
//! locks. But a client that has acquired a lock, and has not sent a close frame, may still believe that it holds the
//! lock. Its session then stays open until one session timeout after its last command.

use super::caller::Caller;
use super::capacity::Capacity;
use super::input::{self, SocketRequest};
use super::keyspaces::ServedKeyspace;
use super::limits::{
    BODY_BYTES_MAX, LINGER, SMALL_BYTES_MAX, UNANSWERED_BYTES_MAX, UNANSWERED_MAX,
};
use super::metered_connection::MeteredConnection;
use super::metrics::Metrics;
use super::outcome::{self, Failure, PendingCall};
use super::pending_requests::{Answer, AnswerPosition, PendingRequests};
use super::request::{COMMAND_LEVELS, Parameters};
use crate::memory_pool::Reservation;
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use margay_wire::admin::access::Role;

use margay_client::clock::now_ns;
use margay_client::encoded::{AnyMachine, Event, Until};
use margay_client::{Client, EventError, Events, OwnSession, Session, Token};
use margay_json::{Kind, Operation};
use serde_json::{Value, json};
use std::future::ready;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{self, CloseFrame, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

/// The number of periodic pings that are sent within `silence_max`, the time for which a client may be silent.
const PINGS_PER_SILENCE: u32 = 4;

/// An extra ping is sent with every `MESSAGES_PER_PING` messages. A periodic ping queues behind all unread messages.
/// Without the extra pings, a client that is working through a long backlog would send no pongs, and seem silent.
const MESSAGES_PER_PING: u64 = 8;

/// A timeout that is long enough to mean no deadline.
const NO_DEADLINE: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);

/// An open session whose connection has not been upgraded to a WebSocket yet.
pub(super) struct Socket {
    caller: Caller,
    served: Arc<ServedKeyspace>,
    session: OwnSession<AnyMachine>,
    /// The session that the gateway shares among its requests to this Raft group. It is used to fetch the rest of an
    /// incomplete output, because a read in `session` would wait for this socket's commands and events.
    shared: Session<AnyMachine>,
    /// Whether the URL has named the Raft group by its number.
    is_by_number: bool,
    events: Events<Event>,
    _slot: Arc<OwnedSemaphorePermit>,
}

/// The reason why a WebSocket ends: the close code for the client, and a description.
type CloseReason = (CloseCode, String);

/// The state of a WebSocket that is being served.
struct SocketLoop {
    socket: Socket,
    client: Client,
    capacity: Arc<Capacity>,
    metrics: Arc<Metrics>,
    stream: WebSocketStream<MeteredConnection>,
    silence_max: Duration,
    unanswered: PendingRequests,
    /// The memory reservation for the messages of the requests in `unanswered`.
    request_memory: Reservation,
    /// The memory reservation for the write buffer of `stream`, which stays as large as the largest message sent so
    /// far.
    write_memory: Reservation,
    is_flushed: bool,
    /// The number of messages sent so far, without the extra pings.
    sent_count: u64,
    /// The time until which the client may rely on what its session holds, such as locks. It is first set by a command
    /// that acquires something, and each later command extends it. The client's close frame clears it.
    held_until_ns: Option<u64>,
}

impl Socket {
    pub(super) async fn open(
        served: Arc<ServedKeyspace>,
        caller: Caller,
        parameters: &Parameters,
        slot: Arc<OwnedSemaphorePermit>,
    ) -> Result<Self, Failure> {
        let shared = served.session(parameters, &input::Routing::Unknown)?;
        let session = shared.open().await?;
        let events = session.events().await?;
        // Getting the session's first consistency token needs a round trip to the cluster. Do that now, so that it does
        // not delay the first answer and the events behind it.
        let _ = session.token().await;
        Ok(Self {
            served,
            caller,
            session,
            shared,
            is_by_number: parameters.group.is_some(),
            events,
            _slot: slot,
        })
    }

    fn operation(&self, request: &SocketRequest) -> &Operation {
        self.served
            .description
            .operation(request.kind, &request.name)
            .expect("it was found")
    }

    /// Serves the upgraded connection until it ends. `stopping` signals that the gateway shuts down. `distrusted`
    /// completes when the client's certificate is no longer trusted.
    pub(super) async fn serve(
        self,
        connection: Upgraded,
        (client, capacity, metrics): (Client, Arc<Capacity>, Arc<Metrics>),
        silence_max: Duration,
        (stopping, distrusted): (watch::Receiver<bool>, Pin<&mut impl Future<Output = ()>>),
    ) {
        let config = WebSocketConfig::default()
            .read_buffer_size(SMALL_BYTES_MAX / 4)
            .write_buffer_size(SMALL_BYTES_MAX)
            .max_frame_size(Some(BODY_BYTES_MAX))
            .max_message_size(Some(BODY_BYTES_MAX));
        let connection = MeteredConnection::new(connection, capacity.pool.reserve());
        self.events
            .limit_unread(Arc::clone(&capacity.unread_bytes_max));
        let (caller, keyspace) = (self.caller.clone(), self.served.name.clone());
        let access_revoked = pin!(async {
            tokio::select! {
                () = distrusted => "the authority of the client's certificate is trusted no more",
                () = caller.revoked(&keyspace) => "the role of the client was revoked",
            }
        });
        let mut socket_loop = SocketLoop {
            socket: self,
            client,
            stream: WebSocketStream::from_raw_socket(
                connection,
                protocol::Role::Server,
                Some(config),
            )
            .await,
            silence_max,
            unanswered: PendingRequests::default(),
            request_memory: capacity.reserve(),
            write_memory: capacity.pool.reserve(),
            capacity,
            metrics,
            is_flushed: true,
            sent_count: 0,
            held_until_ns: None,
        };
        let Err(end) = socket_loop.run(stopping, access_revoked).await;
        socket_loop.end(end).await;
    }
}

impl SocketLoop {
    /// Handles messages, answers and events until the socket must be closed, and returns the reason as its error. Time
    /// does not count as the client's silence while the gateway itself has stopped reading.
    async fn run(
        &mut self,
        mut stopping: watch::Receiver<bool>,
        mut access_revoked: Pin<&mut impl Future<Output = &'static str>>,
    ) -> Result<std::convert::Infallible, CloseReason> {
        let session = self.socket.session.id().number();
        self.send_json(json!({"type": "opened", "session": session}))
            .await?;
        let (mut ticks, mut silent_ticks) = (interval(self.silence_max / PINGS_PER_SILENCE), 0);
        // Do not fire missed ticks in a burst, because a stall of the gateway must not count as silence of the client.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let has_capacity = self.unanswered.len() < UNANSWERED_MAX
                && self.request_memory.bytes() < UNANSWERED_BYTES_MAX;
            tokio::select! {
                biased;
                reason = &mut access_revoked => return Err((CloseCode::Policy, reason.to_owned())),
                answers = self.unanswered.next_answers() => self.answer_in_order(answers).await?,
                _ = stopping.changed() => {
                    self.finish_commands().await?;
                    return Err((CloseCode::Away, "the gateway stops".to_owned()));
                }
                _ = ticks.tick() => {
                    silent_ticks += u32::from(has_capacity && !self.stream.get_ref().is_waiting());
                    if silent_ticks > PINGS_PER_SILENCE {
                        return Err(self.silence_reason());
                    }
                    self.enqueue(Message::Ping(bytes::Bytes::new())).await?;
                }
                message = self.stream.next(), if has_capacity => {
                    silent_ticks = 0;
                    self.on_message(message).await?;
                }
                event = self.socket.events.next() => self.on_event(event).await?,
                () = ready(()), if !self.is_flushed => {
                    let flushed = timeout(self.silence_max, self.stream.flush()).await;
                    flushed.map_err(|_| self.silence_reason())?.map_err(close_reason_of)?;
                    self.is_flushed = true;
                }
            }
            // Receiving events does not count against Tokio's cooperative budget, so a flood of them would monopolise
            // the thread.
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn on_message(
        &mut self,
        message: Option<Result<Message, Error>>,
    ) -> Result<(), CloseReason> {
        let message = message.transpose().map_err(close_reason_of)?;
        self.stream
            .get_mut()
            .on_message(message.as_ref().map_or(0, Message::len));
        if matches!(message, Some(Message::Close(_))) {
            self.held_until_ns = None;
        }
        let bytes = match message {
            None | Some(Message::Close(_)) => return Err((CloseCode::Normal, "closed".to_owned())),
            Some(Message::Ping(_) | Message::Pong(_) | Message::Frame(_)) => return Ok(()),
            Some(message @ (Message::Text(_) | Message::Binary(_))) => message.into_data(),
        };
        let (size, description) = (bytes.len(), Arc::clone(&self.socket.served.description));
        let encoded = self.capacity.worker.run(size > SMALL_BYTES_MAX, move || {
            input::encode_message(&description, &bytes)
        });
        let (id, request) = encoded
            .await
            .ok_or((CloseCode::Error, "the message cannot be read".to_owned()))?;
        let admitted = match request {
            Ok(request) => self.admit(&request, size).await.map(|it| (it, request)),
            Err(failure) => Err(failure),
        };
        match admitted {
            Ok((pending, request)) if request.kind == Kind::Query => {
                self.begin_query((id, size), request, pending).await
            }
            Ok((pending, request)) => match self
                .begin_command((id.clone(), size), request, pending)
                .await
            {
                Ok(()) => Ok(()),
                Err(failure) => self.answer((id, size, Err(failure)), None).await,
            },
            Err(failure) => self.answer((id, 0, Err(failure)), None).await,
        }
    }

    /// Checks that a request's key belongs to this socket's Raft group, and that the request respects the users of a
    /// `kv` store. Then reserves `size` bytes for the request's message.
    async fn admit(
        &mut self,
        request: &SocketRequest,
        size: usize,
    ) -> Result<PendingCall, Failure> {
        let Socket {
            served,
            shared,
            caller,
            ..
        } = &self.socket;
        let (chosen, operation) = (
            (shared, self.socket.is_by_number),
            self.socket.operation(request),
        );
        let warning = served.check_group(chosen, operation, &request.routing)?;
        caller
            .respect_users(served, shared, (operation, &request.bytes))
            .await?;
        let pending = PendingCall::new(&served.description, operation, &request.bytes, warning);
        let pending = pending.admit(&self.capacity.pool)?;
        self.request_memory.grow(size)?;
        Ok(pending)
    }

    /// Starts a query. A socket may always have one query in flight. Each further query needs a permit from a pool that
    /// all sockets share. While none is free, this function waits for earlier answers and sends them.
    async fn begin_query(
        &mut self,
        (id, size): (String, usize),
        request: SocketRequest,
        pending: PendingCall,
    ) -> Result<(), CloseReason> {
        let mut permit = None;
        while self.unanswered.has_queries() && permit.is_none() {
            permit = Arc::clone(&self.capacity.socket_query_permits)
                .try_acquire_owned()
                .ok();
            if permit.is_none() {
                let answers = self.unanswered.next_answers().await;
                self.answer_in_order(answers).await?;
            }
        }
        let (client, session) = (self.client.clone(), self.socket.session.clone());
        let (query, reservation) = (
            self.socket.operation(&request).id(),
            self.capacity.reserve(),
        );
        self.unanswered.add_query(Box::pin(async move {
            let reply = request
                .parameters
                .query(&client, &session, query, request.bytes)
                .await;
            drop(permit);
            (
                id,
                size,
                reply.and_then(|it| pending.on_reply(it, reservation)),
            )
        }));
        Ok(())
    }

    async fn begin_command(
        &mut self,
        (id, size): (String, usize),
        request: SocketRequest,
        pending: PendingCall,
    ) -> Result<(), Failure> {
        let operation = self.socket.operation(&request);
        let until = request.parameters.level(&COMMAND_LEVELS)?;
        if !operation.is_for_readers() {
            self.socket
                .caller
                .require_role(Role::Write, &self.socket.served.name)?;
        }
        if operation.holds_for_session() || self.held_until_ns.is_some() {
            let timeout_ns =
                u64::try_from(self.socket.session.timeout().as_nanos()).expect("it is short");
            self.held_until_ns = Some(now_ns() + timeout_ns);
        }
        let session = self.socket.session.within(NO_DEADLINE);
        let submitted = session
            .submit_encoded(operation.id(), request.bytes, until)
            .await;
        let reservation = self.capacity.reserve();
        self.unanswered.add_command(Box::pin(async move {
            (
                id,
                size,
                pending.on_command_result(submitted.await, until == Until::Received, reservation),
            )
        }));
        Ok(())
    }

    /// Forwards an event to the client. If the session has ended, sends the remaining answers and returns the reason
    /// for closing.
    async fn on_event(
        &mut self,
        event: Option<Result<Event, EventError>>,
    ) -> Result<(), CloseReason> {
        let reason = match event {
            Some(Err(EventError::SessionEnded(why))) => why.to_string(),
            Some(event) => return self.send_event(event).await,
            None => "the session has ended".to_owned(),
        };
        self.finish_commands().await?;
        Err((CloseCode::Error, reason))
    }

    async fn send_event(&mut self, event: Result<Event, EventError>) -> Result<(), CloseReason> {
        let lost = |reason: String| json!({"type": "lost", "reason": reason});
        let json_message = match event {
            Ok(event) => {
                // Convert a large event on the worker thread. If a hundred sockets each converted it on this thread,
                // they would delay the keep-alives of all sessions.
                let (description, is_large) = (
                    Arc::clone(&self.socket.served.description),
                    event.0.len() > SMALL_BYTES_MAX,
                );
                let to_json = move || {
                    description
                        .event_json(&event.0)
                        .map(|json| format!(r#"{{"type":"event","event":{json}}}"#))
                };
                match self.capacity.worker.run(is_large, to_json).await {
                    Some(Ok(text)) => return self.enqueue(Message::text(text)).await,
                    Some(Err(mistake)) => lost(mistake.to_string()),
                    None => lost("the event cannot be written".to_owned()),
                }
            }
            Err(EventError::Suspended) => json!({"type": "suspended"}),
            Err(EventError::Resumed) => json!({"type": "resumed"}),
            Err(error) => lost(error.to_string()),
        };
        self.send_json(json_message).await
    }

    /// Before the socket is closed, waits for the commands in flight and sends their answers. Gives up when no answer
    /// arrives for `LINGER`. The client then never learns the outcome of the remaining commands.
    async fn finish_commands(&mut self) -> Result<(), CloseReason> {
        while self.unanswered.has_commands()
            && let Ok(answers) = timeout(LINGER, self.unanswered.next_answers()).await
        {
            self.answer_in_order(answers).await?;
        }
        Ok(())
    }

    /// Sends the answers. Before each answer, sends the unread events that precede it in the log.
    async fn answer_in_order(
        &mut self,
        answers: Vec<(AnswerPosition, Answer)>,
    ) -> Result<(), CloseReason> {
        let token = self.socket.session.token().await.ok();
        for (position, (id, size, mut outcome)) in answers {
            // This may wait, but cannot reorder messages, because only this task sends answers and events.
            outcome::name_full_nodes(&mut outcome, &self.capacity.full_nodes, &self.client).await;
            while (self.socket.events.unread_index())
                .is_some_and(|it| position.follows_events_at(it.number()))
                && let Some(event) = self.socket.events.next().await
            {
                self.send_event(event).await?;
            }
            self.answer((id, size, outcome), token.clone()).await?;
        }
        Ok(())
    }

    /// Converts an outcome to JSON and queues it. Releases the `size` bytes that were reserved for the request's
    /// message.
    async fn answer(
        &mut self,
        (id, size, outcome): Answer,
        token: Option<Token>,
    ) -> Result<(), CloseReason> {
        let outcome = match outcome {
            Ok(output) => {
                let _permit = match output.lacks_items() {
                    true => self.capacity.post_permits.acquire().await.ok(),
                    false => None,
                };
                Box::pin(output.into_json(&self.socket.shared, &self.capacity.worker, token)).await
            }
            Err(failure) => Err(failure),
        };
        self.request_memory
            .force_resize(self.request_memory.bytes() - size);
        self.metrics.count_request(&outcome);
        let extra_fields = format!(r#""type":"answer","id":{id},"#);
        let text = outcome::text(&extra_fields, &outcome);
        // Release the outcome's reservation. From here on, `write_memory` covers the text.
        drop(outcome);
        self.enqueue(Message::text(text)).await
    }

    async fn send_json(&mut self, json_message: Value) -> Result<(), CloseReason> {
        self.enqueue(Message::text(json_message.to_string())).await
    }

    /// Queues a message in the write buffer of `stream`, without flushing it.
    async fn enqueue(&mut self, message: Message) -> Result<(), CloseReason> {
        self.is_flushed = false;
        self.sent_count += 1;
        self.write_memory
            .force_resize(self.write_memory.bytes().max(message.len()));
        let enqueued = timeout(self.silence_max, async {
            if self.sent_count.is_multiple_of(MESSAGES_PER_PING) {
                self.stream.feed(Message::Ping(bytes::Bytes::new())).await?;
            }
            self.stream.feed(message).await
        });
        let enqueued = enqueued.await;
        enqueued
            .map_err(|_| self.silence_reason())?
            .map_err(close_reason_of)
    }

    fn silence_reason(&self) -> CloseReason {
        let reason = format!("the client has not read for {:?}", self.silence_max);
        (CloseCode::Policy, reason)
    }

    /// Closes the WebSocket, and then its session. The client is notified first, if possible, because closing the
    /// session passes its locks to other clients. If `held_until_ns` is set, the session stays open until that time.
    async fn end(self, (code, reason): CloseReason) {
        let (mut stream, session) = (self.stream, self.socket.session.id());
        if !matches!(
            code,
            CloseCode::Normal | CloseCode::Away | CloseCode::Protocol
        ) {
            tracing::warn!(%session, machine = self.socket.served.machine, "a WebSocket is ended: {reason}");
        }
        let send_close = async {
            let json_message = json!({"type": "ended", "reason": reason});
            // If the client has already sent a close frame, these two calls fail, and the flush sends the reply to that
            // frame.
            let _ = stream.feed(Message::text(json_message.to_string())).await;
            let reason = "".into();
            let _ = stream.close(Some(CloseFrame { code, reason })).await;
            stream.flush().await
        };
        let _ = timeout(LINGER, send_close).await;
        let held = self
            .held_until_ns
            .map(|it| (it, self.socket.session.clone()));
        drop((self.socket, self.unanswered));
        let drain_input = async {
            tokio::io::AsyncWriteExt::shutdown(stream.get_mut()).await?;
            tokio::io::copy(stream.get_mut(), &mut tokio::io::sink()).await
        };
        let _ = timeout(LINGER, drain_input).await;
        drop((stream, self.request_memory, self.write_memory));
        if let Some((until_ns, session)) = held {
            let time_left = Duration::from_nanos(until_ns.saturating_sub(now_ns()));
            let _ = timeout(time_left, session.ended()).await;
        }
    }
}

fn close_reason_of(error: Error) -> CloseReason {
    if matches!(error, Error::Capacity(_)) {
        let reason = format!("a message has at most {BODY_BYTES_MAX} bytes");
        return (CloseCode::Size, reason);
    }
    let code = if matches!(error, Error::Utf8(_)) {
        CloseCode::Invalid
    } else {
        CloseCode::Protocol
    };
    (code, error.to_string())
}
