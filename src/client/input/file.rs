//! Reads a file that a user has named, up to a limit. A wrong path may lead to a disk image or to `/dev/zero`, which
//! must not fill the memory.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The limit for a file that people write, such as settings, options or a workload.
pub const TEXT_BYTES_MAX: u64 = 1 << 20;
/// The limit for a file that a program has written, such as the manifest of a backup or the results of a load.
pub const REPORT_BYTES_MAX: u64 = 1 << 30;
/// The limit for a pipe or a device. It has no length, so it must be read up to its limit before it can be refused.
const STREAM_BYTES_MAX: u64 = 16 << 20;

/// Reads the whole file at `path`.
///
/// # Errors
/// Fails like [`std::fs::read`], and with `FileTooLarge` if the file has more than `bytes_max` bytes.
pub fn read_file(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<Vec<u8>> {
    let (file, mut bytes) = (File::open(path)?, Vec::new());
    let metadata = file.metadata()?;
    let bytes_max = match metadata.is_file() {
        true => bytes_max,
        false => bytes_max.min(STREAM_BYTES_MAX),
    };
    if metadata.len() > bytes_max
        || file.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max
    {
        let reason = format!("it is larger than {} MiB", bytes_max >> 20);
        return Err(io::Error::new(ErrorKind::FileTooLarge, reason));
    }
    Ok(bytes)
}
