//! Defines the result codes of responses and of the hello (the handshake of a connection).
//!
//! A client must be able to handle codes that later versions add. For that reason, the range of a code's number shows
//! what is known about the outcome. An unknown code is decoded as the fallback for its range, also called the
//! *nearest code*:
//!
//! | numbers | meaning | fallback [`Code`] |
//! | --- | --- | --- |
//! | 0 | success | |
//! | 1..=99 | the request was refused | `BadRequest`, which is not retried |
//! | 100..=199 | the session does not exist, or has ended | `SessionExpired` |
//! | 200..=299 | the outcome is final, but no output is available | `OutputGone` |
//! | 300..=399 | the outcome is not known yet: retry | `LeadershipLost`, without a leader |
//! | 400..=499 | the hello was refused, or access was denied | `VersionRefused` |
//!
//! A code in 1..=99 means that the request changed nothing. The exception is `NotReady`: an operator's request may get
//! it after starting a change.

use crate::error::WireError;

macro_rules! codes {
    ($($(#[doc = $about:literal])* $name:ident = $number:literal, $text:literal;)*) => {
        /// The result code of a request or of a hello.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        #[non_exhaustive]
        pub enum Code {
            $($(#[doc = $about])* $name = $number,)*
        }

        impl Code {
            /// All codes, in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Returns the code with this number.
            ///
            /// # Errors
            /// Returns `BadNumber` if this version does not know the number.
            pub fn from_number(number: u16) -> Result<Self, WireError> {
                match number {
                    $($number => Ok(Self::$name),)*
                    _ => Err(WireError::BadNumber { what: "code", number: u64::from(number) }),
                }
            }

            /// Returns the description of this code for error messages.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

codes! {
    /// The request succeeded, and its output follows.
    Done = 0, "done";

    /// This replica is not the group's leader. The refusal may name the leader.
    NotLeader = 1, "not the leader";
    /// The node cannot answer the request yet, so retry it. For example, a new leader has not applied an entry of
    /// its term, or a replica lags behind. An operator's request also gets this code if it has started a change
    /// that is not finished yet.
    NotReady = 2, "not ready";
    /// The group is overloaded. It refuses new requests, so that it stays fast for those that it has accepted.
    Overloaded = 3, "overloaded";
    /// The session has reached its limit of unacknowledged commands or outputs.
    WindowFull = 4, "window full";
    /// Earlier commands of the session are missing. The refusal names the sequence number from which to resend.
    NextIs = 5, "earlier commands are missing";
    /// The command exceeds the size limit, which the refusal names.
    CommandTooLarge = 6, "command too large";
    /// The operation (a command or a query) is unknown to the active version of the state machine, or cannot be
    /// decoded. A query that panics also gets this code.
    BadOperation = 7, "unknown or malformed operation, or one that is nested too deeply, or its \
        version is not in force yet: see `margay upgrade status`";
    /// The node has no replica of the group.
    UnknownGroup = 8, "unknown group";
    /// The group lacks disk space or memory for the request, for example because the disks of a quorum are almost
    /// full.
    NoSpace = 9, "no space";
    /// The request is malformed, or the server or its cluster version does not support it.
    BadRequest = 10, "malformed request";
    /// The request's *attachment* is unknown. An attachment is the number that identifies a session on one
    /// connection.
    UnknownAttachment = 11, "unknown attachment";
    /// A client numbers its attempts to open a session, and a later attempt has already succeeded.
    ///
    /// The code has a second meaning for a command with an idempotency key: the key is in use for a different
    /// command.
    AttemptTooLow = 12, "a later attempt has replaced this one";
    /// A limit on the number of sessions is reached, for example that of the group or of the connection.
    TooManySessions = 13, "too many sessions";
    /// The node does not belong to a cluster yet. This code also refuses a request for a forced recovery that names
    /// a different cluster.
    NotFormed = 14, "the node belongs to no cluster yet";
    /// The keyspace or other object that the request names does not exist.
    NotFound = 15, "it does not exist, or was deleted";

    /// The group does not know the session. For example, it was never opened, or the group has since been recovered
    /// by force.
    UnknownSession = 100, "unknown session";
    /// The session has expired, usually because the group heard nothing from the client for the session's timeout.
    SessionExpired = 101, "session expired";
    /// The same client has opened another session in place of this one.
    SessionReplaced = 102, "session replaced";
    /// The client has closed the session.
    SessionClosed = 103, "session closed";

    /// The command was applied, but its output is no longer stored, usually because the client has acknowledged it.
    OutputGone = 200, "the output is no longer kept";
    /// An operator skipped the command, or its client abandoned it. The command was not applied, and never will be.
    Skipped = 201, "given up by its client or an operator";
    /// The command was applied or the query was evaluated, but the output exceeds the size limit.
    OutputTooLarge = 202, "the output is too large";

    /// This replica appended the command, but then lost its leadership. The next leader knows the outcome.
    LeadershipLost = 300, "leadership was lost before the outcome was known";
    /// The group's state machine has stopped. The group applies no committed entries until the machine is repaired.
    StoppedMachine = 301, "the group's machine has stopped";

    /// The two sides have no protocol version in common.
    VersionRefused = 400, "no protocol version in common";
    /// The node does not belong to the cluster that the hello names.
    OtherCluster = 401, "another cluster";
    /// The sender of the hello has reached a different node than it expected. Nodes are identified by the ids of
    /// their data directories.
    OtherNode = 402, "another node";
    /// The cluster does not know the node that sent the hello.
    ///
    /// In the response to a request, this code instead means that access is denied (`Refusal::DENIED`).
    UnknownPeer = 403, "unknown peer";
    /// The node does not have the shard that the hello asks for.
    UnknownShard = 404, "unknown shard";
    /// The node has reached its limit of connections.
    TooManyConnections = 405, "too many connections";
    /// The maximum frame size in the hello is lower than the protocol requires.
    FrameTooSmall = 406, "largest frame too small";
    /// The hello arrived in plain text, but the node requires TLS.
    TlsRequired = 407, "TLS: the node requires TLS, and this connection is in plain text";
    /// The sender started a TLS handshake, but the node does not use TLS.
    TlsOff = 408, "TLS: `security.mode` is off at the node, and this connection has TLS";
    /// The certificate of the connecting node does not name the cluster.
    NotANode = 409, "TLS: the certificate is not that of a node of this cluster";
    /// The certificate of the connecting node does not name the host that the cluster has recorded for that node.
    WrongHost = 410, "TLS: the certificate does not name the host that the cluster has for its node";
    /// The sender has a *twin*: another process that uses the same data directory, or a copy of it. The twin is
    /// already connected, and still responds.
    TwinConnected = 411, "another process of this node is connected";
    /// The sender runs on an outdated data directory. The command `margay node move` has moved the node to a copy
    /// of that directory.
    MovedAway = 412, "the node was moved to another data directory";
}

impl Code {
    /// Returns the number that represents this code on the wire.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_round_trip_and_their_numbers_ascend() {
        for code in Code::ALL {
            assert_eq!(Code::from_number(code.number()), Ok(*code));
        }
        assert!(
            Code::ALL
                .windows(2)
                .all(|pair| pair[0].number() < pair[1].number())
        );
    }

    #[test]
    fn an_unknown_number_is_refused() {
        assert_eq!(
            Code::from_number(99),
            Err(WireError::BadNumber {
                what: "code",
                number: 99
            })
        );
    }
}
