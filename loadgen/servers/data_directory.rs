//! Checks the directory that the user has named for the temporary data of started nodes.

use crate::failure::{Exit, Failure};
use std::fs::{File, TryLockError};
use std::path::Path;

/// The free disk space that is required for the log of each shard.
const SHARD_BYTES_MIN: u64 = 512 << 20;

/// Fails if `data` cannot be accessed, is locked by a running node, or has too little space for this many `shards`.
pub(crate) fn require_usable(data: &Path, shards: usize) -> Result<(), Failure> {
    let needed_bytes = SHARD_BYTES_MIN.saturating_mul(shards as u64);
    let disk = rustix::fs::statvfs(data)
        .map_err(|error| Failure::of_path("use the directory of --data", data, &error.into()))?;
    let failure = |title| Failure::new(Exit::Configuration, title).with("path", data.display());
    if let Ok(Err(TryLockError::WouldBlock)) =
        File::open(data.join("lock")).map(|it| it.try_lock_shared())
    {
        return Err(failure("a node uses this directory")
            .with(
                "reason",
                "the runs would take its disk, and it would disturb them",
            )
            .remedy("stop that node, or use another machine of the same kind"));
    }
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free_bytes < needed_bytes {
        return Err(failure("the disk has too little space")
            .with("free", format!("{} MiB", free_bytes >> 20))
            .with("needed", format!("{} MiB", needed_bytes >> 20)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_missing_full_or_in_use_is_refused_with_the_cause() {
        let data = tempfile::tempdir().unwrap();
        let message = |name, shards| {
            require_usable(&data.path().join(name), shards)
                .unwrap_err()
                .to_string()
        };
        let lock = File::create(data.path().join("lock")).unwrap();
        assert!(message("none", 0).contains("No such file"));
        assert!(message("", usize::MAX).contains("too little space"));
        lock.lock().unwrap();
        assert!(message("", 0).contains("a node uses"));
    }
}
