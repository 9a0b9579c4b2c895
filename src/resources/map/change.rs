//! The event of a map.

use crate::shared_bytes::{whole, whole_or_none};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A change of a key that a session watches. A session gets each change once, however many of its watches cover it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The key has a new value.
    Put {
        /// The key.
        #[serde(serialize_with = "whole")]
        key: Vec<u8>,
        /// The version of the value.
        version: u64,
        /// The value; `None` if it does not fit into an event of 64 KiB.
        #[serde(serialize_with = "whole_or_none")]
        value: Option<Vec<u8>>,
    },
    /// The key was removed.
    Deleted {
        /// The key.
        #[serde(serialize_with = "whole")]
        key: Vec<u8>,
        /// The index of the entry that removed it.
        version: u64,
    },
    /// A key has changed that does not fit into an event itself. Catch up as after lost events.
    Untold {
        /// The version of the change.
        version: u64,
    },
}

impl Change {
    /// The version of the change.
    #[must_use]
    pub const fn version(&self) -> u64 {
        let (Self::Put { version, .. } | Self::Deleted { version, .. } | Self::Untold { version }) =
            self;
        *version
    }
}
