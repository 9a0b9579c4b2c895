//! Tracks a call that waits for a new cluster map (the list of nodes, keyspaces and Raft groups).
//!
//! The map comes from the Raft group that holds the cluster's metadata. A node that has no contact with a quorum of
//! that group marks its map as *unconfirmed*, because the map may be out of date. `Protocol`, the client's I/O-free
//! state machine, then searches for a confirmed map for a limited time.
//!
//! In the first half of its timeout, a call accepts an unconfirmed map only when that search has ended. In the second
//! half, it accepts such a map at once.
//!
//! The call with which a client connects also waits for the comparison of its addresses, likewise for at most half of
//! its timeout. It fails if they lead to different clusters.

use super::request::Result;
use crate::calls::answer::AnswerSender;
use crate::clock::now_ns;
use crate::error::ClientError;
use crate::protocol::Protocol;
use margay_wire::Refusal;
use margay_wire::admin::SlotMap;

/// A call that waits for a new cluster map.
pub(super) struct MapCall {
    /// The number that the protocol gave to this call's map request. The reply to that request, or to a later one,
    /// answers the call.
    request_number: u64,
    /// Whether the client had no map when the call began.
    is_connecting: bool,
    /// The time from which the call accepts an unconfirmed map. `None` once that time has passed.
    accept_unconfirmed_ns: Option<u64>,
    deadline_ns: u64,
    answer: AnswerSender<Result<SlotMap>>,
}

impl MapCall {
    /// Requests a newer map, and returns the call that waits for it.
    pub(super) fn begin(
        protocol: &mut Protocol,
        deadline_ns: u64,
        answer: AnswerSender<Result<SlotMap>>,
    ) -> Self {
        Self {
            is_connecting: protocol.map().is_none(),
            request_number: protocol.request_fresh_map(),
            accept_unconfirmed_ns: Some(now_ns().midpoint(deadline_ns).min(deadline_ns)),
            deadline_ns,
            answer,
        }
    }

    /// Returns the time by which [`Self::on_time`] must be called again. If this time is in the past even after
    /// `on_time`, the call has timed out.
    pub(super) fn due_ns(&self) -> u64 {
        self.accept_unconfirmed_ns.unwrap_or(self.deadline_ns)
    }

    pub(super) fn on_time(&mut self, now_ns: u64) {
        self.accept_unconfirmed_ns
            .take_if(|accept_unconfirmed_ns| *accept_unconfirmed_ns <= now_ns);
    }

    /// Returns whether the call can be answered: an acceptable map has arrived, or the addresses belong to another
    /// cluster.
    pub(super) fn can_be_answered(&self, protocol: &Protocol) -> bool {
        let must_wait = self.is_connecting
            && self.accept_unconfirmed_ns.is_some()
            && protocol.is_comparing_endpoints();
        self.has_map(protocol) && !must_wait
            || is_wrong_cluster(protocol)
            || self.conflict(protocol).is_some()
    }

    /// Returns the reason why the client must not connect, if its addresses lead to different clusters.
    fn conflict(&self, protocol: &Protocol) -> Option<String> {
        protocol.endpoint_conflict().filter(|_| self.is_connecting)
    }

    /// Returns whether an acceptable map has arrived. Until `accept_unconfirmed_ns`, an unconfirmed map is acceptable
    /// only if the protocol has stopped searching for a confirmed one. After that time, any map is acceptable.
    fn has_map(&self, protocol: &Protocol) -> bool {
        match self.accept_unconfirmed_ns {
            Some(_) => protocol.has_accepted_map(self.request_number),
            None => protocol.has_any_map(self.request_number),
        }
    }

    /// Answers the call with the map, or with the reason why there is none. `addresses` are the node addresses that the
    /// user gave, for the error message.
    pub(super) fn send_answer(self, protocol: &Protocol, addresses: &str) {
        let result = if let Some(reason) = self.conflict(protocol) {
            let addresses = addresses.to_owned();
            Err(ClientError::NotReached { addresses, reason })
        } else if self.has_map(protocol) {
            Ok(protocol.slot_map().expect("one was answered"))
        } else if is_wrong_cluster(protocol) {
            Err(ClientError::Refused(Refusal::OtherCluster))
        } else {
            let reason = protocol.last_failure();
            let reason = reason.unwrap_or("no node sent the cluster map in time");
            Err(ClientError::NotReached {
                addresses: addresses.to_owned(),
                reason: reason.to_owned(),
            })
        };
        self.answer.send(result);
    }
}

/// Returns whether the client never got a map, and all addresses that the user gave belong to a cluster other than the
/// expected one.
fn is_wrong_cluster(protocol: &Protocol) -> bool {
    protocol.map().is_none() && protocol.stranger() == Some(Refusal::OtherCluster)
}
