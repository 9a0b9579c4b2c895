//! A call that waits for a map. For half of its time it waits for one that group 0 has confirmed.

use super::request::Result;
use crate::calls::answer::AnswerSender;
use crate::clock::now_ns;
use crate::error::ClientError;
use crate::protocol::Protocol;
use margay_wire::Refusal;
use margay_wire::admin::SlotMap;

/// A call that waits for a map.
pub(super) struct MapCall {
    /// The number of the first map that answers the call.
    number: u64,
    /// From when on any map will do. `None` once that time has come.
    accept_unconfirmed_ns: Option<u64>,
    deadline_ns: u64,
    answer: AnswerSender<Result<SlotMap>>,
}

impl MapCall {
    /// Asks for a newer map.
    pub(super) fn begin(
        protocol: &mut Protocol,
        deadline_ns: u64,
        answer: AnswerSender<Result<SlotMap>>,
    ) -> Self {
        Self {
            number: protocol.ask_for_map(),
            accept_unconfirmed_ns: Some(now_ns().midpoint(deadline_ns).min(deadline_ns)),
            deadline_ns,
            answer,
        }
    }

    /// The latest time for the next call of [`Self::on_time`]. If it has passed after that call, the time is up.
    pub(super) fn due_ns(&self) -> u64 {
        self.accept_unconfirmed_ns.unwrap_or(self.deadline_ns)
    }

    pub(super) fn on_time(&mut self, now_ns: u64) {
        self.accept_unconfirmed_ns
            .take_if(|accept_unconfirmed_ns| *accept_unconfirmed_ns <= now_ns);
    }

    /// Whether there is no reason to wait any longer.
    pub(super) fn is_settled(&self, protocol: &Protocol) -> bool {
        self.has_map(protocol) || is_wrong_cluster(protocol)
    }

    fn has_map(&self, protocol: &Protocol) -> bool {
        match self.accept_unconfirmed_ns {
            Some(_) => protocol.has_map(self.number),
            None => protocol.has_any_map(self.number),
        }
    }

    /// Answers with the map, or with the reason why there is none. `addresses` are those that the user gave.
    pub(super) fn end(self, protocol: &Protocol, addresses: &str) {
        let result = if self.has_map(protocol) {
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

/// Whether all endpoints belong to clusters with another name than the expected one.
fn is_wrong_cluster(protocol: &Protocol) -> bool {
    protocol.map().is_none() && protocol.stranger() == Some(Refusal::OtherCluster)
}
