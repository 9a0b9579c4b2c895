//! Calls a state machine whose Rust types the program does not have. A gateway needs this, for example.
//!
//! `Client::any_keyspace`, in the Tokio and in the blocking client, finds a keyspace whichever state machine it runs.
//! The sessions of that keyspace have methods with `_encoded` in their names. These methods take the id and the encoded
//! bytes of an operation, and give the same guarantees as the typed calls.

use crate::calls::answer::AnswerReceiver;
use crate::calls::fate::{Delivered, Fate, Reply};
use crate::calls::request::ExtraAnswer;
use crate::error::ClientError;
use margay_machine::{Decode, DecodeError, Encode, Machine};
use margay_wire::Refusal;

/// A placeholder for the state machine of a keyspace, for programs that do not know its type.
#[derive(Debug)]
#[non_exhaustive]
pub struct AnyMachine;

impl Machine for AnyMachine {
    type Options = ();
    type Event = Event;

    fn new((): ()) -> Self {
        Self
    }
}

/// An event, in the encoding of the state machine that published it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event(pub Vec<u8>);

impl Encode for Event {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }
}

impl Decode<'_> for Event {
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(bytes.to_vec()))
    }
}

/// The names that identify the state machine of a keyspace. Check both names before you send encoded operations,
/// because a machine may successfully decode bytes that were meant for a different machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct MachineNames {
    /// The name under which the nodes have registered the state machine.
    pub registered: String,
    /// The name that the state machine's type declares in [`Machine::NAME`], if any. Older nodes cannot report that
    /// name, and this field then repeats `registered`.
    pub own: Option<String>,
}

/// Selects how long the call of a command waits before it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Until {
    /// The call returns when the command is applied (the consistency level `Sequential`).
    /// [`Delivered::is_received_by_all`] is then `false`.
    Applied,
    /// The call returns when the command is applied, and its events have reached the sessions to which they were
    /// published (the consistency level `Linearizable`). The wait for the events is limited, and
    /// [`Delivered::is_received_by_all`] says whether it succeeded.
    Received,
}

impl Until {
    /// Returns what the driver should report besides the command's output. For `Received`, that is whether all sessions
    /// received the events, and the channel for this report is stored in `receipt`. Called once for each attempt to
    /// send the command.
    pub(crate) fn extra_answer(self, receipt: &mut Option<AnswerReceiver<bool>>) -> ExtraAnswer {
        match self {
            Self::Applied => ExtraAnswer::Nothing,
            Self::Received => ExtraAnswer::per_attempt(ExtraAnswer::Receipt, receipt)(),
        }
    }
}

/// Adds to the outcome of a command whether all sessions received its events, as reported through `receipt`.
pub(crate) fn delivered(
    fate: Fate,
    receipt: Option<AnswerReceiver<bool>>,
) -> Fate<Delivered<Reply>> {
    fate.then(|output| {
        Fate::Done(Delivered {
            output,
            is_received_by_all: receipt.is_some() && ExtraAnswer::take_answer(receipt),
            is_repeated: false,
        })
    })
}

/// Encodes an operation, or fails with `BadOperation` if it cannot be encoded correctly. The client must catch that,
/// because a node could decode the bytes as a different operation without noticing.
pub(crate) fn encoded(operation: &impl Encode) -> Result<Vec<u8>, ClientError> {
    // This capacity is enough for most queries, and for the part of most commands that precedes their value.
    let mut bytes = Vec::with_capacity(128);
    let written = operation.try_encode(&mut bytes);
    written
        .map(|()| bytes)
        .map_err(|_| ClientError::Refused(Refusal::BadOperation))
}
