//! Reads from sysfs how each disk below a file system caches writes.
//!
//! A RAID or a logical volume consists of a *top device*, which holds the file system, and of *member disks*. The top
//! device's report says little about durability. For example, Linux software RAID (md) reports a write-back cache and
//! forced unit access (FUA) for every array. Yet the kernel sends neither flushes nor FUA to a member that reports a
//! write-through cache.
//!
//! So each member is described separately. The top device's report still matters, because it determines whether flushes
//! and FUA are passed on to the members.

use crate::runtime::host::devices::member_disks;
use crate::runtime::host::root::HostRoot;

/// How the cache of one disk is handled for a write that must be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteCache {
    /// The disk has a volatile cache, and durable writes bypass it with FUA.
    Bypassed,
    /// The disk has a volatile cache, and the kernel sends a flush after each durable write.
    Flushed,
    /// The disk has a volatile cache, but the top device reports a write-through cache. The kernel therefore sends no
    /// flushes.
    NeverFlushed,
    /// The disk reports a write-through cache. That is, it claims that completed writes are on the medium.
    Through,
    /// There is no block device, as with an overlay or a network file system, or the device reports no cache mode.
    Unknown,
}

/// The block device below a file system.
#[derive(Debug)]
pub(crate) struct BlockDevice {
    /// The name of the top device, such as `vda` or `md0`. For a partition, it is the name of the whole disk. It is
    /// empty if there is no block device.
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
        let top_cache = reported_cache(root, &top);
        let member_cache = |disk: &String| match (top_cache, reported_cache(root, disk)) {
            (WriteCache::Through, WriteCache::Bypassed | WriteCache::Flushed) => {
                WriteCache::NeverFlushed
            }
            (WriteCache::Flushed | WriteCache::Unknown, WriteCache::Bypassed) => {
                WriteCache::Flushed
            }
            (_, reported) => reported,
        };
        let members = member_disks(root, &link).ok().filter(|it| !it.is_empty());
        Self {
            name: top.rsplit('/').next().unwrap_or_default().to_owned(),
            caches: members.map_or(vec![top_cache], |it| it.iter().map(member_cache).collect()),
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
