//! One key of a keyspace, as `get` and `delete` take it.

use crate::terminal::ByteFormat;
use clap::Args;
use margay_engine::codes::Failure;
use std::ffi::OsString;

/// A key, and how it is written.
#[derive(Args, Debug)]
pub(super) struct Key {
    /// The keyspace
    pub(super) keyspace: String,

    /// The key
    key: OsString,

    #[command(flatten)]
    pub(super) byte_format: ByteFormat,
}

impl Key {
    /// The bytes of the key.
    ///
    /// # Errors
    /// If they are not written as the options say.
    pub(super) fn bytes(&self) -> Result<Vec<u8>, Failure> {
        self.byte_format.read("key", &self.key)
    }
}
