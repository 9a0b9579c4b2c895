//! Turns the result of a command or query into the gateway's JSON response.
//!
//! The response's field `status` tells the client whether a retry is safe:
//!
//! * `applied` (or `answered` for a query): the request has run.
//! * `refused`: the request had no effect.
//! * `unknown`: the command may or may not be applied.
//!
//! `Take` is the command of the built-in queue that leases items to the caller. Its output omits large items, and the
//! gateway fetches those separately.

use super::limits::SMALL_BYTES_MAX;
use super::paging::Paging;
use crate::body_worker::BodyWorker;
use crate::full_nodes::FullNodes;
use crate::memory_pool::{MemoryPool, Reservation, ReserveError};
use futures_util::TryFutureExt;
use hyper::StatusCode;
use margay_client::encoded::AnyMachine;
use margay_client::{
    Client, ClientError, Conclusion, Delivered, Fate, QueryLevel, Refusal, Reply, Session,
    SubmitError, Token, TokenError,
};
use margay_json::{Description, Kind, Mistake, Operation};
use serde_json::json;
use std::fmt::{Display, Write};
use std::sync::Arc;

pub(super) type Outcome = Result<Success, Failure>;
/// The outcome of a request before its output is converted to JSON.
pub(super) type EncodedOutcome = Result<Output, Failure>;

/// A request that succeeded, with its output as JSON.
pub(super) struct Success {
    pub(super) kind: Kind,
    json: String,
    /// Whether the command's events have reached all sessions to which they were published. It is `None` unless the
    /// command has the consistency level `linearizable`.
    is_received: Option<bool>,
    /// Whether the output comes from an earlier POST with the same idempotency key.
    is_repeated: bool,
    /// The consistency token. A later query that presents it sees at least the state that this request saw.
    token: Option<Token>,
    warning: Option<String>,
    /// The reservation in the memory pool for `json`.
    pub(super) reservation: Reservation,
}

/// A request that produced no output. `cause` says whether it may have been applied.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) cause: Cause,
    /// The error message, and the field of the request that it concerns. The type `Mistake` is used even if the client
    /// is not at fault.
    mistake: Mistake,
    /// Whether the cluster refused the request for lack of space. `name_full_nodes` then replaces the message with one
    /// that names the full nodes.
    lacks_space: bool,
}

/// The reason why a request has no output. The method `details` has a description of each variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    NoOutput,
    BadInput,
    Forbidden,
    NotFound,
    BadMethod,
    TooSlow,
    Refused,
    TooLarge,
    KeyReused,
    Unavailable,
    Unknown,
}

impl Cause {
    pub(super) const ALL: [Self; 11] = [
        Self::NoOutput,
        Self::BadInput,
        Self::Forbidden,
        Self::NotFound,
        Self::BadMethod,
        Self::TooSlow,
        Self::Refused,
        Self::TooLarge,
        Self::KeyReused,
        Self::Unavailable,
        Self::Unknown,
    ];

    /// Returns the HTTP status, the error code for the JSON response, and a description.
    pub(super) const fn details(self) -> (u16, &'static str, &'static str) {
        match self {
            Self::NoOutput => (202, "no_output", "Applied, but its output is lost."),
            Self::BadInput => (400, "bad_input", "Not applied: the request has a mistake."),
            Self::Forbidden => (403, "forbidden", "Not applied: origin or role is lacking."),
            Self::NotFound => (404, "not_found", "No such keyspace or operation."),
            Self::BadMethod => (405, "bad_method", "The path has another method."),
            Self::TooSlow => (408, "too_slow", "Not applied: the body came too slowly."),
            Self::Refused => (409, "refused", "Not applied: the cluster refuses it."),
            Self::TooLarge => (413, "too_large", "Not applied: it is too large."),
            Self::KeyReused => (422, "key_reused", "Not applied: its key is in other use."),
            Self::Unavailable => (503, "unavailable", "Not applied, and safe to repeat."),
            Self::Unknown => (504, "unknown", "Applied once, now or later, or never."),
        }
    }

    /// Returns the field `status` of the JSON response.
    pub(super) fn status(self) -> &'static str {
        if self == Self::NoOutput {
            "applied"
        } else if self == Self::Unknown {
            "unknown"
        } else {
            "refused"
        }
    }

    /// Creates a failure with this cause, and with `reason` as its message.
    pub(super) fn because(self, reason: impl Display) -> Failure {
        self.of(Mistake::new(reason))
    }

    /// Creates a failure with this cause, and with the message and field of `mistake`.
    pub(super) const fn of(self, mistake: Mistake) -> Failure {
        Failure {
            cause: self,
            mistake,
            lacks_space: false,
        }
    }
}

impl From<ReserveError> for Failure {
    fn from(error: ReserveError) -> Self {
        match error {
            ReserveError::TooLarge => {
                Cause::TooLarge.because("it does not fit into the budget of the gateway")
            }
            ReserveError::Exhausted => Cause::Unavailable.because("too many large requests"),
        }
    }
}

