//! Defines the errors of admin requests, and says whether a failed request may still have been carried out.
//!
//! The error depends on the step that failed:
//!
//! | step | usual errors |
//! | --- | --- |
//! | resolving the name | `NameNotResolved` |
//! | connecting | `NotReached`, `TimedOut` |
//! | the handshake | `NotMargay`, `OtherProtocol`, `OtherCluster`, `Refused`, `TimedOut` |
//! | a request that only reads | `Refused`, `NotReached`, `TimedOut` |
//! | a request that changes something | `Refused`, `OutcomeUnknown` |

use crate::error::{Conclusion, conclusion_of};
use margay_wire::Refusal;
use thiserror::Error;

/// The reason why an admin request to a node failed. The field `address` is the node's `host:port`, before name
/// resolution.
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
        /// Why the outcome is unknown, for example the error of the connection.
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
    /// The node runs an incompatible version of Margay. Use a client of the same version as the cluster.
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
    /// The node refused the request. Some refusals leave the outcome unknown; see [`OperatorError::conclusion`].
    ///
    /// The client also produces this error itself, with the refusal `BadRequest`, if the node is too old to know the
    /// request. The request is then not sent.
    #[error("{address}: refused: {refusal}")]
    Refused {
        /// The node that was asked.
        address: String,
        /// The reason for the refusal.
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
    /// Returns what this error implies about the request: it was refused, was not carried out, or may have been carried
    /// out.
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
    /// later. Examples are an election in progress, a node that is starting, a host name that does not resolve yet, and
    /// `OutcomeUnknown`. Returns `false` for `TimedOut`.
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
