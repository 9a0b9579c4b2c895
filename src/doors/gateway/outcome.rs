//! What the gateway says about a request. Its status is what is known: applied or answered, refused, or unknown.

use super::limits::SMALL_BYTES_MAX;
use crate::decoding::Decoder;
use crate::full_nodes::FullNodes;
use crate::room::{Lack, Share};
use hyper::StatusCode;
use margay_client::{
    Client, ClientError, Conclusion, Delivered, Fate, Refusal, Reply, SubmitError, Token,
    TokenError,
};
use margay_json::{Description, Kind, Mistake, Operation};
use serde_json::json;
use std::fmt::{Display, Write};
use std::sync::Arc;

pub(super) type Outcome = Result<Done, Failure>;

/// A request with its output.
pub(super) struct Done {
    pub(super) kind: Kind,
    /// Of its entry, or of the state on which it ran.
    pub(super) index: u64,
    json: String,
    /// Only for commands of the level `linearizable`.
    is_received: Option<bool>,
    pub(super) token: Option<Token>,
    /// Pays for a large output.
    pub(super) share: Option<Share>,
    /// A large output that has yet to become `json`.
    unwritten: Option<Box<(Arc<Description>, String, Reply)>>,
}

/// A request without an output.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) cause: Cause,
    mistake: Mistake,
    /// Its message has yet to name the full nodes.
    lacks_space: bool,
}

/// Why there is no output.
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

    /// The status of HTTP, the code in the JSON, and what it means.
    pub(super) const fn facts(self) -> (u16, &'static str, &'static str) {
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

    pub(super) fn status(self) -> &'static str {
        if self == Self::NoOutput {
            "applied"
        } else if self == Self::Unknown {
            "unknown"
        } else {
            "refused"
        }
    }

    pub(super) fn because(self, reason: impl Display) -> Failure {
        self.of(Mistake::new(reason))
    }

    pub(super) const fn of(self, mistake: Mistake) -> Failure {
        Failure {
            cause: self,
            mistake,
            lacks_space: false,
        }
    }
}

impl From<Lack> for Failure {
    fn from(lack: Lack) -> Self {
        match lack {
            Lack::TooLarge => {
                Cause::TooLarge.because("it does not fit into the budget of the gateway")
            }
            Lack::Taken => Cause::Unavailable.because("too many large requests"),
        }
    }
}

impl From<Mistake> for Failure {
    fn from(mistake: Mistake) -> Self {
        Cause::BadInput.of(mistake)
    }
}