impl From<Mistake> for Failure {
    fn from(mistake: Mistake) -> Self {
        Cause::BadInput.of(mistake)
    }
}

/// Use this conversion only for a request that is known to have changed nothing, because the result has the status
/// `refused`.
impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match &error {
            ClientError::Refused(Refusal::DENIED) => {
                Cause::Forbidden.because("the gateway's principal lacks the role for this")
            }
            ClientError::Refused(Refusal::NotFound) => {
                Cause::NotFound.because("the keyspace was deleted")
            }
            ClientError::NoKeyspace(_)
            | ClientError::OtherMachine { .. }
            | ClientError::Spread(_)
            | ClientError::NoGroup(_) => Cause::NotFound.because(error),
            ClientError::Refused(Refusal::CommandTooLarge { .. })
            | ClientError::Submit(SubmitError::TooLarge { .. }) => Cause::TooLarge.because(error),
            ClientError::Refused(why) if why.ends_session() || *why == Refusal::TooManySessions => {
                Cause::Unavailable.because(error)
            }
            ClientError::Refused(_) if error.conclusion() == Conclusion::Refused => {
                Cause::Refused.because(error)
            }
            ClientError::Refused(Refusal::NoSpace { .. }) => Self {
                lacks_space: true,
                ..Cause::Unavailable.because(error)
            },
            ClientError::NoOutput(why) => Cause::Refused.because(why),
            ClientError::BadAnswer(_) => Cause::Refused.because(error),
            ClientError::Refused(_)
            | ClientError::Submit(_)
            | ClientError::NotReached { .. }
            | ClientError::TimedOut
            | ClientError::NoReplica { .. }
            | ClientError::OutcomeUnknown(_)
            | _ => Cause::Unavailable.because(error),
        }
    }
}

impl From<TokenError> for Failure {
    fn from(error: TokenError) -> Self {
        if let TokenError::Call(error) = error {
            return error.into();
        }
        Mistake::new(error).in_field("token").into()
    }
}

/// A request in flight to the cluster, with the information needed to convert its output to JSON.
pub(super) struct PendingCall {
    description: Arc<Description>,
    kind: Kind,
    name: String,
    paging: Option<Paging>,
    warning: Option<String>,
}

impl PendingCall {
    pub(super) fn new(
        description: &Arc<Description>,
        operation: &Operation,
        input: &[u8],
        warning: Option<String>,
    ) -> Self {
        Self {
            description: Arc::clone(description),
            kind: operation.kind(),
            name: operation.name().to_owned(),
            paging: Paging::of(description, operation, input),
            warning,
        }
    }

    /// Refuses a `Take` while the memory pool is over its limit, and lets any other call pass. Once a `Take` is
    /// applied, its items are fetched even beyond the limit, so it must be stopped before it is sent.
    pub(super) fn admit(self, pool: &MemoryPool) -> Result<Self, Failure> {
        // The queue's `Take` is the only command whose output may be incomplete.
        let is_take = self.kind == Kind::Command && self.paging.is_some();
        match is_take && pool.is_overdrawn() {
            true => Err(ReserveError::Exhausted.into()),
            false => Ok(self),
        }
    }

    /// Converts `fate`, the result that the cluster client reports for a command. `wants_receipt` says whether the
    /// response gets the field `received` (see `Success::is_received`).
    pub(super) fn on_command_result(
        self,
        fate: Fate<Delivered<Reply>>,
        wants_receipt: bool,
        reservation: Reservation,
    ) -> EncodedOutcome {
        let delivered = match fate {
            Fate::Done(delivered) => delivered,
            Fate::NotSent(error) | Fate::Refused(error) => return Err(error.into()),
            Fate::OutputGone(error) => return Err(Cause::NoOutput.because(error)),
            Fate::UnderWay(error) | Fate::Unknown(error) => {
                return Err(Cause::Unknown.because(error));
            }
        };
        let is_received = wants_receipt.then_some(delivered.is_received_by_all);
        Ok(Output {
            call: self,
            reply: delivered.output,
            is_received,
            is_repeated: delivered.is_repeated,
            reservation,
        })
    }

    /// Wraps the reply to a query, and resizes `reservation` to cover it.
    pub(super) fn on_reply(self, reply: Reply, mut reservation: Reservation) -> EncodedOutcome {
        reservation.resize(reply.bytes.len())?;
        Ok(Output {
            call: self,
            reply,
            is_received: None,
            is_repeated: false,
            reservation,
        })
    }
}

/// An output that is still in the state machine's encoding. A WebSocket sorts its outputs by log index before it
/// converts them to JSON.
pub(super) struct Output {
    call: PendingCall,
    reply: Reply,
    is_received: Option<bool>,
    is_repeated: bool,
    reservation: Reservation,
}

impl Output {
    pub(super) const fn kind(&self) -> Kind {
        self.call.kind
    }

