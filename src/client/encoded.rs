//! Calls of a machine whose types the program does not have, such as those of a gateway.
//!
//! `any_keyspace` of either client finds a keyspace of any machine. Its sessions have the calls that end in `_encoded`.
//! They take the id and the bytes of an operation, and promise what the typed calls do.

use crate::calls::answer::AnswerReceiver;
use crate::calls::fate::{Delivered, Fate, Reply};
use crate::calls::request::ExtraAnswer;
use crate::error::ClientError;
use margay_machine::{Decode, DecodeError, Encode, Machine};
use margay_wire::Refusal;

/// Stands for the machine of a keyspace, whichever that is.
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

/// An event as its machine has encoded it.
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

/// Which machine a keyspace runs. Look at both names before you send bytes: those of another machine may decode.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct MachineNames {
    /// The name under which the nodes have registered it.
    pub registered: String,
    /// Its [`Machine::NAME`].
    pub own: Option<String>,
}

/// When a command is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Until {
    /// When it is applied: the level `Sequential`. [`Delivered::is_received_by_all`] is then false.
    Applied,
    /// When the sessions have received its events, too: the level `Linearizable`.
    Received,
}

impl Until {
    /// A wish for one attempt to send a command. `receipt` gets its answer.
    pub(crate) fn extra_answer(self, receipt: &mut Option<AnswerReceiver<bool>>) -> ExtraAnswer {
        match self {
            Self::Applied => ExtraAnswer::Nothing,
            Self::Received => ExtraAnswer::per_attempt(ExtraAnswer::Receipt, receipt)(),
        }
    }
}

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

/// The bytes of an operation. No node could tell that they are read as another one, so they are refused here.
pub(crate) fn encoded(operation: &impl Encode) -> Result<Vec<u8>, ClientError> {
    // Most queries fit, and most commands up to their value.
    let mut bytes = Vec::with_capacity(128);
    let written = operation.try_encode(&mut bytes);
    written
        .map(|()| bytes)
        .map_err(|_| ClientError::Refused(Refusal::BadOperation))
}
