//! The typed answer to a query.

use super::fate::Reply;
use crate::error::ClientError;
use core::marker::PhantomData;
use margay_machine::{Decode, Machine, Query};
use margay_types::Index;

/// The answer to a query. It owns the bytes, and the value borrows from it.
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
    /// The index of the state on which the query ran.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.reply.index
    }

    /// The answer as it came, for a caller that decodes it as the type of another query.
    #[must_use]
    pub fn into_reply(self) -> Reply {
        self.reply
    }

    /// Decodes the value.
    ///
    /// # Errors
    /// `BadAnswer` when the bytes do not decode as the query's type.
    pub fn value(&self) -> Result<Q::Output<'_>, ClientError> {
        Q::Output::decode(&self.reply.bytes)
            .map_err(|error| ClientError::BadAnswer(error.to_string()))
    }
}
