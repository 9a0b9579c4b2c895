//! Copies the answers to chosen requests as they leave, whichever part of the shard gives them, and however late.

use crate::shard::parts::links::address::ConnectionId;
use margay_wire::client::{Answer, response};
use margay_wire::frame::FrameKind;
use margay_wire::refusal::Refusal;
use margay_wire::splitter::Splitter;
use std::collections::BTreeMap;

/// A request: its connection, and the number in its frame.
pub(crate) type TappedRequest = (ConnectionId, u64);

/// The chosen requests, each with its output or refusal once that has left. Whoever adds one removes it.
#[derive(Debug, Default)]
pub(crate) struct ResponseTaps(BTreeMap<TappedRequest, Option<Result<Vec<u8>, Refusal>>>);

impl ResponseTaps {
    pub(crate) fn add(&mut self, request: TappedRequest) {
        self.0.insert(request, None);
    }

    pub(crate) fn is_answered(&self, request: TappedRequest) -> bool {
        self.0.get(&request).is_some_and(Option::is_some)
    }

    /// Returns the answer, if there was one.
    pub(crate) fn remove(&mut self, request: TappedRequest) -> Option<Result<Vec<u8>, Refusal>> {
        self.0.remove(&request).flatten()
    }

    /// A frame leaves.
    #[inline]
    pub(super) fn observe(&mut self, connection: ConnectionId, frame: &[u8]) {
        if !self.0.is_empty() {
            self.copy(connection, frame);
        }
    }

    #[cold]
    fn copy(&mut self, connection: ConnectionId, frame: &[u8]) {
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
