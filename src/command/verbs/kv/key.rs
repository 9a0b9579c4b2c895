//! The command-line arguments with which `kv get`, `delete` and `watch` name a keyspace and a key.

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
    /// Returns the bytes of the key.
    ///
    /// # Errors
    /// Fails if the argument is not valid in the chosen format, such as `--hex`.
    pub(super) fn bytes(&self) -> Result<Vec<u8>, Failure> {
        self.byte_format.read("key", &self.key)
    }
}
