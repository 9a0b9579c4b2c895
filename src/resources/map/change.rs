//! The event of a map.

use crate::shared_bytes::{whole, whole_or_none};
use alloc::borrow::{Cow, ToOwned};
use alloc::vec::Vec;
use margay_machine::EVENT_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// The most that an encoded change has besides its key and value.
const OVERHEAD_BYTES: usize = 32;

/// The most bytes of key and value that fit into an event.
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
        /// The serial number of the entry that removed it.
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

    /// The change of a key to this value, or to none. A put uses the memory of `last_put` again.
    pub(super) fn of<'a>(
        (new_key, new_value): (&[u8], Option<&[u8]>),
        new_version: u64,
        last_put: &'a mut Option<Self>,
    ) -> Cow<'a, Self> {
        let Some(space) = EVENT_PAYLOAD_BYTES_MAX.checked_sub(new_key.len()) else {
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
        match new_value.len() <= space {
            true => new_value.clone_into(value.get_or_insert_default()),
            false => *value = None,
        }
        Cow::Borrowed(put)
    }
}
