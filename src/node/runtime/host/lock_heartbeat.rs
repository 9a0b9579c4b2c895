//! Backs up the lock of a data directory where a lock covers only one mount, as on FUSE.
//!
//! The holder touches the lock file again and again. A newcomer touches it once, and gives way if it then changes.
//! A holder that is suspended for all that time is not noticed.

use crate::runtime::limits::{LOCK_HEARTBEAT, LOCK_SILENCE};
use rustix::fs::{AtFlags, CWD, StatxFlags, Timespec, Timestamps, UTIME_NOW, statx, utimensat};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;

/// Beats until it is dropped.
#[derive(Debug)]
pub(super) struct LockHeartbeat {
    _alive: Sender<()>,
}

impl LockHeartbeat {
    /// `None` if another process touches the file.
    pub(super) fn start(file: PathBuf) -> io::Result<Option<Self>> {
        touch(&file);
        let before = touched(&file)?;
        thread::sleep(LOCK_SILENCE);
        if touched(&file)? != before {
            return Ok(None);
        }
        let (_alive, dropped) = channel();
        thread::Builder::new()
            .name("lock".to_owned())
            .spawn(move || {
                while dropped.recv_timeout(LOCK_HEARTBEAT) == Err(RecvTimeoutError::Timeout) {
                    touch(&file);
                }
            })?;
        Ok(Some(Self { _alive }))
    }
}

fn touch(file: &Path) {
    let now = Timespec {
        tv_sec: 0,
        tv_nsec: UTIME_NOW,
    };
    let times = Timestamps {
        last_access: now,
        last_modification: now,
    };
    // A directory that fails is noticed by the log.
    let _ = utimensat(CWD, file, &times, AtFlags::empty());
}

/// As the server has it, and not the cache of this mount.
fn touched(file: &Path) -> io::Result<(i64, u32)> {
    let time = statx(CWD, file, AtFlags::STATX_FORCE_SYNC, StatxFlags::MTIME)?.stx_mtime;
    Ok((time.tv_sec, time.tv_nsec))
}
