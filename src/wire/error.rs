//! Defines the error that the decoders of this crate return. A *layout* is a structure with a fixed size on the wire.

use thiserror::Error;

/// The received bytes are not valid. Typically the sender uses an incompatible version, or is not Margay. A few
/// encoders also return this error, for a value that they cannot encode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum WireError {
    /// The input ends before the end of a fixed layout.
    #[error("{what}: {have} bytes, but {need} are needed")]
    Short {
        /// The name of the layout.
        what: &'static str,
        /// The size of the layout in bytes.
        need: usize,
        /// The number of bytes received.
        have: usize,
    },
    /// The input has extra bytes after the end of a layout.
    #[error("{what}: {bytes} bytes too many")]
    Trailing {
        /// The name of the layout.
        what: &'static str,
        /// The number of extra bytes.
        bytes: usize,
    },
    /// A field contains a number that has no meaning in this version.
    #[error("{what} has no value {number}")]
    BadNumber {
        /// The name of the field.
        what: &'static str,
        /// The number that was received.
        number: u64,
    },
    /// A field or a list is longer than its limit.
    #[error("{what}: {have}, but at most {max} are allowed")]
    TooLong {
        /// The name of the field.
        what: &'static str,
        /// The actual length.
        have: usize,
        /// The maximum length.
        max: usize,
    },
    /// The checksum does not match the bytes.
    #[error("{what}: checksum mismatch: stored {stored:08x}, computed {computed:08x}")]
    BadChecksum {
        /// The name of the layout.
        what: &'static str,
        /// The checksum that was received.
        stored: u32,
        /// The checksum that was computed from the received bytes.
        computed: u32,
    },
    /// The input does not start with the magic bytes of the expected format.
    #[error("{what}: not in the expected format")]
    NotThisFormat {
        /// The name of the format.
        what: &'static str,
    },
    /// The input has the expected format, but in an unknown version.
    #[error("{what}: unknown version {version}")]
    OtherVersion {
        /// The name of the format.
        what: &'static str,
        /// The version received.
        version: u16,
    },
    /// A string is not UTF-8. Names and addresses also get this error if they are empty or contain a forbidden
    /// character.
    #[error("{what}: invalid text")]
    BadText {
        /// The name of the field.
        what: &'static str,
    },
    /// Values that must be in ascending order are not.
    #[error("{what}: not in order")]
    NotSorted {
        /// The name of the list.
        what: &'static str,
    },
    /// The body of a frame cannot be decoded. This variant is also returned if serde cannot encode a body.
    #[error("{what}: cannot be decoded")]
    BadBody {
        /// The name of the body.
        what: &'static str,
    },
}
