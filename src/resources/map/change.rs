//! Defines the event that a map sends to the sessions that watch a key.

use crate::shared_bytes::{whole, whole_or_none};
use alloc::borrow::{Cow, ToOwned};
use alloc::vec::Vec;
use margay_machine::EVENT_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// The maximum size of an encoded change, apart from its key and value.
const OVERHEAD_BYTES: usize = 32;

/// The maximum combined size of key and value that fits into an event.
pub(super) const EVENT_PAYLOAD_BYTES_MAX: usize = EVENT_BYTES_MAX - OVERHEAD_BYTES;

/// A change of a key that a session watches. A session gets each change once, however many of its watches cover it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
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
        /// The version of the deletion, which is the serial number of the log entry that removed the key.
        version: u64,
    },
    /// A change that is not described, because its key is too long for an event. The watcher must query the map to find
    /// out what has changed, as after lost events.
    Untold {
        /// The version of the change.
        version: u64,
    },
}

impl Change {
    /// Returns the version of the change.
    #[must_use]
    pub const fn version(&self) -> u64 {
        let (Self::Put { version, .. } | Self::Deleted { version, .. } | Self::Untold { version }) =
            self;
        *version
    }

    /// Builds the event for a key's new value, or for its deletion if the value is `None`. The event for a put reuses
    /// the buffers of `last_put`.
    pub(super) fn build<'a>(
        (new_key, new_value): (&[u8], Option<&[u8]>),
        new_version: u64,
        last_put: &'a mut Option<Self>,
    ) -> Cow<'a, Self> {
        let Some(value_space) = EVENT_PAYLOAD_BYTES_MAX.checked_sub(new_key.len()) else {
            return Cow::Owned(Self::Untold {
                version: new_version,
            });
        };
        let Some(new_value) = new_value else {
            let (key, version) = (new_key.to_vec(), new_version);
            return Cow::Owned(Self::Deleted { key, version });
        };
        let put = last_put.get_or_insert_with(|| Self::Put {
            key: Vec::new(),
            version: 0,
            value: None,
        });
        let Self::Put {
            key,
            version,
            value,
        } = put
        else {
            unreachable!("only puts are kept");
        };
        new_key.clone_into(key);
        *version = new_version;
        match new_value.len() <= value_space {
            true => new_value.clone_into(value.get_or_insert_default()),
            false => *value = None,
        }
        Cow::Borrowed(put)
    }
}
