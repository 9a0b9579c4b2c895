//! Captures the responses to selected requests, so that the outcome of an operator's command can be logged.
//!
//! Many parts of a shard send responses, sometimes long after the request. So the responses are copied where they all
//! pass: in the shard's outbox.

use crate::shard::parts::links::address::ConnectionId;
use margay_wire::client::{Answer, response};
use margay_wire::frame::FrameKind;
use margay_wire::refusal::Refusal;
use margay_wire::splitter::Splitter;
use std::collections::BTreeMap;

/// Identifies a request by its connection, and by the request number in its frame header.
pub(crate) type TappedRequest = (ConnectionId, u64);

/// The selected requests, each with its output or refusal once that has been sent. A request stays until the caller
/// that added it removes it.
#[derive(Debug, Default)]
pub(crate) struct ResponseTaps(BTreeMap<TappedRequest, Option<Result<Vec<u8>, Refusal>>>);

impl ResponseTaps {
    pub(crate) fn add(&mut self, request: TappedRequest) {
        self.0.insert(request, None);
    }

    pub(crate) fn is_answered(&self, request: TappedRequest) -> bool {
        self.0.get(&request).is_some_and(Option::is_some)
    }

    /// Stops watching a request. Returns its output or refusal, if one was sent.
    pub(crate) fn remove(&mut self, request: TappedRequest) -> Option<Result<Vec<u8>, Refusal>> {
        self.0.remove(&request).flatten()
    }

    /// Called for each frame that is sent to a client. Copies the responses to selected requests.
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
