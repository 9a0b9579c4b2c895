//! Detects the format of a file or pipe from its first bytes, and decompresses gzip and zstd.

use flate2::read::MultiGzDecoder;
use std::io::{self, Cursor, Read};

/// The format that the first bytes of an input indicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InputFormat {
    Tar,
    /// A database file of etcd, in the bbolt format.
    Bolt,
    Gzip,
    Zstd,
    /// A compression format that Margay cannot unpack. The string is a shell command that unpacks it.
    Unsupported(&'static str),
    Unknown,
}

/// The number of bytes that `detect` examines. They include every position in `MAGIC`.
const HEAD_BYTES: u64 = 512;

/// The signatures of the formats, as `(offset, magic bytes, format)`.
const MAGIC: [(usize, &[u8], InputFormat); 7] = [
    (0, b"\x1f\x8b", InputFormat::Gzip),
    (0, b"\x28\xb5\x2f\xfd", InputFormat::Zstd),
    // The output of `pzstd` begins with this other magic number, that of a skippable zstd frame.
    (0, b"\x50\x2a\x4d\x18", InputFormat::Zstd),
    (0, b"PK\x03\x04", InputFormat::Unsupported("unzip -p")),
    (0, b"\xfd7zXZ", InputFormat::Unsupported("xz -dc")),
    (0, b"BZh", InputFormat::Unsupported("bzip2 -dc")),
    (16, b"\xed\xda\x0c\xed", InputFormat::Bolt),
];

/// Returns the format of `input`, and a reader that yields the complete input, including the bytes that were examined.
pub(super) fn detect(mut input: impl Read + 'static) -> io::Result<(InputFormat, Box<dyn Read>)> {
    let mut head = Vec::new();
    input.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
    let found = MAGIC
        .iter()
        .find(|(at, magic, _)| head.get(*at..).is_some_and(|it| it.starts_with(magic)));
    // The oldest format of `tar` has no signature, but each one has an octal checksum.
    let is_tar =
        head.len() as u64 == HEAD_BYTES && tar::Header::from_byte_slice(&head).cksum().is_ok();
    let other = if is_tar {
        InputFormat::Tar
    } else {
        InputFormat::Unknown
    };
    Ok((
        found.map_or(other, |it| it.2),
        Box::new(Cursor::new(head).chain(input)),
    ))
}

/// Removes one layer of gzip or zstd compression, if there is any. Returns the format of the content, and a reader for
/// that content.
pub(super) fn decompress(input: impl Read + 'static) -> io::Result<(InputFormat, Box<dyn Read>)> {
    match detect(input)? {
        (InputFormat::Gzip, bytes) => detect(MultiGzDecoder::new(bytes)),
        (InputFormat::Zstd, bytes) => {
            let mut decoder = zstd::Decoder::new(bytes)?;
            // Accept windows of up to 2^31 bytes, which `zstd --long` can produce.
            decoder.window_log_max(31)?;
            detect(decoder)
        }
        plain => Ok(plain),
    }
}
