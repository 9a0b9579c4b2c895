//! Encodes the answers to clients. Each answer is written directly as a frame into a buffer that is reused.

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
    /// A buffer that is reused for the outputs of queries. A new buffer would be reallocated and copied repeatedly as
    /// the output grows.
    output: Vec<u8>,
}

impl Responses {
    /// Lends an empty buffer for the output of a query.
    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    /// Takes back the buffer from `take_output` for reuse. Drops the buffer instead if it holds more than
    /// `OUTPUT_BYTES_MAX`.
    pub(crate) fn recycle_output(&mut self, mut output: Vec<u8>) {
        if output.len() <= OUTPUT_BYTES_MAX {
            output.clear();
            self.output = output;
        }
    }

    /// Answers a request with success and its output.
    pub(crate) fn send_done(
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

    /// Sends the frame that `write` appends to an empty buffer.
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

    /// Answers a request with a refusal.
    pub(crate) fn send_refusal(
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

    /// Answers a request with the confirmation that its session is attached to the connection.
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
