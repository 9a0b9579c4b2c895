//! Validates the bytes of a client's command before the leader appends it, and the bytes of a query before it is
//! answered.
//!
//! Ordinary decoding does not catch three problems:
//!
//! * A deeply nested value of a recursive type could overflow the stack.
//! * A type may have a *flaw*, such as a serde attribute that the encoding cannot represent. Its bytes could then
//!   decode as a different value than the client meant.
//! * During an upgrade, a command could contain a new enum variant that replicas with an older binary cannot decode.

use crate::encoding::codec::{Decode, Encode, trace_of};
use crate::types::retracing::Trace;
use crate::types::shape::Role;
use alloc::string::String;
use alloc::vec::Vec;

/// The validation function [`vet`], instantiated for the type of one command or query.
pub(crate) type VetFn = fn(&[u8], &Gate, &[(String, usize)]) -> bool;

/// Records which checks the type of one operation (a command or a query) needs before its bytes are decoded.
#[derive(Debug)]
pub struct Gate {
    /// Identifies the command or query that this gate is for.
    pub(crate) role: Role,
    pub(crate) vet: VetFn,
    /// Whether the type is recursive, or could not be inspected completely.
    pub(crate) may_recurse: bool,
    pub(crate) is_flawed: bool,
}

impl Gate {
    /// Returns whether the type always needs validation. Other types need it only while an upgrade has added enum
    /// variants.
    pub(crate) const fn always_needs_validation(&self) -> bool {
        self.may_recurse || self.is_flawed
    }
}

/// Validates the bytes of a command or a query. Returns whether they pass these checks:
///
/// * If the type may be recursive, the value is not nested too deeply.
/// * If the type is flawed, the value encodes back to the bytes that the client sent, in any order.
/// * The value contains no enum variant that an upgrade has added. Each element of `new_variants` is the name of an
///   enum and the index of its first added variant.
pub fn vet<'a, T: Encode + Decode<'a>>(
    bytes: &'a [u8],
    gate: &Gate,
    new_variants: &[(String, usize)],
) -> bool {
    if gate.may_recurse && !T::is_shallow(bytes) {
        return false;
    }
    if !gate.is_flawed && new_variants.is_empty() {
        return true;
    }
    let Ok(value) = T::decode(bytes) else {
        return false;
    };
    let has_no_new_variant = |trace: Trace| {
        let is_new = |(name, variant_index, _): &(&str, usize, &str)| {
            new_variants
                .iter()
                .any(|it| it.0 == *name && it.1 <= *variant_index)
        };
        !trace.enums.iter().any(is_new)
    };
    trace_of(&value).is_ok_and(has_no_new_variant) && (!gate.is_flawed || encodes_to(&value, bytes))
}

/// Returns whether `value` encodes to the bytes in `sent`. The order of the bytes is ignored, because a hash map may
/// write its entries in a different order.
fn encodes_to(value: &impl Encode, sent: &[u8]) -> bool {
    let (mut sent, mut encoded) = (sent.to_vec(), Vec::new());
    value.encode(&mut encoded);
    sent.sort_unstable();
    encoded.sort_unstable();
    sent == encoded
}
