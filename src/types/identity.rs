//! Defines the 128-bit ids of clients, clusters and data directories, and the globally unique id of a replica.

use crate::{GroupId, ReplicaNumber};
use core::fmt;

macro_rules! identity {
    ($(#[$documentation:meta])* $name:ident) => {
        $(#[$documentation])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
        #[repr(transparent)]
        pub struct $name([u8; 16]);

        impl $name {
            /// The id with all bytes zero, which means "unknown" or "any".
            pub const ZERO: Self = Self([0; 16]);

            /// Wraps the 16 bytes of an encoded id.
            #[must_use]
            pub const fn new(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            /// Returns the 16 bytes of the id, for encoding.
            #[must_use]
            pub const fn bytes(self) -> [u8; 16] {
                self.0
            }

            /// Returns whether this is the zero id, which means "unknown" or "any".
            #[must_use]
            pub fn is_zero(self) -> bool {
                self.0 == [0; 16]
            }
        }

        /// Formats the first four bytes as eight hexadecimal digits with a dash, which is enough for a person to tell
        /// ids apart.
        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                let [a, b, c, d, ..] = self.0;
                write!(formatter, "{a:02x}{b:02x}-{c:02x}{d:02x}")
            }
        }
    };
}

identity! {
    /// The id under which a client opens a session. A client chooses a random id, and derives a different id from it
    /// for each of its sessions. A session for an idempotency key uses the hash of that key instead.
    ClientId
}
identity! {
    /// The id of a cluster: the hash of its initial configuration (its name and its first nodes). Equal ids therefore
    /// mean the same initial configuration.
    ClusterId
}
identity! {
    /// The id of a node's data directory, assigned when the directory is formatted. A node that has lost its disk gets
    /// a new incarnation.
    Incarnation
}

/// The permanent id of one replica. It includes the id of the data directory, so a node that comes back with an empty
/// disk has different replica ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The id of the data directory that holds the replica.
    pub incarnation: Incarnation,
    /// The group to which the replica belongs.
    pub group: GroupId,
    /// The replica's number in the group's configuration.
    pub number: ReplicaNumber,
}