    /// Returns the log index of the command's entry, or of the state on which the query ran.
    pub(super) const fn index(&self) -> u64 {
        self.reply.index.number()
    }

    /// Returns whether this is the output of a `Take` that omits large items.
    pub(super) fn lacks_items(&self) -> bool {
        let paging = self.call.paging.as_ref();
        paging.is_some_and(|it| it.lacks_items(&self.reply.bytes))
    }

    /// Converts the output to JSON, on the worker thread if it is large. First fetches any omitted queue items and the
    /// rest of any truncated values, through `shared`, the gateway's shared session in the Raft group.
    ///
    /// A command is already applied at this point, so any failure is reported as `Cause::NoOutput`.
    pub(super) async fn into_json(
        self,
        shared: &Session<AnyMachine>,
        worker: &BodyWorker,
        token: Option<Token>,
    ) -> Outcome {
        let Self {
            call:
                PendingCall {
                    description,
                    kind,
                    name,
                    paging,
                    warning,
                },
            reply,
            is_received,
            is_repeated,
            mut reservation,
        } = self;
        let adjust_failure = |failure: Failure| match kind == Kind::Command {
            true => Cause::NoOutput.of(failure.mistake),
            false => failure,
        };
        let mut bytes = reply.bytes;
        if let Some(paging) = paging {
            let ask = |query, input| {
                shared
                    .read_encoded(query, input, QueryLevel::Linearizable)
                    .err_into()
            };
            let reserve_more = |more| {
                match kind == Kind::Command {
                    // Exceed the pool's limit if necessary. The items are already leased, so a failure would waste one
                    // of their delivery attempts.
                    true => reservation.force_resize(reservation.bytes() + more),
                    false => reservation.grow(more)?,
                }
                Ok(())
            };
            let completed = paging.complete(bytes, ask, reserve_more, |why| {
                Cause::Unavailable.because(why)
            });
            bytes = Box::pin(completed).await.map_err(adjust_failure)?;
        }
        let is_large = bytes.len() > SMALL_BYTES_MAX;
        let to_json = move || description.output_json(description.operation(kind, &name)?, &bytes);
        let json = worker
            .run(is_large, to_json)
            .await
            .unwrap_or_else(|| Err(Mistake::new("the output cannot be written")));
        let json = json.map_err(|it| adjust_failure(Cause::Refused.of(it)))?;
        match kind == Kind::Command {
            // The command is already applied, so keep its output even if the pool is exhausted.
            true => reservation.force_resize(json.len()),
            false => reservation.resize(json.len())?,
        }
        Ok(Success {
            kind,
            json,
            is_received,
            is_repeated,
            token,
            warning,
            reservation,
        })
    }
}

/// If the outcome is a refusal for lack of space, replaces its message with one that names the full nodes.
pub(super) async fn name_full_nodes(
    outcome: &mut EncodedOutcome,
    full_nodes: &FullNodes,
    client: &Client,
) {
    if outcome.as_ref().is_err_and(|it| it.lacks_space) {
        let nodes = Box::pin(full_nodes.describe(client)).await;
        *outcome = Err(Cause::Unavailable.because(format!("refused: no space: {nodes}")));
    }
}

/// Returns the `status` of a request that succeeded.
pub(super) fn status_of(kind: Kind) -> &'static str {
    match kind == Kind::Command {
        true => "applied",
        false => "answered",
    }
}

pub(super) fn status_code(outcome: &Outcome) -> StatusCode {
    let number = outcome
        .as_ref()
        .map_or_else(|it| it.cause.details().0, |_| 200);
    StatusCode::from_u16(number).expect("the table has only such numbers")
}

/// Renders the outcome as a JSON object. `extra_fields` has additional fields for the start of the object, each
/// followed by a comma, such as `"id":7,`. It may be empty.
pub(super) fn text(extra_fields: &str, outcome: &Outcome) -> String {
    let success = match outcome {
        Ok(success) => success,
        Err(Failure { cause, mistake, .. }) => {
            let mut error = json!({"code": cause.details().1, "message": mistake.to_string()});
            if !mistake.field.is_empty() {
                error["field"] = mistake.field.as_str().into();
            }
            let status = cause.status();
            return format!(r#"{{{extra_fields}"status":"{status}","error":{error}}}"#);
        }
    };
    let mut text = String::with_capacity(success.json.len() + 256);
    let (status, output) = (status_of(success.kind), &success.json);
    // Writing to a `String` cannot fail.
    let _ = write!(
        text,
        r#"{{{extra_fields}"status":"{status}","output":{output}"#
    );
    if let Some(is_received) = success.is_received {
        let _ = write!(text, r#","received":{is_received}"#);
    }
    if success.is_repeated {
        text += r#","repeated":true"#;
    }
    if let Some(token) = &success.token {
        let _ = write!(text, r#","token":"{token}""#);
    }
    if let Some(warning) = &success.warning {
        let _ = write!(text, r#","warning":{}"#, json!(warning));
    }
    text + "}"
}
