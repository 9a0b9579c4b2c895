//! Encodes a group's settings, which are the parameters that affect the result of applying an entry.
//!
//! All replicas must compute the same results, but different binaries may have different constants. So each group
//! stores its settings: in the record of its creation, in every entry that changes them, and in every checkpoint
//! (snapshot).
//!
//! One setting is the cluster version, which the code calls the *rules*. It is the version of Margay's own behaviour.
//! Groups at `Rules::FIRST` were created without stored settings. Their checkpoints contain only the limits, and the
//! state machine's version and options. The maximum output sizes come from the binary's constants.
//!
//! ```text
//!  0        32          34                 36                    40
//!  | limits | rules u16 | output count u16 | machine version u32 | output limits ... | options ...
//!
//!  each output limit:  operation u16 | zero u16 | maximum bytes u32
//! ```
//!
//! The list of output limits has one element for each command. Two unrelated settings may be appended to this list, as
//! elements with reserved operation ids:
//!
//! * The *era* selects the range of the group's serial numbers (its versions and fencing tokens). For example, a group
//!   begins in a later era if it replaces a deleted group whose numbers it must not repeat. The era is stored in the
//!   `bytes_max` field of an element with the id `ERA`.
//! * The *shape* (since [`Rules::TRUST`]) describes how the state machine's types are encoded. Its length is stored in
//!   the `bytes_max` field of an element with the id `SHAPE`. Its bytes fill the rest of the list, padded with zeros to
//!   a whole number of elements.

use crate::entries::limits::{Limits, LimitsLayout};
use alloc::vec::Vec;
use margay_types::{OperationId, Rules};
use zerocopy::little_endian::{U16, U32};
use zerocopy::{FromBytes, FromZeros, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The maximum number of commands that a state machine can have. The limit exists because one settings entry lists all
/// commands. `Settings::encode` panics if there are more.
pub const OUTPUTS_MAX: usize = 4_096;

/// The reserved operation id of the list element that holds the era.
const ERA: OperationId = OperationId::new(0xFF00);
/// The reserved operation id of the list element that precedes the bytes of the shape.
const SHAPE: OperationId = OperationId::new(0xFF01);

/// The replicated settings of a group, which affect the result of applying its entries. The slices borrow from the
/// encoded form.
#[derive(Clone, Copy, Debug)]
pub struct Settings<'a> {
    /// The cluster version, which determines Margay's own behaviour when it applies entries.
    pub rules: Rules,
    /// The limits for the sessions of the group.
    pub limits: Limits,
    /// The version of the state machine.
    pub machine_version: u32,
    /// The maximum output size of each command, sorted by operation id. Elements with reserved ids may follow, which
    /// encode further settings.
    pub outputs: &'a [OutputLimit],
    /// The state machine's encoded options, including those that have their default values.
    pub options: &'a [u8],
}

/// The maximum output size of one command.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned,
)]
#[repr(C)]
pub struct OutputLimit {
    operation: U16,
    zero: U16,
    bytes_max: U32,
}

impl OutputLimit {
    pub(crate) fn new(operation: OperationId, bytes_max: usize) -> Self {
        let bytes_max = u32::try_from(bytes_max).expect("outputs have at most 64 KiB");
        Self {
            operation: operation.number().into(),
            zero: U16::ZERO,
            bytes_max: bytes_max.into(),
        }
    }

    pub(crate) fn operation(&self) -> OperationId {
        OperationId::new(self.operation.get())
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max.get() as usize
    }
}

/// The layout of the fields that precede the output limits.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct SettingsHeader {
    limits: LimitsLayout,
    rules: U16,
    /// The number of elements in the list of output limits.
    outputs: U16,
    machine_version: U32,
}

const _: () = assert!(size_of::<SettingsHeader>() == 40, "decided layout");
const _: () = assert!(size_of::<OutputLimit>() == 8, "decided layout");

