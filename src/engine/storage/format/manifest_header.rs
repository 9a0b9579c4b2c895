//! Defines the header size and the parse errors that all manifests share.
//!
//! A manifest is a small metadata file of a node or of a log. It is stored twice, and each of the two files is called a
//! *copy*. `storage::manifest` reads and writes them.

/// The size in bytes of the header that precedes the body in a manifest's file.
pub const MANIFEST_HEADER_BYTES: usize = 32;

/// Why a copy of a manifest cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The file is missing, too short, or not a manifest.
    #[error("not a manifest")]
    NotAManifest,
    /// The copy is damaged, or was only partly written.
    #[error("manifest checksum mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Checksum {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// A newer version of Margay wrote the copy. Run that version.
    #[error("manifest format {found}, this version reads up to {known}")]
    Newer {
        /// The format in the header.
        found: u16,
        /// The newest format that this version reads.
        known: u16,
    },
    /// The checksum is correct, but the body has invalid values. Also returned for the wrong kind of manifest, such as
    /// a log's instead of a node's.
    #[error("the contents of the manifest are invalid")]
    InvalidBody,
}
