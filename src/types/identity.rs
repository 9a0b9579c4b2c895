//! Defines the 128-bit ids of clients, clusters and data directories, and the globally unique id of a replica.

use crate::{GroupId, ReplicaNumber};
use core::fmt;

/// Defines a newtype over 16 bytes, with the given documentation and name.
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

        /// Formats the first four bytes in hexadecimal, as in `1a2b-3c4d`. That is enough for a person to tell ids
        /// apart.
        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                let [a, b, c, d, ..] = self.0;
                write!(formatter, "{a:02x}{b:02x}-{c:02x}{d:02x}")
            }
        }
    };
}

identity! {
    /// The id under which a client opens a session. A client chooses one random id, and derives from it a different id
    /// for each of its sessions.
    ///
    /// A command may instead carry an *idempotency key*, which the caller chooses so that a retry is not executed
    /// twice. Such a command has a session of its own, whose `ClientId` is a hash of the key.
    ClientId
}
identity! {
    /// The id of a cluster. It is a hash of the cluster's initial configuration: its name and its first nodes. Clusters
    /// with the same id therefore began with the same configuration.
    ClusterId
}
identity! {
    /// The id of a node's data directory, assigned when the directory is formatted. A node that has lost its disk gets
    /// a new `Incarnation`, but a restart does not change it.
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
