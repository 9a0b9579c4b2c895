//! The encoding of requests and their answers: postcard.

use crate::error::WireError;
use crate::layout;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Appends the encoding of a value of this module. The operations of group 0's machine use it.
///
/// # Errors
/// `BadBody` when serde refuses the value, which does not happen for these types.
pub fn encode<T: Serialize>(out: &mut Vec<u8>, value: &T) -> Result<(), WireError> {
    postcard::to_extend(value, Appender(out))
        .map(|_| ())
        .map_err(|_| WireError::BadBody {
            what: "value to encode",
        })
}

/// Decodes a value of this module. No other bytes may follow.
///
/// # Errors
/// `BadBody` when the bytes do not decode, `Trailing` when other bytes follow.
pub fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, WireError> {
    let (value, remainder) = take(what, bytes)?;
    layout::end(what, remainder)?;
    Ok(value)
}

/// Decodes a value from the front of `bytes`, and gives what follows it.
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
