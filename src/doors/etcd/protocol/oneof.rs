//! Decodes protobuf messages that have a `oneof`.
//!
//! The door declares the alternatives of a `oneof` as separate fields. If a message has several of them on the wire,
//! protobuf says that only the last one counts. The decoder that `prost` derives would keep them all.

use bytes::Bytes;
use prost::DecodeError;
use prost::encoding::{DecodeContext, decode_key};

/// Gives access to the fields of a message by their tags.
pub(in crate::etcd) trait Fields {
    /// The tags of the alternatives of the message's `oneof`. The list is empty if there is no `oneof`.
    const ALTERNATIVES: &[u32];

    /// Sets a field to its default value.
    fn clear_field(&mut self, tag: u32);
}

/// Remembers which alternative a message has, while the message is decoded.
#[derive(Default)]
pub(super) struct Alternative(Option<u32>);

impl Alternative {
    /// Called before the field `tag` is decoded into `message`. If the field is an alternative, removes the other one
    /// that the message may have.
    pub(super) fn choose<M: Fields>(&mut self, message: &mut M, tag: u32) {
        if M::ALTERNATIVES.contains(&tag)
            && let Some(earlier) = self.0.replace(tag).filter(|it| *it != tag)
        {
            message.clear_field(earlier);
        }
    }
}

/// Decodes a message, and keeps only the last alternative of its `oneof`. Nested messages are decoded by `prost`.
pub(super) fn decode<M: prost::Message + Fields + Default>(
    mut bytes: Bytes,
) -> Result<M, DecodeError> {
    let (mut message, mut alternative) = (M::default(), Alternative::default());
    while !bytes.is_empty() {
        let (tag, wire_type) = decode_key(&mut bytes)?;
        alternative.choose(&mut message, tag);
        message.merge_field(tag, wire_type, &mut bytes, DecodeContext::default())?;
    }
    Ok(message)
}
