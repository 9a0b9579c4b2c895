//! Defines the errors of admin requests, and says whether a failed request may still have been carried out.
//!
//! The error depends on the step that failed. A *hello* is the handshake message that each side sends first.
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

/// Why an admin request to a node failed. `address` is the address of that node, as the caller wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OperatorError {
    /// The list of addresses is empty.
    #[error("no node address was given")]
    NoAddress,
    /// The host name has no address, or the resolver did not answer. Nothing was sent. Check the spelling.
    #[error("{address}: the name does not resolve: {reason}")]
    NameNotResolved {
        /// The node that was asked.
        address: String,
        /// The error of the resolver.
        reason: String,
    },
    /// The connection failed, for example because nothing listens at the address, there is no route to it, or the TLS
    /// handshake was rejected. Nothing was changed. Start the node, or ask another node.
    #[error("{address}: unreachable: {reason}")]
    NotReached {
        /// The node that was asked.
        address: String,
        /// The cause of the failure, usually an error of the operating system.
        reason: String,
    },
    /// The node did not answer in time, and nothing was changed. The request is safe to retry.
    #[error("{address}: no answer in time; nothing was changed")]
    TimedOut {
        /// The node that was asked.
        address: String,
    },
    /// The request was sent but not answered, so it may or may not have been carried out. Check the state of the
    /// cluster, or retry the request.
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
        /// How the response differs from Margay's protocol.
        reason: String,
    },
    /// The node runs an incompatible version of Margay. Use the binary of the cluster's version.
    #[error("{address}: speaks protocol {protocol_min} to {protocol_max}")]
    OtherProtocol {
        /// The node that was asked.
        address: String,
        /// The oldest protocol version that the node speaks.
        protocol_min: u16,
        /// The newest protocol version that the node speaks.
        protocol_max: u16,
    },
    /// The node belongs to a different cluster.
    #[error("{address}: belongs to another cluster")]
    OtherCluster {
        /// The node that was asked.
        address: String,
    },
    /// The node refused the request. [`OperatorError::conclusion`] says whether the request may nevertheless have been
    /// carried out.
    ///
    /// If the node is too old to know the request, the client reports the refusal `BadRequest` without sending the
    /// request.
    #[error("{address}: refused: {refusal}")]
    Refused {
        /// The node that was asked.
        address: String,
        /// The reason that the node gave.
        refusal: Refusal,
    },
    /// The request does not fit in a frame, and was not sent.
    #[error("the request cannot be sent: {reason}")]
    TooLarge {
        /// Which part of the request is too large.
        reason: String,
    },
}

impl OperatorError {
    /// Returns whether the request may have been carried out, as far as this error shows.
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

    /// Returns the node's refusal if this error is `Refused`.
    #[must_use]
    pub const fn refusal(&self) -> Option<&Refusal> {
        if let Self::Refused { refusal, .. } = self {
            Some(refusal)
        } else {
            None
        }
    }

    /// Returns whether the error may be transient, so that the same request to the same node may succeed a moment
    /// later. For example, an election may be in progress, the node may be starting, its host name may not resolve yet,
    /// or the response may have been lost.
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
