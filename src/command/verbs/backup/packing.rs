//! Tells by its first bytes what a file or a pipe holds, and takes off its compression.

use flate2::read::MultiGzDecoder;
use std::io::{self, Cursor, Read};

/// What the first bytes say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Tar,
    /// The file of etcd itself.
    Bolt,
    Gzip,
    Zstd,
    /// Only this command unpacks it.
    Foreign(&'static str),
    Unknown,
}

const HEAD_BYTES: u64 = 512;

/// Each kind has these bytes at this offset.
const MAGIC: [(usize, &[u8], Packing); 8] = [
    (0, b"\x1f\x8b", Packing::Gzip),
    (0, b"\x28\xb5\x2f\xfd", Packing::Zstd),
    // A skippable frame, with which `pzstd` begins.
    (0, b"\x50\x2a\x4d\x18", Packing::Zstd),
    (0, b"PK\x03\x04", Packing::Foreign("unzip -p")),
    (0, b"\xfd7zXZ", Packing::Foreign("xz -dc")),
    (0, b"BZh", Packing::Foreign("bzip2 -dc")),
    (16, b"\xed\xda\x0c\xed", Packing::Bolt),
    (257, b"ustar", Packing::Tar),
];

/// Returns the packing, and all bytes from the first on.
pub(super) fn detect(mut input: impl Read + 'static) -> io::Result<(Packing, Box<dyn Read>)> {
    let mut head = Vec::new();
    input.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
    let found = MAGIC
        .iter()
        .find(|(at, magic, _)| head.get(*at..).is_some_and(|it| it.starts_with(magic)));
    Ok((
        found.map_or(Packing::Unknown, |it| it.2),
        Box::new(Cursor::new(head).chain(input)),
    ))
}

/// The same for what is inside of gzip or zstd.
pub(super) fn decompress(input: impl Read + 'static) -> io::Result<(Packing, Box<dyn Read>)> {
    match detect(input)? {
        (Packing::Gzip, bytes) => detect(MultiGzDecoder::new(bytes)),
        (Packing::Zstd, bytes) => {
            let mut decoder = zstd::Decoder::new(bytes)?;
            // As `zstd --long` may ask for.
            decoder.window_log_max(31)?;
            detect(decoder)
        }
        plain => Ok(plain),
    }
}
