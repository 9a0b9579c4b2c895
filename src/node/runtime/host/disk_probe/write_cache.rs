//! Reads from sysfs how each disk below a directory caches writes.
//!
//! The top device of a RAID or a logical volume says little about durability. For example, Linux software RAID (md)
//! reports a write-back cache and forced unit access (FUA) for every array. The kernel then drops flushes and FUA for
//! each member disk that reports a write-through cache. So each member is described separately, taking into account
//! which requests the top device passes on to it.

use crate::runtime::host::devices::member_disks;
use crate::runtime::host::root::HostRoot;

/// How a durable write gets past the cache of one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteCache {
    /// The disk has a volatile cache, and durable writes bypass it with FUA.
    Bypassed,
    /// The disk has a volatile cache, and the kernel sends a flush after each durable write.
    Flushed,
    /// The disk has a volatile cache, but the device above it reports none. The kernel therefore sends no flushes.
    NeverFlushed,
    /// The disk reports a write-through cache: completed writes are on the medium.
    Through,
    /// There is no block device, as with an overlay or a network file system, or the device reports no cache mode.
    Unknown,
}

/// The block device below a file system.
#[derive(Debug)]
pub(crate) struct BlockDevice {
    /// The name of the whole device, such as `vda` or `md0`. It is empty if there is no block device.
    pub(crate) name: String,
    /// The cache of each disk that holds a part of the data. The list is never empty.
    pub(crate) caches: Vec<WriteCache>,
}

impl BlockDevice {
    /// Reads the description of the device with the given major and minor number, such as `259:1`.
    pub(crate) fn read(root: &HostRoot, number: &str) -> Self {
        let link = format!("/sys/dev/block/{number}");
        let Ok(top) = root.ancestor_with(&link, "queue") else {
            let (name, caches) = (String::new(), vec![WriteCache::Unknown]);
            return Self { name, caches };
        };
        let of_top = reported_cache(root, &top);
        let of_member = |disk: &String| match (of_top, reported_cache(root, disk)) {
            (WriteCache::Through, WriteCache::Bypassed | WriteCache::Flushed) => {
                WriteCache::NeverFlushed
            }
            (WriteCache::Flushed | WriteCache::Unknown, WriteCache::Bypassed) => {
                WriteCache::Flushed
            }
            (_, of_disk) => of_disk,
        };
        let members = member_disks(root, &link).ok().filter(|it| !it.is_empty());
        Self {
            name: top.rsplit('/').next().unwrap_or_default().to_owned(),
            caches: members.map_or(vec![of_top], |it| it.iter().map(of_member).collect()),
        }
    }
}

/// Returns the cache mode that a device reports in its sysfs folder `device`.
fn reported_cache(root: &HostRoot, device: &str) -> WriteCache {
    match root.text(&format!("{device}/queue/write_cache")).as_deref() {
        Ok("write back") if root.number(&format!("{device}/queue/fua")) == Ok(1) => {
            WriteCache::Bypassed
        }
        Ok("write back") => WriteCache::Flushed,
        Ok("write through") => WriteCache::Through,
        Ok(_) | Err(_) => WriteCache::Unknown,
    }
}
