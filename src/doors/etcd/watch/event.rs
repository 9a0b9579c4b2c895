//! A watch event, which is encoded once and shared by all watchers that receive it.

use crate::etcd::protocol::messages::{self, EncodedEvent, KeyValue};
use bytes::Bytes;
use prost::Message;

/// etcd's event type for a put.
const PUT: i32 = 0;
/// etcd's event type for a deletion.
const DELETE: i32 = 1;

/// The kind of a placeholder event, which has only a key and a revision and is never sent to a client. It replaces a
/// change with a long value that is not needed, so that the value does not have to be fetched.
pub(super) const OMITTED: i32 = -1;

#[derive(Clone)]
pub(super) struct Event {
    pub(super) kind: i32,
    pub(super) key: Bytes,
    pub(super) revision: u64,
    /// The length of the new or the previous value, whichever is longer. It is `usize::MAX` for a placeholder.
    pub(super) value_bytes: usize,
    encoded: EncodedEvent,
    /// The offset in `encoded` of the field `prev_kv`. That field comes last, so truncating at this offset removes it.
    prev_kv_offset: usize,
}

impl Event {
    /// Creates the event for a change. `pair` and `previous` are the key's state after and before the change. If
    /// `pair.version` is 0, the key was deleted.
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
        let prev_kv_offset = message.encoded_len();
        message.prev_kv = previous;
        Self {
            kind,
            key,
            revision,
            value_bytes,
            encoded: EncodedEvent::from_event(&message),
            prev_kv_offset,
        }
    }

    /// Creates a placeholder event (see `OMITTED`).
    pub(super) fn omitted(key: &[u8], revision: u64) -> Self {
        Self {
            kind: OMITTED,
            key: Bytes::copy_from_slice(key),
            revision,
            value_bytes: usize::MAX,
            encoded: EncodedEvent::default(),
            prev_kv_offset: 0,
        }
    }

    /// Returns the approximate memory that the event uses.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + self.encoded.encoded_len()
    }

    /// Returns the encoded event. It includes the field `prev_kv` only if `with_previous` is true.
    pub(super) fn into_encoded(self, with_previous: bool) -> EncodedEvent {
        match with_previous {
            true => self.encoded,
            false => self.encoded.truncated(self.prev_kv_offset),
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
