//! Describes *flaws* to the author of a state machine. A flaw is a property of a type that does not work with Margay's
//! encoding. The encoded bytes contain neither names nor type tags, and the usual flaw is a serde attribute that needs
//! them.

use crate::types::shape::Role;
use alloc::string::String;
use core::fmt;

/// A problem with a type whose values cannot be encoded, do not decode to the same value, or encode differently in each
/// process. The `Display` text names the type, the cause and usually a remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    pub(crate) role: Option<Role>,
    pub(crate) type_name: &'static str,
    pub(crate) cause: FlawCause,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FlawCause {
    /// The type has `serde(flatten)`, or serializes a collection of unknown length.
    Flatten,
    Tag,
    Untagged,
    /// The type calls `deserialize_any`, which needs a self-describing format.
    AnyValue,
    SkipIf {
        field: &'static str,
    },
    /// `serde(skip)` on a variant has shifted the indexes of later variants. `before` names a variant that follows the
    /// skipped one.
    SkippedVariant {
        before: &'static str,
    },
    /// A field is skipped in only one direction, by `skip_serializing` or `skip_deserializing`.
    SkippedField,
    /// A value does not survive encoding and decoding, and no known attribute explains that.
    RoundTripMismatch,
    /// The type's `Serialize` implementation fails with this message.
    Unwritable(String),
    /// The type is a hash map or hash set, whose order differs between processes.
    Unordered,
    /// `restore_old` cannot read the state that `write_old` writes for this older version of the machine.
    OldState {
        version: u32,
    },
}

impl Flaw {
    pub(crate) const fn new(type_name: &'static str, cause: FlawCause) -> Self {
        Self {
            role: None,
            type_name,
            cause,
        }
    }

    /// Returns where the machine uses the flawed type. Returns `None` if the flaw was found while encoding a single
    /// value.
    #[must_use]
    pub const fn role(&self) -> Option<Role> {
        self.role
    }
}

impl fmt::Display for Flaw {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(role) = self.role {
            write!(out, "in {role}, ")?;
        }
        write!(out, "`{}` ", self.type_name)?;
        match &self.cause {
            FlawCause::Flatten => out.write_str(
                "has `serde(flatten)`, or a collection of unknown length, which the encoding cannot carry: make it an \
                 ordinary field",
            ),
            FlawCause::Tag => out.write_str(
                "has `serde(tag)`, which needs names that the encoding lacks: remove the attribute",
            ),
            FlawCause::Untagged => out.write_str(
                "has `serde(untagged)`, but the encoding does not tell which variant it holds: remove the attribute",
            ),
            FlawCause::AnyValue => out.write_str(
                "reads a value of any type, as `serde_json::Value` does, but the encoding does not tell types: \
                 use a plain struct or enum, or keep JSON in a `String`",
            ),
            FlawCause::SkipIf { field } => write!(
                out,
                "has `serde(skip_serializing_if)` on `{field}`, so the next field is read in its place: remove the \
                 attribute"
            ),
            FlawCause::SkippedVariant { before } => write!(
                out,
                "has `serde(skip)` on a variant before `{before}`, so later ones are read as their neighbours: remove \
                 the attribute, or move that variant to the end"
            ),
            FlawCause::SkippedField => out.write_str(
                "has `serde(skip_serializing)` or `serde(skip_deserializing)` on a field, so it reads other fields \
                 than it writes: use `serde(skip)`, or neither",
            ),
            FlawCause::RoundTripMismatch => out.write_str(
                "does not read back what it writes: let `serialize_with` and `deserialize_with`, or `into` and `from`, \
                 agree",
            ),
            FlawCause::Unwritable(message) => write!(out, "cannot be written: {message}"),
            FlawCause::Unordered => out.write_str(
                "is written in another order by each process: use `BTreeMap`, `BTreeSet` or `shared::Map`",
            ),
            FlawCause::OldState { version } => write!(
                out,
                "is not read back as version {version} has it: implement both `write_old` and `restore_old`"
            ),
        }
    }
}

impl core::error::Error for Flaw {}
