//! The result codes of answers.
//!
//! The range of a code says what is known, so that a client can handle codes of later versions:
//!
//! | numbers | meaning | a code that is not in [`Code`] is read as |
//! | --- | --- | --- |
//! | 0 | done | |
//! | 1..=99 | refused at the door: this request changed nothing | `BadRequest`, which is not tried again |
//! | 100..=199 | the session is not, or no longer, there | `SessionExpired` |
//! | 200..=299 | the command is decided, but its output cannot be had | `OutputGone` |
//! | 300..=399 | not decided yet: ask again | `LeadershipLost`, without a leader |
//! | 400..=499 | the hello was refused | `VersionRefused` |
//!
//! Programs match [`Code`] without a wildcard, so it is closed. [`AnyCode`] has the same codes and all that are added.
//! Both come from one table, so a number that is given twice does not compile.

use crate::error::WireError;

macro_rules! codes {
    (
        closed { $($(#[doc = $about:literal])* $name:ident = $number:literal, $text:literal;)* }
        added { $(
            $(#[doc = $added_about:literal])* $(#[cfg($only:meta)])?
            $added:ident = $added_number:literal, $added_text:literal;
        )* }
    ) => {
        /// The result of a request or of a hello. No code is added here: see [`AnyCode`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum Code {
            $($(#[doc = $about])* $name = $number,)*
        }

        /// Any result that this version knows: those of [`Code`], and those that were added.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u16)]
        #[non_exhaustive]
        pub enum AnyCode {
            $($(#[doc = $about])* $name = $number,)*
            $($(#[doc = $added_about])* $(#[cfg($only)])? $added = $added_number,)*
        }

        impl Code {
            /// All codes, in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The code with this number.
            ///
            /// # Errors
            /// `BadNumber` if it is not one of these.
            pub fn from_number(number: u16) -> Result<Self, WireError> {
                match number {
                    $($number => Ok(Self::$name),)*
                    _ => Err(WireError::BadNumber { what: "code", number: u64::from(number) }),
                }
            }

            /// The same code in the type that grows.
            #[must_use]
            pub const fn any(self) -> AnyCode {
                match self {
                    $(Self::$name => AnyCode::$name,)*
                }
            }
        }

        impl AnyCode {
            /// All codes.
            pub const ALL: &'static [Self] = &[$(Self::$name,)* $($(#[cfg($only)])? Self::$added,)*];

            /// The code with this number, if this version knows it.
            #[must_use]
            pub const fn from_number(number: u16) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    $($(#[cfg($only)])? $added_number => Some(Self::$added),)*
                    _ => None,
                }
            }

            /// The words for it in messages.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                    $($(#[cfg($only)])? Self::$added => $added_text,)*
                }
            }
        }
    };
}

codes! {
    closed {
        /// Done; the output follows.
        Done = 0, "done";

        /// This replica does not lead the group; a hint says who might.
        NotLeader = 1, "not the leader";
        /// The leader has not applied an entry of its term yet, or a replica is behind: ask again.
        NotReady = 2, "not ready";
        /// Refused to keep the group fast for what it has accepted.
        Overloaded = 3, "overloaded";
        /// The session has as much in flight as it may.
        WindowFull = 4, "window full";
        /// Commands are missing before this one; send from the number told.
        NextIs = 5, "earlier commands are missing";
        /// The command is larger than the group takes.
        CommandTooLarge = 6, "command too large";
        /// The machine has no such operation in the version in force, or its bytes do not decode.
        BadOperation = 7, "unknown or malformed operation, or one that is nested too deeply, or its \
            version is not in force yet: see `margay upgrade status`";
        /// No such group here.
        UnknownGroup = 8, "unknown group";
        /// The disks of a quorum are almost full.
        NoSpace = 9, "no space";
        /// The request breaks the format.
        BadRequest = 10, "malformed request";
        /// The attachment's number means nothing on this connection.
        UnknownAttachment = 11, "unknown attachment";
        /// An open with a lower attempt number than one before.
        AttemptTooLow = 12, "a later attempt has replaced this one";
        /// The group, or the connection, has as many sessions as it may.
        TooManySessions = 13, "too many sessions";
        /// This node belongs to no cluster yet.
        NotFormed = 14, "the node belongs to no cluster yet";
        /// No such keyspace, or no such thing of whatever the request names.
        NotFound = 15, "it does not exist, or was deleted";

        /// Never opened, or of another incarnation of the group.
        UnknownSession = 100, "unknown session";
        /// The client was not heard from for the session's timeout.
        SessionExpired = 101, "session expired";
        /// The same client opened another session, or bound this one to another connection.
        SessionReplaced = 102, "session replaced";
        /// The client closed it.
        SessionClosed = 103, "session closed";

        /// Applied; the output was acknowledged before and is kept no longer.
        OutputGone = 200, "the output is no longer kept";
        /// An operator put the command out of the way; it was never applied and never will be.
        Skipped = 201, "given up by its client or an operator";
        /// Applied, or answered; the output is above the limit.
        OutputTooLarge = 202, "the output is too large";

        /// Appended here, but this replica leads no longer: the next leader knows.
        LeadershipLost = 300, "leadership was lost before the outcome was known";
        /// The group's machine stopped; what is committed waits for an operator.
        StoppedMachine = 301, "the group's machine has stopped";

        /// No protocol version in common.
        VersionRefused = 400, "no protocol version in common";
        /// The node belongs to another cluster.
        OtherCluster = 401, "another cluster";
        /// Another data directory answers at this address.
        OtherNode = 402, "another node";
        /// The cluster does not know the sender.
        UnknownPeer = 403, "unknown peer";
        /// The node has no such shard.
        UnknownShard = 404, "unknown shard";
        /// The node has as many connections as it may.
        TooManyConnections = 405, "too many connections";
        /// The sender's largest frame is below what the protocol needs.
        FrameTooSmall = 406, "largest frame too small";
    }
    added {
        /// The hello came in plain text, and the node requires TLS.
        TlsRequired = 407, "TLS: the node requires TLS, and this connection is in plain text";
        /// A handshake of TLS came, and the node does not use it.
        TlsOff = 408, "TLS: `security.mode` is off at the node, and this connection has TLS";
        /// The certificate of a peer does not name the cluster.
        NotANode = 409, "TLS: the certificate is not that of a node of this cluster";
        /// The certificate of a peer does not name the host that the cluster has for it.
        WrongHost = 410, "TLS: the certificate does not name the host that the cluster has for its node";
        /// Another process with the sender's data directory is connected, and still answers.
        TwinConnected = 411, "another process of this node is connected";
        /// `node move` has put a copy of the sender's data directory in its place.
        MovedAway = 412, "the node was moved to another data directory";
        /// Lets the tests of this crate take the way of an added code.
        #[cfg(test)]
        Example = 499, "an example";
    }
}

impl Code {
    /// The number on the wire.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The words for it in messages.
    #[must_use]
    pub const fn text(self) -> &'static str {
        self.any().text()
    }
}

impl AnyCode {
    /// The number on the wire.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_comes_back_as_its_code_and_numbers_ascend() {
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