/// For a request that is known to have changed nothing.
impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match &error {
            ClientError::Refused(Refusal::DENIED) => {
                Cause::Forbidden.because("the gateway's principal lacks the role for this")
            }
            ClientError::Refused(Refusal::NotFound) => {
                Cause::NotFound.because("the keyspace was deleted")
            }
            ClientError::NoKeyspace(_) | ClientError::NoGroup(_) => Cause::NotFound.because(error),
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
            | ClientError::OutcomeUnknown(_) => Cause::Unavailable.because(error),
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

pub(super) fn of_command(
    description: &Description,
    operation: &Operation,
    fate: Fate<Delivered<Reply>>,
    wants_receipt: bool,
) -> Outcome {
    let delivered = match fate {
        Fate::Done(delivered) => delivered,
        Fate::NotSent(error) | Fate::Refused(error) => return Err(error.into()),
        Fate::OutputGone(error) => return Err(Cause::NoOutput.because(error)),
        Fate::UnderWay(error) | Fate::Unknown(error) => return Err(Cause::Unknown.because(error)),
    };
    let json = description.output_json(operation, &delivered.output.bytes);
    Ok(Done {
        unwritten: None,
        kind: Kind::Command,
        index: delivered.output.index.number(),
        json: json.map_err(|it| Cause::NoOutput.of(it))?,
        is_received: wants_receipt.then_some(delivered.is_received_by_all),
        token: None,
        share: None,
    })
}

/// `share` pays for the answer.
fn of_query(
    description: &Description,
    operation: &Operation,
    reply: &Reply,
    mut share: Share,
) -> Outcome {
    share.resize(reply.bytes.len())?;
    let json = description
        .output_json(operation, &reply.bytes)
        .map_err(|it| Cause::Refused.of(it))?;
    share.resize(json.len())?;
    Ok(Done {
        unwritten: None,
        kind: Kind::Query,
        index: reply.index.number(),
        json,
        is_received: None,
        token: None,
        share: Some(share),
    })
}

/// The same, but a large output becomes JSON only in [`written`]. So its answer has its place among the others at once.
pub(super) fn of_query_later(
    description: Arc<Description>,
    name: String,
    reply: Reply,
    mut share: Share,
) -> Outcome {
    if reply.bytes.len() <= SMALL_BYTES_MAX {
        return of_named_query(&description, &name, &reply, share);
    }
    share.resize(reply.bytes.len())?;
    Ok(Done {
        kind: Kind::Query,
        index: reply.index.number(),
        json: String::new(),
        is_received: None,
        token: None,
        share: Some(share),
        unwritten: Some(Box::new((description, name, reply))),
    })
}

pub(super) fn of_named_query(
    description: &Description,
    name: &str,
    reply: &Reply,
    share: Share,
) -> Outcome {
    of_query(
        description,
        description
            .operation(Kind::Query, name)
            .expect("it was found"),
        reply,
        share,
    )
}

/// Has another thread write an output that is not JSON yet.
pub(super) async fn written(mut done: Done, decoder: &Decoder) -> Outcome {
    let Some((unwritten, share)) = done
        .unwritten
        .take()
        .and_then(|it| Some((it, done.share.take()?)))
    else {
        return Ok(done);
    };
    let write = move || of_named_query(&unwritten.0, &unwritten.1, &unwritten.2, share);
    let outcome = decoder
        .run(true, write)
        .await
        .ok_or_else(|| Cause::Refused.because("the output cannot be written"))?;
    Ok(Done {
        token: done.token,
        ..outcome?
    })
}

/// Puts the full nodes into a refusal for lack of space.
pub(super) async fn name_full_nodes(
    outcome: &mut Outcome,
    full_nodes: &FullNodes,
    client: &Client,
) {
    if outcome.as_ref().is_err_and(|it| it.lacks_space) {
        let nodes = Box::pin(full_nodes.describe(client)).await;
        *outcome = Err(Cause::Unavailable.because(format!("refused: no space: {nodes}")));
    }
}

/// The status of a request that has its output.
pub(super) fn status_of(kind: Kind) -> &'static str {
    match kind == Kind::Command {
        true => "applied",
        false => "answered",
    }
}

pub(super) fn status_code(outcome: &Outcome) -> StatusCode {
    let number = outcome
        .as_ref()
        .map_or_else(|it| it.cause.facts().0, |_| 200);
    StatusCode::from_u16(number).expect("the table has only such numbers")
}

/// The outcome as an object of JSON. `before` has fields to begin with, each followed by a comma.
pub(super) fn text(before: &str, outcome: &Outcome) -> String {
    let done = match outcome {
        Ok(done) => done,
        Err(Failure { cause, mistake, .. }) => {
            let mut error = json!({"code": cause.facts().1, "message": mistake.to_string()});
            if !mistake.field.is_empty() {
                error["field"] = mistake.field.as_str().into();
            }
            let status = cause.status();
            return format!(r#"{{{before}"status":"{status}","error":{error}}}"#);
        }
    };
    let mut text = String::with_capacity(done.json.len() + 256);
    let (status, output) = (status_of(done.kind), &done.json);
    // A string takes every write.
    let _ = write!(text, r#"{{{before}"status":"{status}","output":{output}"#);
    if let Some(is_received) = done.is_received {
        let _ = write!(text, r#","received":{is_received}"#);
    }
    if let Some(token) = &done.token {
        let _ = write!(text, r#","token":"{token}""#);
    }
    text + "}"
}
