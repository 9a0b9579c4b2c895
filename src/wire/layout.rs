//! Provides helpers for decoding *layouts*, the structures that have a fixed size on the wire. In each function, `what`
//! names the layout or field for the error message.

use crate::error::WireError;
use zerocopy::{FromBytes, Immutable, KnownLayout, Unaligned};

/// Views the start of `bytes` as a `T`. Returns that view and the remaining bytes.
pub(crate) fn take<'a, T>(
    what: &'static str,
    bytes: &'a [u8],
) -> Result<(&'a T, &'a [u8]), WireError>
where
    T: FromBytes + KnownLayout + Immutable + Unaligned,
{
    T::ref_from_prefix(bytes).map_err(|_| WireError::Short {
        what,
        need: size_of::<T>(),
        have: bytes.len(),
    })
}

/// Views `bytes` as a `T`. Fails unless the length is exactly the size of `T`.
pub(crate) fn view_exact<'a, T>(what: &'static str, bytes: &'a [u8]) -> Result<&'a T, WireError>
where
    T: FromBytes + KnownLayout + Immutable + Unaligned,
{
    let (layout, remainder) = take::<T>(what, bytes)?;
    end(what, remainder)?;
    Ok(layout)
}

/// Fails if any bytes remain.
pub(crate) fn end(what: &'static str, remainder: &[u8]) -> Result<(), WireError> {
    if remainder.is_empty() {
        Ok(())
    } else {
        Err(WireError::Trailing {
            what,
            bytes: remainder.len(),
        })
    }
}

/// Fails unless all of these reserved bytes are zero.
pub(crate) fn check_zeros(what: &'static str, bytes: &[u8]) -> Result<(), WireError> {
    match bytes.iter().find(|byte| **byte != 0) {
        None => Ok(()),
        Some(byte) => Err(WireError::BadNumber {
            what,
            number: u64::from(*byte),
        }),
    }
}

/// Decodes a boolean. Fails unless the byte is 0 or 1.
pub(crate) fn read_flag(what: &'static str, byte: u8) -> Result<bool, WireError> {
    match byte {
        0 => Ok(false),
        1 => Ok(true),
        other => Err(WireError::BadNumber {
            what,
            number: u64::from(other),
        }),
    }
}
