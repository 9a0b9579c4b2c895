//! Wraps a shard's outbox, to route answers to the shard that has the client's socket, and to apply backpressure.
//!
//! A client can request more data at once than its connection can queue. If a large answer does not fit, it is replaced
//! with the short refusal `NotReady`, and the client retries a little later. A small answer is never replaced. Retrying
//! is safe: a query changes nothing, and a client's session caches the output of a command for retries.
//!
//! The client's socket may belong to a *sibling*, which is another shard of this node. The answer is then forwarded to
//! that sibling. Because a sibling may hang, the bytes that are queued for it are limited. If a small answer or a
//! refusal would exceed that limit, the client's connection is closed, so that no answer is dropped silently.

use crate::limits::{
    ANSWER_AT_ONCE_BYTES_MAX, FORWARDED_ANSWER_BYTES_MAX, FORWARDED_ANSWER_BYTES_RESERVED,
    NOT_READY_RETRY_MS,
};
use crate::shard::parts::links::address::{ConnectionId, PeerAddress, PeerId};
use crate::shard::parts::links::message::{SiblingMessage, SiblingPayload};
use crate::shard::parts::links::outbox::Outbox;
use crate::shard::parts::links::sibling_window::SiblingWindow;
use crate::shard::parts::links::taps::ResponseTaps;
use crate::storage::Slice;
use margay_types::ShardId;
use margay_wire::client::{Answer, response, write_refusal};
use margay_wire::frame::FrameKind;
use margay_wire::refusal::Refusal;
use margay_wire::splitter::Splitter;

/// The outbox of one shard. It forwards frames for connections that belong to other shards of the node.
#[derive(Debug)]
pub(crate) struct ShardOutbox<O> {
    outbox: O,
    own_shard: ShardId,
    /// For each sibling, the bytes of the forwarded answers that it has not acknowledged yet.
    forwarded: SiblingWindow,
    /// Copies the responses to operators' commands, so that their outcome can be logged.
    pub(crate) taps: ResponseTaps,
}

impl<O> ShardOutbox<O> {
    /// Wraps the outbox of the shard `own_shard`.
    pub(crate) fn new(outbox: O, own_shard: ShardId) -> Self {
        Self {
            outbox,
            own_shard,
            forwarded: SiblingWindow::new(FORWARDED_ANSWER_BYTES_MAX),
            taps: ResponseTaps::default(),
        }
    }

    /// Called when the shard `by` acknowledges that it has processed `bytes` bytes of forwarded answers.
    pub(crate) fn on_answers_consumed(&mut self, by: ShardId, bytes: usize) {
        self.forwarded.release(by, bytes);
    }
}

impl<O: Outbox> ShardOutbox<O> {
    /// Sends a frame without replacing it. If the frame must be forwarded, and would exceed the limit for that sibling,
    /// closes the connection instead.
    fn send_or_close(&mut self, connection: ConnectionId, frame: &[u8]) {
        if connection.shard == self.own_shard {
            self.outbox.send_client(connection, frame);
            return;
        }
        if !self.forwarded.try_reserve(connection.shard, frame.len()) {
            self.close(connection);
            return;
        }
        let bytes = frame.to_vec();
        let message = SiblingPayload::Answer { connection, bytes };
        self.outbox
            .send_sibling(connection.shard, SiblingMessage(message));
    }
}

/// Returns a `NotReady` refusal to send in place of `frame`. Returns `None` if `frame` is not a successful response.
fn retry_refusal(frame: &[u8]) -> Option<Vec<u8>> {
    let mut splitter = Splitter::default();
    let answer = splitter.split(frame).next()?.ok()?;
    if answer.kind != FrameKind::Response {
        return None;
    }
    let decoded = response(answer.body).ok()?;
    let Answer::Done(_) = decoded.answer else {
        return None;
    };
    let refusal = Refusal::NotReady {
        retry_after_ms: NOT_READY_RETRY_MS,
    };
    let mut replacement = Vec::new();
    write_refusal(&mut replacement, answer.request, decoded.head, &refusal);
    Some(replacement)
}

