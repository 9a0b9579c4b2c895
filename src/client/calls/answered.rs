//! Defines `Answered`, which holds the encoded result of a query and decodes it as the query's output type.

use super::fate::Reply;
use crate::error::ClientError;
use core::marker::PhantomData;
use margay_machine::{Decode, Machine, Query};
use margay_types::Index;

/// The result of a query of type `Q` on the state machine `M`. It owns the encoded bytes, from which the decoded value
/// may borrow.
#[derive(Debug)]
pub struct Answered<M, Q> {
    reply: Reply,
    query: PhantomData<fn() -> (M, Q)>,
}

impl<M, Q> Answered<M, Q> {
    pub(crate) const fn new(reply: Reply) -> Self {
        Self {
            reply,
            query: PhantomData,
        }
    }
}

impl<M: Machine, Q: Query<M>> Answered<M, Q> {
    /// Returns the log index of the state on which the query ran.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.reply.index
    }

    /// Returns the undecoded reply, for a caller that wants to decode it as the output of another query type.
    #[must_use]
    pub fn into_reply(self) -> Reply {
        self.reply
    }

    /// Decodes the output of the query.
    ///
    /// # Errors
    /// Returns `BadAnswer` if the bytes do not decode as the query's output type.
    pub fn value(&self) -> Result<Q::Output<'_>, ClientError> {
        Q::Output::decode(&self.reply.bytes)
            .map_err(|error| ClientError::BadAnswer(error.to_string()))
    }
}
