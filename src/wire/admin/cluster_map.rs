//! The map with the fields that were added to it.
//!
//! ```text
//!   request   │ nothing, or the number of fields minus 1 │
//!   answer    │ Map │ first field │ second field │ ...          as many as were asked for
//! ```
//!
//! No reader accepts bytes that it does not know, so a client says how many fields it wants: those of the protocol that
//! both sides speak. A new field is a row at the end of the table, which the shard fills when it answers.

use super::encoding::{decode, encode, take};
use super::map::Map;
use super::slots::KeyspaceSlots;
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use crate::layout;
use margay_types::{History, Rules};

const ANSWER: &str = "operator answer";

macro_rules! fields {
    ($($(#[doc = $text:literal])* $name:ident: $field:ty = $since:expr;)*) => {
        /// The map with all that was added to it. A field that was not asked for has its default.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct ClusterMap {
            /// What every version sends.
            pub map: Map,
            $($(#[doc = $text])* pub $name: $field,)*
        }

        /// For each field, the first protocol that has it.
        const SINCE: &[Rules] = &[$($since),*];

        impl ClusterMap {
            /// Appends the output of the answer to a request for these fields.
            ///
            /// # Errors
            /// `BadBody` when serde refuses a value, which does not happen for these types.
            pub fn encode(&self, out: &mut Vec<u8>, fields: MapFields) -> Result<(), WireError> {
                encode(out, &self.map)?;
                let mut wanted = 0..fields.0;
                $(if wanted.next().is_some() {
                    encode(out, &self.$name)?;
                })*
                Ok(())
            }

            /// Reads that output.
            ///
            /// # Errors
            /// When the bytes do not decode, or have other fields than these.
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
    /// The slots of the keyspaces whose keys are spread, by name.
    slots: Vec<KeyspaceSlots> = Rules::SLOTS;
    /// Whether the node has answered without word from a quorum of group 0. Then the map may be of any age.
    is_unconfirmed: bool = Rules::MEMBERS;
    /// The recoveries of group 0 that the map has passed. A later history outranks a greater version.
    history: Option<History> = Rules::TRUST;
    /// Whether the node lacks a connection to another one. Then a recovery may have given it up without its knowledge.
    misses_nodes: bool = Rules::TRUST;
}

/// A request for the map: how many fields of [`ClusterMap`] shall follow the [`Map`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MapFields(u8);

impl MapFields {
    /// The fields that a server of this protocol has.
    #[must_use]
    pub fn of_protocol(protocol: u16) -> Self {
        let known = SINCE.iter().take_while(|since| since.number() <= protocol);
        Self(u8::try_from(known.count()).expect("the table is short"))
    }

    /// Appends the frame of the request.
    pub fn write_request(self, out: &mut Vec<u8>, number: u64) {
        let mut frame = FrameWriter::begin(out, FrameKind::Map, number);
        if let Some(last) = self.0.checked_sub(1) {
            encode(frame.body(), &u32::from(last)).expect("a number can be encoded");
        }
        frame.finish();
    }

    /// Reads the body of that frame. A field that this version does not have is an error.
    pub(super) fn read_request(body: &[u8]) -> Result<Self, WireError> {
        if body.is_empty() {
            return Ok(Self(0));
        }
        let last: u32 = decode("operator request", body)?;
        match u8::try_from(last) {
            Ok(last) if usize::from(last) < SINCE.len() => Ok(Self(last + 1)),
            Ok(_) | Err(_) => Err(WireError::BadNumber {
                what: "field of the map",
                number: u64::from(last),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A field out of order would be asked of servers that lack it, or never be asked for.
    #[test]
    fn the_fields_of_a_protocol_are_the_first_of_the_table() {
        assert!(SINCE.is_sorted());
        let newest = MapFields::of_protocol(Rules::NEWEST.number());
        assert_eq!(usize::from(newest.0), SINCE.len());
    }
}
