//! What a leader checks of one operation before it decodes it.

use crate::encoding::codec::{Decode, Encode, trace_of};
use crate::types::retracing::Trace;
use crate::types::shape::Role;
use alloc::string::String;
use alloc::vec::Vec;

/// [`vet`] for the type of one operation.
pub(crate) type VetFn = fn(&[u8], &Gate, &[(String, usize)]) -> bool;

/// What must be checked of one operation before it is decoded.
#[derive(Debug)]
pub struct Gate {
    pub(crate) role: Role,
    pub(crate) vet: VetFn,
    pub(crate) may_recurse: bool,
    pub(crate) is_flawed: bool,
}

impl Gate {
    /// Whether the type itself is a reason to vet each operation.
    pub(crate) const fn is_risky(&self) -> bool {
        self.may_recurse || self.is_flawed
    }
}

/// Whether an operation is not nested too deeply, is what its client has meant, and has none of the new variants.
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
    let has_only_old = |trace: Trace| {
        let is_new = |(name, number, _): &(&str, usize, &str)| {
            new_variants
                .iter()
                .any(|it| it.0 == *name && it.1 <= *number)
        };
        !trace.enums.iter().any(is_new)
    };
    trace_of(&value).is_ok_and(has_only_old) && (!gate.is_flawed || is_written_as(&value, bytes))
}

/// A hash map writes the same bytes in another order.
fn is_written_as(value: &impl Encode, sent: &[u8]) -> bool {
    let (mut sent, mut again) = (sent.to_vec(), Vec::new());
    value.encode(&mut again);
    sent.sort_unstable();
    again.sort_unstable();
    sent == again
}
