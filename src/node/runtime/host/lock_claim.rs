//! Backs up the lock of a data directory where a lock covers only one mount, as on FUSE.
//!
//! ```text
//!     newcomer   writes a claim into the lock file ── waits ── still there? ──> writes its name
//!     holder     reads the file again and again:  a claim ──> writes its name back;  another's name ──> ends
//! ```
//!
//! Every holder answers, because a mount elsewhere may show its folder. A newcomer claims only if it comes through such
//! a mount, or if the last holder did. A suspended holder cannot answer, and learns too late that it was replaced.

use crate::runtime::limits::{CLAIM_LOOK, CLAIM_WAIT};
use margay_engine::codes::Code;
use rustix::fs::{Advice, fadvise};
use rustix::rand::{GetRandomFlags, getrandom};
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

const CLAIMS: &str = " claims\n";
const SHARES: &str = " shares\n";

/// Wins the lock against the processes of other mounts. Returns the name to write into the file, or `None` if one of
/// them has it. The first 16 bytes of a name have only the process id.
pub(super) fn claim(path: &Path, is_shared: bool) -> io::Result<Option<String>> {
    let process = std::process::id();
    let plain = format!("{process}\n");
    if !is_shared
        && !read(path, is_shared).is_ok_and(|it| it.ends_with(CLAIMS) || it.ends_with(SHARES))
    {
        return Ok(Some(plain));
    }
    let mut token = [0; 8];
    getrandom(&mut token[..], GetRandomFlags::empty())?;
    let name = |state| format!("{process:<16}{:016x}{state}", u64::from_ne_bytes(token));
    write(path, &name(CLAIMS))?;
    thread::sleep(CLAIM_WAIT);
    if read(path, is_shared)? != name(CLAIMS) {
        return Ok(None);
    }
    let won = if is_shared { name(SHARES) } else { plain };
    write(path, &won).map(|()| Some(won))
}

/// Answers claims until the result is dropped.
pub(super) fn defend(path: PathBuf, name: String) -> io::Result<Sender<()>> {
    let is_shared = name.ends_with(SHARES);
    let (held, dropped) = channel();
    let is_held_after = move |pause| dropped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout);
    let watch = move || {
        while is_held_after(CLAIM_LOOK) {
            // A directory that fails is noticed by the log. A read beside a write may be torn, so two must agree.
            let look = || read(&path, is_shared).unwrap_or_default();
            let found = look();
            if found == name
                || found.is_empty()
                || found != look()
                || !is_held_after(Duration::ZERO)
            {
                continue;
            }
            if found.ends_with(CLAIMS) {
                let _ = write(&path, &name);
            } else if found.ends_with(SHARES) || is_shared {
                // An orderly stop would write to the log of the other process.
                let (code, path) = (Code::DirectoryLocked, path.display());
                let _ = writeln!(
                    io::stderr(),
                    "{code} a process of another mount has taken {path}"
                );
                std::process::exit(code.exit().number().into());
            }
        }
    };
    thread::Builder::new()
        .name("lock".to_owned())
        .spawn(watch)?;
    Ok(held)
}

/// A shared file is read from its server, and not from the cache of this mount.
fn read(path: &Path, is_shared: bool) -> io::Result<String> {
    let (file, mut bytes) = (File::open(path)?, Vec::new());
    if is_shared {
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
    }
    file.take(64).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)?;
    file.sync_data()
}
