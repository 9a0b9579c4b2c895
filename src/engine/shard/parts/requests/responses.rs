//! Answers to clients. Each is encoded once, into the frame that is sent.

use crate::shard::parts::links::address::ConnectionId;
use crate::shard::parts::links::outbox::Outbox;
use crate::shard::parts::requests::requester::Requester;
use margay_wire::client::{
    Attached, OUTPUT_BYTES_MAX, ResponseHead, write_attached, write_done, write_refusal,
};
use margay_wire::refusal::Refusal;

/// Encodes answers into frames and hands them to the outbox.
#[derive(Debug, Default)]
pub(crate) struct Responses {
    frame: Vec<u8>,
    /// The memory of the last output of a query. A new one would be copied each time that it grows.
    output: Vec<u8>,
}

impl Responses {
    /// Lends an empty buffer for the output of a query.
    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    /// Takes that buffer back, unless an output that is too large has blown it up.
    pub(crate) fn keep_output(&mut self, mut output: Vec<u8>) {
        if output.len() <= OUTPUT_BYTES_MAX {
            output.clear();
            self.output = output;
        }
    }

    /// The request succeeded, with this output.
    pub(crate) fn done(
        &mut self,
        to: Requester,
        head: ResponseHead,
        output: &[u8],
        outbox: &mut impl Outbox,
    ) {
        self.frame.clear();
        write_done(&mut self.frame, to.request, head, output);
        outbox.send_client(to.connection, &self.frame);
    }

    /// Sends the frame that `write` appends.
    pub(crate) fn send(
        &mut self,
        connection: ConnectionId,
        outbox: &mut impl Outbox,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        self.frame.clear();
        write(&mut self.frame);
        outbox.send_client(connection, &self.frame);
    }

    /// The request was refused.
    pub(crate) fn refused(
        &mut self,
        to: Requester,
        head: ResponseHead,
        refusal: &Refusal,
        outbox: &mut impl Outbox,
    ) {
        self.frame.clear();
        write_refusal(&mut self.frame, to.request, head, refusal);
        outbox.send_client(to.connection, &self.frame);
    }

    /// The session is attached to the connection.
    pub(crate) fn attached(
        &mut self,
        to: Requester,
        head: ResponseHead,
        attached: &Attached,
        outbox: &mut impl Outbox,
    ) {
        self.frame.clear();
        write_attached(&mut self.frame, to.request, head, attached);
        outbox.send_client(to.connection, &self.frame);
    }
}
