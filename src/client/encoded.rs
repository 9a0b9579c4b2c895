//! Supports programs, such as gateways, that call a state machine without having its Rust types.
//!
//! Both the Tokio client and the blocking client have `Client::any_keyspace`, which finds a keyspace regardless of the
//! state machine that it runs. The sessions of that keyspace have methods with `_encoded` in their names. These methods
//! take the id and the encoded bytes of an operation, and give the same guarantees as the typed calls.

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

/// The two names that identify the state machine of a keyspace. Check both before you send encoded operations, because
/// a machine may successfully decode bytes that were meant for a different machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct MachineNames {
    /// The name under which the nodes have registered the state machine.
    pub registered: String,
    /// The machine's own name, which its type declares in [`Machine::NAME`], if any.
    pub own: Option<String>,
}

/// Selects what a call waits for after it has sent a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Until {
    /// The call returns when the command is applied (the consistency level `Sequential`).
    /// [`Delivered::is_received_by_all`] is then `false`.
    Applied,
    /// The call returns when the command is applied, and its events have reached the sessions to which they were
    /// published (the consistency level `Linearizable`). The wait for the events has a time limit.
    /// [`Delivered::is_received_by_all`] says whether all those sessions received the events in time.
    Received,
}

impl Until {
    /// Returns what the driver should report besides the command's output. Called once for each attempt to send the
    /// command.
    ///
    /// For `Received`, the driver should report whether all sessions received the events. This function creates a
    /// channel for that report, and stores the receiving end in `receipt`.
    pub(crate) fn extra_answer(self, receipt: &mut Option<AnswerReceiver<bool>>) -> ExtraAnswer {
        match self {
            Self::Applied => ExtraAnswer::Nothing,
            Self::Received => ExtraAnswer::per_attempt(ExtraAnswer::Receipt, receipt)(),
        }
    }
}

/// Wraps the output of a successful command in a `Delivered`. `receipt` yields whether all sessions received the
/// command's events, and is `None` if the caller did not wait for that. A `fate` (outcome) without an output is passed
/// through.
pub(crate) fn with_delivery_status(
    fate: Fate,
    receipt: Option<AnswerReceiver<bool>>,
) -> Fate<Delivered<Reply>> {
    fate.and_then(|output| {
        Fate::Done(Delivered {
            output,
            is_received_by_all: receipt.is_some() && ExtraAnswer::take_answer(receipt),
            is_repeated: false,
        })
    })
}

/// Encodes an operation, or fails with `BadOperation` if it cannot be encoded correctly. The client must detect this
/// failure itself, because a node could mistake the faulty bytes for a different operation.
pub(crate) fn encoded(operation: &impl Encode) -> Result<Vec<u8>, ClientError> {
    // This capacity is enough for most queries, and for the part of most commands that precedes their value.
    let mut bytes = Vec::with_capacity(128);
    let written = operation.try_encode(&mut bytes);
    written
        .map(|()| bytes)
        .map_err(|_| ClientError::Refused(Refusal::BadOperation))
}
