//! Supplements the lock on a data directory with a marker file.
//!
//! On some file systems, such as FUSE, a file lock covers only one mount. Two processes could then lock the same
//! directory through different mounts. So the holder of the lock also creates an empty marker file, with one of two
//! names:
//!
//! * `lock.local`, if the lock covers all mounts of the file system.
//! * `lock.MACHINE.BOOT.DEVICE`, if the lock covers only one mount. The machine id, the boot id and the device number
//!   identify that mount.
//!
//! A process takes the lock, creates its marker, and then fails if it finds another marker. If two processes start at
//! once, at least one sees the other's marker.
//!
//! A marker does not expire, because its process may only be paused. Two kinds of markers are known to be stale, and do
//! not prevent a start:
//!
//! * A marker with the same name as this process's marker is reused. Its creator has ended, or else this process could
//!   not have taken the lock.
//! * A marker with the same machine id as this process's marker, but with another boot id, is deleted.

use super::devices::Mount;
use super::root::HostRoot;
use crate::runtime::error::RuntimeError;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The name of the marker on a file system where a lock covers all mounts.
const LOCAL_MARKER: &str = "lock.local";

/// The number of leading digits of the machine id and the boot id that a marker's name contains.
const ID_DIGITS: usize = 16;

/// The marker of this process. Dropping it deletes the file.
#[derive(Debug)]
pub(super) struct LockMarker(PathBuf);

impl LockMarker {
    /// Creates the marker in a directory whose lock this process holds, and deletes markers from earlier boots. Fails
    /// with `LockedElsewhere` if the directory has any other marker.
    pub(super) fn create(directory: &Path) -> Result<Self, RuntimeError> {
        let lock_error = |source: io::Error| RuntimeError::Lock {
            directory: directory.to_owned(),
            source,
        };
        let own = own_name(directory);
        let marker = Self(directory.join(&own));
        // If no file can be created, try a hard link to the lock file `lock`. A link needs no free inode.
        let link = |_| fs::hard_link(directory.join(LOCAL_MARKER).with_extension(""), &marker.0);
        match File::create(&marker.0).map(drop).or_else(link) {
            Err(error) if own != LOCAL_MARKER => return Err(lock_error(error)),
            // The local marker is optional, because a full local disk must not prevent a start.
            Ok(()) | Err(_) => {}
        }
        for entry in fs::read_dir(directory).map_err(lock_error)? {
            let entry = entry.map_err(lock_error)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if is_of_earlier_boot(&name, &own) {
                fs::remove_file(entry.path()).map_err(lock_error)?;
            } else if name != own && is_lock_marker(&name) {
                return Err(RuntimeError::LockedElsewhere {
                    marker: entry.path(),
                });
            }
        }
        Ok(marker)
    }
}

impl Drop for LockMarker {
    fn drop(&mut self) {
        // If this fails, the marker stays behind, as it does after a crash.
        let _ = fs::remove_file(&self.0);
    }
}

/// Returns whether `name` is the name of a lock marker: a file with which a process shows that it uses a data
/// directory.
pub fn is_lock_marker(name: &str) -> bool {
    name == LOCAL_MARKER || machine_and_boot(name).is_some()
}

/// Returns the file name of this process's marker. A machine id or boot id that cannot be read is left empty.
///
/// The device number identifies the mount. The kernel reuses the number for another mount only when no process has a
/// file of the first mount open.
fn own_name(directory: &Path) -> String {
    let Some(device) = Mount::containing(directory).and_then(Mount::device_if_lock_is_per_mount)
    else {
        return LOCAL_MARKER.to_owned();
    };
    let [machine, boot] = ["/etc/machine-id", "/proc/sys/kernel/random/boot_id"].map(|path| {
        let id = HostRoot::real()
            .text(path)
            .unwrap_or_default()
            .replace('-', "");
        id.get(..ID_DIGITS).unwrap_or_default().to_owned()
    });
    format!("lock.{machine}.{boot}.{}", device.replace(':', "-"))
}

/// Parses a name of the form `lock.MACHINE.BOOT.DEVICE`, and returns the two ids. An unknown id is empty.
fn machine_and_boot(name: &str) -> Option<(&str, &str)> {
    let is_id = |it: &str| [0, ID_DIGITS].contains(&it.len());
    match name.split('.').collect::<Vec<_>>()[..] {
        ["lock", machine, boot, _] if is_id(machine) && is_id(boot) => Some((machine, boot)),
        _ => None,
    }
}

/// Returns whether the marker `name` is from the same machine as the marker `own`, but from an earlier boot.
///
/// Returns `false` if any of the ids is unknown. Without a machine id, a different boot id could belong to another
/// virtual machine that still runs.
fn is_of_earlier_boot(name: &str, own: &str) -> bool {
    let both = machine_and_boot(name).zip(machine_and_boot(own));
    both.is_some_and(|((machine, boot), (own_machine, own_boot))| {
        ![machine, boot, own_boot].contains(&"") && machine == own_machine && boot != own_boot
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reboot_of_the_same_machine_proves_that_a_holder_is_gone() {
        let name = |machine: &str, boot: &str| {
            format!("lock.{}.{}.0-50", machine.repeat(16), boot.repeat(16))
        };
        let own = name("a", "2");
        assert!(is_of_earlier_boot(&name("a", "1"), &own));
        for other in [&own, &name("b", "1"), &name("a", ""), LOCAL_MARKER, "lock"] {
            assert!(!is_of_earlier_boot(other, &own), "{other}");
        }
        assert!(!is_of_earlier_boot(&name("", "1"), &name("", "2")));
        assert!(!is_lock_marker("lock.2027.01.bak"));
    }

    #[test]
    fn a_leftover_marker_blocks_only_if_from_another_mount() {
        let directory = tempfile::tempdir().unwrap();
        let (path, other) = (directory.path(), directory.path().join("lock...0-50"));
        File::create(path.join(own_name(path))).unwrap();
        drop(LockMarker::create(path).unwrap());
        File::create(&other).unwrap();
        assert_eq!(
            LockMarker::create(path).unwrap_err().code().exit().number(),
            20
        );
        fs::remove_file(other).unwrap();
        assert_eq!(fs::read_dir(path).unwrap().count(), 0);
    }
}
