//! Why a request to a node has no answer, and what the caller can conclude.
//!
//! ```text
//!   name ──> connection ──> hello, both ways ──> request ──────> answer
//!    │           │               │                  │
//!    │           │               │                  └ OutcomeUnknown, if the request changes something
//!    │           │               └ NotMargay, OtherProtocol, OtherCluster, Refused
//!    │           └ NotReached
//!    └ NameNotResolved                                              TimedOut: at any step, if nothing was changed
//! ```

use crate::error::{Conclusion, conclusion_of};
use margay_wire::Refusal;
use thiserror::Error;

/// Why there is no answer. `address` is the node that was asked, as the caller wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OperatorError {
    /// The list of addresses is empty.
    #[error("no node address was given")]
    NoAddress,
    /// The name has no address, or the resolver did not answer. Nothing was sent. Check the spelling.
    #[error("{address}: the name does not resolve: {reason}")]
    NameNotResolved {
        /// The node that was asked.
        address: String,
        /// The error of the resolver.
        reason: String,
    },
    /// Nothing listens at the address, or there is no route to it. Nothing was changed. Start the node, or ask another
    /// one.
    #[error("{address}: unreachable: {reason}")]
    NotReached {
        /// The node that was asked.
        address: String,
        /// The error of the system.
        reason: String,
    },
    /// There was no answer in time, and nothing was changed. Safe to repeat.
    #[error("{address}: no answer in time; nothing was changed")]
    TimedOut {
        /// The node that was asked.
        address: String,
    },
    /// The request was sent and not answered, so it may or may not have been carried out. Check the cluster, or repeat
    /// it.
    #[error("{address}: the outcome is unknown: {reason}")]
    OutcomeUnknown {
        /// The node that was asked.
        address: String,
        /// How the answer was lost.
        reason: String,
    },
    /// The other side does not speak Margay's protocol. Check the port.
    #[error("{address}: not a Margay node: {reason}")]
    NotMargay {
        /// The node that was asked.
        address: String,
        /// How its answer differs from the protocol.
        reason: String,
    },
    /// The node runs an incompatible version of Margay. Use the binary of the cluster's version.
    #[error("{address}: speaks protocol {protocol_min} to {protocol_max}")]
    OtherProtocol {
        /// The node that was asked.
        address: String,
        /// The oldest protocol version that it speaks.
        protocol_min: u16,
        /// The newest protocol version that it speaks.
        protocol_max: u16,
    },
    /// The node belongs to a different cluster.
    #[error("{address}: belongs to another cluster")]
    OtherCluster {
        /// The node that was asked.
        address: String,
    },
    /// The node refused the request. Nothing was changed, unless the refusal says so.
    #[error("{address}: refused: {refusal}")]
    Refused {
        /// The node that was asked.
        address: String,
        /// The reason of the node.
        refusal: Refusal,
    },
    /// The request does not fit in a frame, and was not sent.
    #[error("the request cannot be sent: {reason}")]
    TooLarge {
        /// The part that is too large.
        reason: String,
    },
}

impl OperatorError {
    /// Whether the request was carried out, as far as this error tells.
    #[must_use]
    pub const fn conclusion(&self) -> Conclusion {
        match self {
            Self::NoAddress
            | Self::NameNotResolved { .. }
            | Self::NotReached { .. }
            | Self::TimedOut { .. }
            | Self::NotMargay { .. } => Conclusion::NotApplied,
            Self::Refused { refusal, .. } => conclusion_of(refusal),
            Self::OtherProtocol { .. } | Self::OtherCluster { .. } | Self::TooLarge { .. } => {
                Conclusion::Refused
            }
            Self::OutcomeUnknown { .. } => Conclusion::Unknown,
        }
    }

    /// The refusal, if the node answered with one.
    #[must_use]
    pub const fn refusal(&self) -> Option<&Refusal> {
        if let Self::Refused { refusal, .. } = self {
            Some(refusal)
        } else {
            None
        }
    }

    /// Whether the same node may answer the same request a moment later, because an election is under way, the node is
    /// starting, its name is new, or the answer was lost.
    #[must_use]
    pub const fn may_pass(&self) -> bool {
        match self {
            Self::Refused { refusal, .. } => refusal.is_transient(),
            Self::NameNotResolved { .. }
            | Self::NotReached { .. }
            | Self::OutcomeUnknown { .. } => true,
            Self::NoAddress
            | Self::TimedOut { .. }
            | Self::NotMargay { .. }
            | Self::OtherProtocol { .. }
            | Self::OtherCluster { .. }
            | Self::TooLarge { .. } => false,
        }
    }
}
