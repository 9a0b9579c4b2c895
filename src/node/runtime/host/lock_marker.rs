//! Backs up the lock of a data directory where a lock covers only one mount, as on FUSE.
//!
//! ```text
//!     lock.local                   the holder uses a file system of the kernel, whose lock covers all of its mounts
//!     lock.MACHINE.BOOT.DEVICE     the holder's lock covers only this mount
//! ```
//!
//! A process takes the lock, creates its empty marker, and then looks for other markers. Of two processes that start at
//! once, at least one sees the other. A marker counts for as long as it is there, because a holder that is silent may
//! only be paused.

use super::devices::Mount;
use super::root::HostRoot;
use crate::runtime::error::RuntimeError;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const LOCAL: &str = "lock.local";

/// So many digits of the ids of a machine and a boot tell them apart.
const ID_DIGITS: usize = 16;

/// The marker of this process. Dropping it deletes the file.
#[derive(Debug)]
pub(super) struct LockMarker(PathBuf);

impl LockMarker {
    /// Marks a directory whose lock this process holds.
    pub(super) fn set(directory: &Path) -> Result<Self, RuntimeError> {
        let failed = |source: io::Error| RuntimeError::Lock {
            directory: directory.to_owned(),
            source,
        };
        let own = own_name(directory);
        let marker = Self(directory.join(&own));
        // A link to the lock file needs no free inode.
        let link = |_| fs::hard_link(directory.join(LOCAL).with_extension(""), &marker.0);
        match File::create(&marker.0).map(drop).or_else(link) {
            Err(error) if own != LOCAL => return Err(failed(error)),
            // A full local disk must not stop a start.
            Ok(()) | Err(_) => {}
        }
        for entry in fs::read_dir(directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if is_of_earlier_boot(&name, &own) {
                fs::remove_file(entry.path()).map_err(failed)?;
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
        // If this fails, the marker stays as after a crash.
        let _ = fs::remove_file(&self.0);
    }
}

/// Is this file of a data directory the marker of a process?
pub fn is_lock_marker(name: &str) -> bool {
    name == LOCAL || machine_and_boot(name).is_some()
}

/// The kernel gives the number of a device to another mount only when no process has a file of the first one open.
fn own_name(directory: &Path) -> String {
    let Some(device) = Mount::containing(directory).and_then(Mount::lock_scope) else {
        return LOCAL.to_owned();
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

fn machine_and_boot(name: &str) -> Option<(&str, &str)> {
    let is_id = |it: &str| [0, ID_DIGITS].contains(&it.len());
    match name.split('.').collect::<Vec<_>>()[..] {
        ["lock", machine, boot, _] if is_id(machine) && is_id(boot) => Some((machine, boot)),
        _ => None,
    }
}

/// Without the id of the machine, another boot may be that of another virtual machine, which still runs.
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
        for other in [&own, &name("b", "1"), &name("a", ""), LOCAL, "lock"] {
            assert!(!is_of_earlier_boot(other, &own), "{other}");
        }
        assert!(!is_of_earlier_boot(&name("", "1"), &name("", "2")));
        assert!(!is_lock_marker("lock.2027.01.bak"));
    }

    #[test]
    fn a_crash_on_the_same_mount_needs_no_operator_and_one_on_another_does() {
        let directory = tempfile::tempdir().unwrap();
        let (path, other) = (directory.path(), directory.path().join("lock...0-50"));
        File::create(path.join(own_name(path))).unwrap();
        drop(LockMarker::set(path).unwrap());
        File::create(&other).unwrap();
        assert_eq!(
            LockMarker::set(path).unwrap_err().code().exit().number(),
            20
        );
        fs::remove_file(other).unwrap();
        assert_eq!(fs::read_dir(path).unwrap().count(), 0);
    }
}
