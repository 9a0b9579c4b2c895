//! Defines the fields that later protocol versions have added to the cluster map. Clients use that map to find nodes
//! and groups.
//!
//! A decoder rejects trailing bytes, so a server cannot simply append new fields: older clients would fail. Instead,
//! the client says how many additional fields it wants. It asks for the fields of the protocol version that both sides
//! speak.
//!
//! * The request is empty if the client wants no additional fields. Otherwise it holds the zero-based position of the
//!   last field that the client wants.
//! * The answer is the `Map`, followed by the requested fields in order.
//!
//! To add a field, append a row to the `fields!` table below, and set the field in the server code that answers the
//! request.

use super::encoding::{decode, encode, take};
use super::map::Map;
use super::slots::KeyspaceSlots;
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout;
use margay_types::{History, Rules};

/// The name by which decoding errors refer to the answer.
const ANSWER: &str = "operator answer";

/// Defines `ClusterMap` and its encoding. Each row has the form `name: Type = first protocol version`.
macro_rules! fields {
    ($($(#[doc = $text:literal])* $name:ident: $field:ty = $since:expr;)*) => {
        /// The cluster map, with all fields that later protocol versions have added. A field that was not requested has
        /// its default value.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct ClusterMap {
            /// The part of the map that every protocol version has.
            pub map: Map,
            $($(#[doc = $text])* pub $name: $field,)*
        }

        /// For each additional field, the first protocol version that has it.
        const SINCE: &[Rules] = &[$($since),*];

        impl ClusterMap {
            /// Appends the encoded map to `out`, with only the additional fields that `fields` requests.
            ///
            /// # Errors
            /// Returns `BadBody` if serde refuses a value, which does not happen for these types.
            pub fn encode(&self, out: &mut Vec<u8>, fields: MapFields) -> Result<(), WireError> {
                encode(out, &self.map)?;
                let mut wanted = 0..fields.0;
                $(if wanted.next().is_some() {
                    encode(out, &self.$name)?;
                })*
                Ok(())
            }

            /// Decodes a cluster map from `output`, the payload of the response. `fields` must be the value that was
            /// requested.
            ///
            /// # Errors
            /// Fails if the bytes do not decode, or if they have more or fewer fields than were requested.
            pub fn decode(output: &[u8], fields: MapFields) -> Result<Self, WireError> {
                let (map, mut rest) = take::<Map>(ANSWER, output)?;
                let (mut whole, mut wanted) = (Self::from(map), 0..fields.0);
                $(if wanted.next().is_some() {
                    (whole.$name, rest) = take(ANSWER, rest)?;
                })*
                layout::end(ANSWER, rest)?;
                Ok(whole)
            }
        }

        impl From<Map> for ClusterMap {
            fn from(map: Map) -> Self {
                Self { map, $($name: Default::default(),)* }
            }
        }
    };
}

fields! {
    /// For each keyspace (a named set of groups) that spreads its keys over its groups: which group serves which hash
    /// slots. Sorted by keyspace name.
    slots: Vec<KeyspaceSlots> = Rules::SLOTS;
    /// Whether the node has answered without confirmation from a quorum of group 0 (the metadata group). The map may
    /// then be arbitrarily old.
    is_unconfirmed: bool = Rules::MEMBERS;
    /// The *history* of group 0 when the map was read: the list of the times that an operator forced it to continue
    /// without its quorum. A map with a later history is newer, even if the other map has a greater `Map::version`.
    history: Option<History> = Rules::TRUST;
    /// Whether the answering node lacks a connection to some other node. If so, the other nodes may have been forced to
    /// continue without it, and it would not know.
    misses_nodes: bool = Rules::TRUST;
}

/// A request for the cluster map. It holds the number of additional fields of [`ClusterMap`] that are to follow the
/// [`Map`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MapFields(u8);

impl MapFields {
    /// Returns a request for all fields that a server with the given protocol version has.
    #[must_use]
    pub fn of_protocol(protocol: u16) -> Self {
        let supported = SINCE.iter().take_while(|since| since.number() <= protocol);
        Self(u8::try_from(supported.count()).expect("the table is short"))
    }

    /// Appends the request to `out`, as a frame with the request number `number`. The body is empty for zero fields,
    /// and otherwise holds the count of fields minus 1.
    pub fn write_request(self, out: &mut Vec<u8>, number: u64) {
        let mut frame = FrameWriter::begin(out, FrameKind::Map, number);
        if let Some(last_field) = self.0.checked_sub(1) {
            encode(frame.body(), &u32::from(last_field)).expect("a number can be encoded");
        }
        frame.finish();
    }

    /// Decodes the body of a `Map` frame. Fails if it requests a field that this version does not have.
    pub(super) fn read_request(body: &[u8]) -> Result<Self, WireError> {
        if body.is_empty() {
            return Ok(Self(0));
        }
        let last_field: u32 = decode("operator request", body)?;
        match u8::try_from(last_field) {
            Ok(last_field) if usize::from(last_field) < SINCE.len() => Ok(Self(last_field + 1)),
            Ok(_) | Err(_) => Err(WireError::BadNumber {
                what: "field of the map",
                number: u64::from(last_field),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request names only a count of fields, so the table must be sorted by protocol version.
    #[test]
    fn the_fields_are_sorted_by_protocol_version() {
        assert!(SINCE.is_sorted());
        let newest = MapFields::of_protocol(Rules::NEWEST.number());
        assert_eq!(usize::from(newest.0), SINCE.len());
    }
}
