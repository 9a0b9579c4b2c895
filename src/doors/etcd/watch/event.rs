//! A watch event, which is encoded once and shared by all watchers that receive it.

use crate::etcd::protocol::messages::{self, EncodedEvent, KeyValue};
use bytes::Bytes;
use prost::Message;

const PUT: i32 = 0;
const DELETE: i32 = 1;

/// The kind of a placeholder event. It stands for a change to an unwatched key whose value would have needed a further
/// request to fetch. It has only the key and the revision, and is never sent to a client.
pub(super) const OMITTED: i32 = -1;

#[derive(Clone)]
pub(super) struct Event {
    pub(super) kind: i32,
    pub(super) key: Bytes,
    pub(super) revision: u64,
    /// The length of the new or the previous value, whichever is longer. It is `usize::MAX` for a placeholder.
    pub(super) value_bytes: usize,
    encoded: EncodedEvent,
    /// The offset in `encoded` at which the key's previous version begins. That is the last field, so it can be cut
    /// off.
    previous_at: usize,
}

impl Event {
    /// Creates the event for a change. A `pair` with version 0 stands for a deletion.
    pub(super) fn new(pair: KeyValue, previous: Option<KeyValue>) -> Self {
        let kind = if pair.version == 0 { DELETE } else { PUT };
        // Copy the key, so that the event does not keep the whole response from the store in memory.
        let key = Bytes::copy_from_slice(&pair.key);
        let revision = pair.mod_revision.cast_unsigned();
        let value_bytes = previous
            .as_ref()
            .map_or(0, |it| it.value.len())
            .max(pair.value.len());
        let mut message = messages::Event {
            kind,
            kv: Some(pair),
            prev_kv: None,
        };
        let previous_at = message.encoded_len();
        message.prev_kv = previous;
        Self {
            kind,
            key,
            revision,
            value_bytes,
            encoded: EncodedEvent::of(&message),
            previous_at,
        }
    }

    pub(super) fn omitted(key: &[u8], revision: u64) -> Self {
        Self {
            kind: OMITTED,
            key: Bytes::copy_from_slice(key),
            revision,
            value_bytes: usize::MAX,
            encoded: EncodedEvent::default(),
            previous_at: 0,
        }
    }

    /// Returns the memory that the event uses.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.encoded.encoded_len()
    }

    /// Returns the encoded event. `has_previous` says whether to keep the key's previous version in it.
    pub(super) fn into_encoded(self, has_previous: bool) -> EncodedEvent {
        match has_previous {
            true => self.encoded,
            false => self.encoded.cut(self.previous_at),
        }
    }

    #[cfg(test)]
    pub(super) fn put(key: &'static str, value: Bytes, revision: u64) -> Self {
        let pair = KeyValue {
            key: key.into(),
            value,
            version: 1,
            mod_revision: revision.cast_signed(),
            ..KeyValue::default()
        };
        Self::new(pair, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watcher_gets_the_previous_version_only_if_it_asks() {
        for (version, kind) in [(0, DELETE), (2, PUT)] {
            let pair = |version| KeyValue {
                key: "a".into(),
                value: vec![7; 300].into(),
                version,
                ..KeyValue::default()
            };
            let event = Event::new(pair(version), Some(pair(1)));
            for prev_kv in [None, Some(pair(1))] {
                let sent = event.clone().into_encoded(prev_kv.is_some()).decoded();
                assert_eq!(
                    sent,
                    messages::Event {
                        kind,
                        kv: Some(pair(version)),
                        prev_kv
                    }
                );
            }
        }
    }
}