impl<'a> Settings<'a> {
    /// Decodes settings. Returns `None` if the bytes are truncated or invalid.
    #[must_use]
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (header, rest) = SettingsHeader::ref_from_prefix(bytes).ok()?;
        let outputs = usize::from(header.outputs.get());
        let (outputs, options) = <[OutputLimit]>::ref_from_prefix_with_elems(rest, outputs).ok()?;
        let (before_shape, shape_part) = split_off_shape(outputs);
        let are_sorted = before_shape.is_sorted_by(|a, b| a.operation() < b.operation());
        let is_shape_complete = shape_part
            .split_first()
            .is_none_or(|(size, chunks)| size.bytes_max() <= size_of_val(chunks));
        let are_legal =
            is_shape_complete && before_shape.iter().all(|output| output.zero == U16::ZERO);
        (are_sorted && are_legal).then_some(())?;
        Some(Self {
            rules: Rules::new(header.rules.get()),
            limits: header.limits.limits()?,
            machine_version: header.machine_version.get(),
            outputs,
            options,
        })
    }

    /// Encodes the settings.
    ///
    /// # Panics
    /// Panics if there are more than [`OUTPUTS_MAX`] output limits. An element that holds the era counts as one of
    /// them.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let commands = split_off_shape(self.outputs).0.len();
        assert!(
            commands <= OUTPUTS_MAX,
            "a machine with {commands} commands"
        );
        self.write()
    }

    /// Returns the era in which a group with these settings begins, or 0 if they name none. The era selects the range
    /// of the group's serial numbers, such as versions and fencing tokens.
    #[must_use]
    pub fn era(&self) -> u32 {
        let last = split_off_shape(self.outputs).0.last();
        let era = last.filter(|it| it.operation() == ERA && self.rules >= Rules::READERS);
        era.map_or(0, |era| era.bytes_max.get())
    }

    /// Encodes these settings for a group that begins in `era`, which selects the range of its serial numbers. Raises
    /// `rules` to at least `Rules::READERS`, the first cluster version that supports eras.
    #[must_use]
    pub fn encode_in_era(&self, era: u32) -> Vec<u8> {
        let era = OutputLimit {
            bytes_max: era.into(),
            ..OutputLimit::new(ERA, 0)
        };
        let outputs = self.outputs_of_commands().iter().take(OUTPUTS_MAX);
        let outputs: Vec<_> = outputs
            .chain([&era])
            .chain(split_off_shape(self.outputs).1)
            .copied()
            .collect();
        let with_era = Settings {
            rules: self.rules.max(Rules::READERS),
            outputs: &outputs,
            ..*self
        };
        with_era.write()
    }

    /// Returns the output limits of the commands, without the elements that hold the era and the shape.
    pub(crate) fn outputs_of_commands(&self) -> &'a [OutputLimit] {
        let (before_shape, _) = split_off_shape(self.outputs);
        &before_shape[..before_shape.partition_point(|it| it.operation() < ERA)]
    }

    /// Returns the shape of the state machine's types, if these settings contain one.
    pub(crate) fn shape(&self) -> Option<&'a [u8]> {
        let (size, chunks) = split_off_shape(self.outputs).1.split_first()?;
        chunks.as_bytes().get(..size.bytes_max())
    }

    /// Encodes these settings with `shape` in place of their own shape. `None` removes the shape.
    pub(crate) fn encode_with_shape(&self, shape: Option<&[u8]>) -> Vec<u8> {
        let mut outputs = split_off_shape(self.outputs).0.to_vec();
        outputs.extend(shape.map(|it| OutputLimit::new(SHAPE, it.len())));
        for piece in shape.unwrap_or_default().chunks(size_of::<OutputLimit>()) {
            let mut chunk = OutputLimit::new_zeroed();
            chunk.as_mut_bytes()[..piece.len()].copy_from_slice(piece);
            outputs.push(chunk);
        }
        Settings {
            outputs: &outputs,
            ..*self
        }
        .encode()
    }

    /// Encodes the settings without checking the number of commands against `OUTPUTS_MAX`.
    fn write(&self) -> Vec<u8> {
        let outputs = u16::try_from(self.outputs.len()).expect("commands and shapes have limits");
        let header = SettingsHeader {
            limits: self.limits.into(),
            rules: self.rules.number().into(),
            outputs: outputs.into(),
            machine_version: self.machine_version.into(),
        };
        let mut bytes = header.as_bytes().to_vec();
        bytes.extend_from_slice(self.outputs.as_bytes());
        bytes.extend_from_slice(self.options);
        bytes
    }
}

/// Splits the list before its `SHAPE` element. The second part is empty if there is no such element.
fn split_off_shape(outputs: &[OutputLimit]) -> (&[OutputLimit], &[OutputLimit]) {
    outputs.split_at(
        outputs
            .iter()
            .position(|it| it.operation() == SHAPE)
            .unwrap_or(outputs.len()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn settings(outputs: &[OutputLimit]) -> Vec<u8> {
        let settings = Settings {
            rules: Rules::new(7),
            limits: Limits::default(),
            machine_version: 3,
            outputs,
            options: b"options",
        };
        settings.encode()
    }

    #[test]
    fn settings_survive_a_round_trip() {
        let output = |operation, bytes| OutputLimit::new(OperationId::new(operation), bytes);
        let bytes = settings(&[output(1, 4096), output(9, 24)]);
        let read = Settings::decode(&bytes).expect("as written");
        assert_eq!((read.rules, read.machine_version), (Rules::new(7), 3));
        assert_eq!(read.limits, Limits::default());
        assert_eq!(read.outputs[1].operation(), OperationId::new(9));
        assert_eq!(read.outputs[1].bytes_max(), 24);
        assert_eq!(read.options, b"options");
        let twice = settings(&[output(9, 1), output(9, 2)]);
        assert!(
            Settings::decode(&twice).is_none(),
            "one command, two limits"
        );
    }

    #[test]
    fn shape_era_and_output_limits_coexist() {
        let plain = settings(&[OutputLimit::new(OperationId::new(1), 8)]);
        let shape_part = Settings::decode(&plain)
            .unwrap()
            .encode_with_shape(Some(b"\x01\xffeleven..."));
        let with_era = Settings::decode(&shape_part).unwrap().encode_in_era(4);
        let read = Settings::decode(&with_era).unwrap();
        assert_eq!(
            (read.shape(), read.era(), read.options),
            (Some(&b"\x01\xffeleven..."[..]), 4, &b"options"[..])
        );
        assert_eq!(read.outputs_of_commands().len(), 1);
        assert_eq!(
            Settings::decode(&shape_part)
                .unwrap()
                .encode_with_shape(None),
            plain
        );
    }

    proptest! {
        #[test]
        fn no_bytes_make_decoding_panic(bytes in prop::collection::vec(any::<u8>(), 0..120)) {
            let _ = Settings::decode(&bytes);
        }
    }
}
