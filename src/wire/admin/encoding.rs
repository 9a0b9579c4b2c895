//! Encodes and decodes operators' requests and their answers with postcard, a binary format for serde.

use crate::error::WireError;
use crate::layout;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Appends the postcard encoding of `value` to `out`. The operations of group 0 (the metadata group) use this encoding
/// too.
///
/// # Errors
/// Returns `BadBody` if serde refuses the value, which does not happen for the types of the `admin` module.
pub fn encode<T: Serialize>(out: &mut Vec<u8>, value: &T) -> Result<(), WireError> {
    postcard::to_extend(value, Appender(out))
        .map(|_| ())
        .map_err(|_| WireError::BadBody {
            what: "value to encode",
        })
}

/// Decodes a postcard value that must fill `bytes` exactly. `what` names the value in errors.
///
/// # Errors
/// Returns `BadBody` if the bytes do not decode, and `Trailing` if other bytes follow the value.
pub fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, WireError> {
    let (value, remainder) = take(what, bytes)?;
    layout::end(what, remainder)?;
    Ok(value)
}

/// Decodes a value from the front of `bytes`, and returns it together with the remaining bytes.
pub(super) fn take<'a, T: DeserializeOwned>(
    what: &'static str,
    bytes: &'a [u8],
) -> Result<(T, &'a [u8]), WireError> {
    postcard::take_from_bytes(bytes).map_err(|_| WireError::BadBody { what })
}

/// Lets postcard append to a borrowed buffer.
struct Appender<'a>(&'a mut Vec<u8>);

impl Extend<u8> for Appender<'_> {
    fn extend<I: IntoIterator<Item = u8>>(&mut self, bytes: I) {
        self.0.extend(bytes);
    }
}
