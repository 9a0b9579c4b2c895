//! The size of the header that all manifests share, and the errors of reading one.

/// Bytes of a copy before its body.
pub const MANIFEST_HEADER_BYTES: usize = 32;

/// Why a copy of a manifest cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The file is missing, too short, or not a manifest.
    #[error("not a manifest")]
    Absent,
    /// The copy is damaged, or was only partly written.
    #[error("manifest checksum mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Checksum {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// Written by a newer version. Run that version.
    #[error("manifest format {found}, this version reads up to {known}")]
    Newer {
        /// The format in the header.
        found: u16,
        /// The newest format that this version reads.
        known: u16,
    },
    /// The copy is intact, but its body has another kind or impossible values.
    #[error("the contents of the manifest are invalid")]
    Body,
}