impl<O: Outbox> Outbox for ShardOutbox<O> {
    fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        self.taps.observe(connection, frame);
        if frame.len() > ANSWER_AT_ONCE_BYTES_MAX
            && !self.has_capacity(connection, frame.len())
            && let Some(replacement) = retry_refusal(frame)
        {
            self.send_or_close(connection, &replacement);
        } else {
            self.send_or_close(connection, frame);
        }
    }

    /// Returns whether a large answer fits. A part of the limit for each sibling is reserved for small answers and
    /// refusals.
    fn has_capacity(&self, connection: ConnectionId, frame_bytes: usize) -> bool {
        if connection.shard == self.own_shard {
            self.outbox.has_capacity(connection, frame_bytes)
        } else {
            let bytes = frame_bytes + FORWARDED_ANSWER_BYTES_RESERVED;
            self.forwarded.has_capacity(connection.shard, bytes)
        }
    }

    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]) {
        self.outbox.send_peer(peer, bytes);
    }

    fn send_peer_records(&mut self, peer: PeerId, records: Slice) {
        self.outbox.send_peer_records(peer, records);
    }

    fn peer_backlog_bytes(&self, peer: PeerId) -> u64 {
        self.outbox.peer_backlog_bytes(peer)
    }

    fn close(&mut self, connection: ConnectionId) {
        if connection.shard == self.own_shard {
            self.outbox.close(connection);
        } else {
            let message = SiblingMessage(SiblingPayload::Close(connection));
            self.outbox.send_sibling(connection.shard, message);
        }
    }

    fn set_peers(&mut self, peers: &[PeerAddress]) {
        self.outbox.set_peers(peers);
    }

    fn send_sibling(&mut self, shard: ShardId, message: SiblingMessage) {
        assert!(
            shard != self.own_shard,
            "a shard needs no message to itself"
        );
        self.outbox.send_sibling(shard, message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_wire::client::{OUTPUT_BYTES_MAX, ResponseHead, write_done};

    /// Records the frames that left, and the connections that were closed.
    #[derive(Debug, Default)]
    struct RecordingOutbox {
        answered_bytes: usize,
        refused: Vec<(u64, Refusal)>,
        closed: Vec<ConnectionId>,
        is_full: bool,
    }

    impl RecordingOutbox {
        fn record_frame(&mut self, frame: &[u8]) {
            let mut splitter = Splitter::default();
            let frame = splitter.split(frame).next().unwrap().unwrap();
            match response(frame.body).unwrap().answer {
                Answer::Done(output) => self.answered_bytes += output.len(),
                Answer::Refused(refusal) => self.refused.push((frame.request, refusal)),
            }
        }
    }

    impl Outbox for RecordingOutbox {
        fn send_client(&mut self, _: ConnectionId, frame: &[u8]) {
            self.record_frame(frame);
        }
        fn has_capacity(&self, _: ConnectionId, _: usize) -> bool {
            !self.is_full
        }
        fn send_peer(&mut self, _: PeerId, _: &[u8]) {}
        fn send_peer_records(&mut self, _: PeerId, _: Slice) {}
        fn peer_backlog_bytes(&self, _: PeerId) -> u64 {
            0
        }
        fn close(&mut self, connection: ConnectionId) {
            self.closed.push(connection);
        }
        fn set_peers(&mut self, _: &[PeerAddress]) {}
        fn send_sibling(&mut self, _: ShardId, message: SiblingMessage) {
            if let SiblingPayload::Answer { bytes, .. } = &message.0 {
                self.record_frame(bytes);
            } else if let SiblingPayload::Close(connection) = message.0 {
                self.closed.push(connection);
            } else {
                panic!("only what is for clients leaves here: {message:?}");
            }
        }
    }

    fn connection_on(shard: u16) -> ConnectionId {
        ConnectionId {
            shard: ShardId::new(shard),
            number: 7,
        }
    }

    fn answer(request: u64, bytes: usize) -> Vec<u8> {
        let mut frame = Vec::new();
        let output = vec![0; bytes];
        write_done(&mut frame, request, ResponseHead::default(), &output);
        frame
    }

    const RETRY_LATER: Refusal = Refusal::NotReady {
        retry_after_ms: NOT_READY_RETRY_MS,
    };

    #[test]
    fn a_full_queue_refuses_large_answers_but_sends_small_ones() {
        let mut wrapper = ShardOutbox::new(RecordingOutbox::default(), ShardId::FIRST);
        wrapper.send_client(connection_on(0), &answer(1, OUTPUT_BYTES_MAX));
        wrapper.outbox.is_full = true;
        wrapper.send_client(connection_on(0), &answer(2, OUTPUT_BYTES_MAX));
        wrapper.send_client(connection_on(0), &answer(3, 100));
        assert_eq!(wrapper.outbox.answered_bytes, OUTPUT_BYTES_MAX + 100);
        assert_eq!(wrapper.outbox.refused, [(2, RETRY_LATER)]);
        assert!(wrapper.outbox.closed.is_empty());
    }

    /// The client's own shard hangs. Answers are sent up to the limit, later ones are postponed, and in the end the
    /// connection is closed.
    #[test]
    fn answers_forwarded_to_a_hung_sibling_are_limited() {
        let mut wrapper = ShardOutbox::new(RecordingOutbox::default(), ShardId::FIRST);
        let frame = answer(1, OUTPUT_BYTES_MAX);
        while wrapper.outbox.closed.is_empty() {
            wrapper.send_client(connection_on(1), &frame);
        }
        assert_eq!(wrapper.outbox.closed, [connection_on(1)]);
        let frames_max =
            (FORWARDED_ANSWER_BYTES_MAX - FORWARDED_ANSWER_BYTES_RESERVED) / frame.len();
        assert_eq!(wrapper.outbox.answered_bytes, frames_max * OUTPUT_BYTES_MAX);
        assert!(
            wrapper
                .outbox
                .refused
                .iter()
                .all(|(_, reason)| *reason == RETRY_LATER)
        );
        wrapper.send_client(connection_on(0), &frame);
        wrapper.send_client(connection_on(2), &frame);
        assert_eq!(
            wrapper.outbox.answered_bytes,
            (frames_max + 2) * OUTPUT_BYTES_MAX
        );
        wrapper.on_answers_consumed(ShardId::new(1), frames_max * frame.len());
        wrapper.send_client(connection_on(1), &frame);
        assert_eq!(
            wrapper.outbox.answered_bytes,
            (frames_max + 3) * OUTPUT_BYTES_MAX
        );
        assert_eq!(
            wrapper.outbox.closed,
            [connection_on(1)],
            "nobody else was closed"
        );
    }
}
