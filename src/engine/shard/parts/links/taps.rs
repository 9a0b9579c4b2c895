//! Captures the responses to selected requests, so that the outcome of an operator's command can be logged. A selected
//! request is called *tapped*.
//!
//! Many parts of a shard send responses, sometimes long after the request. The responses are therefore copied in one
//! common place, the shard's outbox.

use crate::shard::parts::links::address::ConnectionId;
use margay_wire::client::{Answer, response};
use margay_wire::frame::FrameKind;
use margay_wire::refusal::Refusal;
use margay_wire::splitter::Splitter;
use std::collections::BTreeMap;

/// Identifies a request by its connection, and by the request number in its frame header.
pub(crate) type TappedRequest = (ConnectionId, u64);

/// The tapped requests. Each maps to `None` until its response is sent, and then to its output or refusal. A request
/// stays until `remove` is called.
#[derive(Debug, Default)]
pub(crate) struct ResponseTaps(BTreeMap<TappedRequest, Option<Result<Vec<u8>, Refusal>>>);

impl ResponseTaps {
    /// Taps a request, so that its response will be copied.
    pub(crate) fn add(&mut self, request: TappedRequest) {
        self.0.insert(request, None);
    }

    pub(crate) fn is_answered(&self, request: TappedRequest) -> bool {
        self.0.get(&request).is_some_and(Option::is_some)
    }

    /// Stops tapping a request. Returns its output or refusal, if one was sent.
    pub(crate) fn remove(&mut self, request: TappedRequest) -> Option<Result<Vec<u8>, Refusal>> {
        self.0.remove(&request).flatten()
    }

    /// Called with the bytes that are sent to a client. Copies the responses to tapped requests.
    #[inline]
    pub(super) fn observe(&mut self, connection: ConnectionId, frame: &[u8]) {
        if !self.0.is_empty() {
            self.copy_responses(connection, frame);
        }
    }

    #[cold]
    fn copy_responses(&mut self, connection: ConnectionId, frame: &[u8]) {
        if self
            .0
            .range((connection, 0)..=(connection, u64::MAX))
            .next()
            .is_none()
        {
            return;
        }
        for frame in Splitter::default().split(frame).flatten() {
            if frame.kind == FrameKind::Response
                && let Some(slot) = self.0.get_mut(&(connection, frame.request))
                && let Ok(decoded) = response(frame.body)
            {
                *slot = Some(match decoded.answer {
                    Answer::Done(output) => Ok(output.to_vec()),
                    Answer::Refused(refusal) => Err(refusal),
                });
            }
        }
    }
}
