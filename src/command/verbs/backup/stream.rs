//! A backup as a stream: its files as a tar archive, with the manifest last.
//!
//! A group is sent once it was read back, so the writer needs room for one group in `TMPDIR`. A group that is saved
//! again comes twice, and the later file counts, as with `tar`. The reader unpacks all, because a restore checks every
//! file before it creates anything.

use super::manifest::MANIFEST_HASH;
use super::pace::Pace;
use margay_client::operator::PAUSE;
use margay_engine::codes::{Code, Failure};
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use tempfile::TempDir;

const PIECE_BYTES: usize = 64 << 10;

/// Does this argument stand for standard input or output?
pub(super) fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Is this the name of a file that a backup can have?
pub(super) fn is_own_name(name: &str) -> bool {
    let group = name
        .strip_prefix("group-")
        .and_then(|it| it.split_once('.'));
    let is_group = group.is_some_and(|(number, kind)| {
        number.parse::<u32>().is_ok() && ["state.zst", "kept.zst"].contains(&kind)
    });
    is_group || [super::manifest::MANIFEST, MANIFEST_HASH].contains(&name)
}

fn private_folder() -> io::Result<TempDir> {
    tempfile::Builder::new()
        .prefix("margay-backup-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir()
}

fn misused(reason: &str) -> Failure {
    Failure::new(Code::Misused).with("reason", reason)
}

/// Standard output, and the folder in which files wait for it.
pub(super) struct Outgoing {
    output: File,
    pub(super) folder: TempDir,
}

impl Outgoing {
    pub(super) fn new() -> Result<Self, Failure> {
        if io::stdout().is_terminal() {
            return Err(misused(
                "`--to -` writes to standard output, which is a terminal: add a pipe",
            ));
        }
        let output = io::stdout()
            .as_fd()
            .try_clone_to_owned()
            .map_err(unsent)?
            .into();
        let folder = private_folder()
            .map_err(|error| super::files::unwritten(&std::env::temp_dir(), error))?;
        Ok(Self { output, folder })
    }

    /// Sends a file, and deletes it.
    pub(super) fn send(&self, path: &Path) -> Result<(), Failure> {
        let send = || {
            let (mut file, mut header) = (File::open(path)?, tar::Header::new_gnu());
            let size = file.metadata()?.len();
            header.set_path(path.file_name().unwrap_or_default())?;
            header.set_size(size);
            header.set_mode(0o600);
            header.set_uid(0);
            header.set_gid(0);
            header.set_mtime(margay_tls::unix_seconds());
            header.set_cksum();
            let block = header.as_bytes();
            let padding = io::repeat(0).take(size.next_multiple_of(block.len() as u64) - size);
            io::copy(
                &mut block.chain(&mut file).chain(padding),
                &mut &self.output,
            )?;
            fs::remove_file(path)
        };
        send().map_err(unsent)
    }

    /// Ends the archive. A pipe takes a small backup even if nobody will read it, so this waits for its reader.
    pub(super) fn finish(&self, pace: &mut Pace<'_>) -> Result<(), Failure> {
        let kind = self.output.metadata().map_err(unsent)?.file_type();
        while kind.is_fifo() && rustix::io::ioctl_fionread(&self.output).is_ok_and(|it| it > 0) {
            if !crate::terminal::has_reader()
                && rustix::io::ioctl_fionread(&self.output).is_ok_and(|it| it > 0)
            {
                return Err(unsent(io::ErrorKind::BrokenPipe.into()));
            }
            pace.wait(PAUSE / 10)?;
        }
        (&self.output).write_all(&[0; 1_024]).map_err(unsent)?;
        match kind.is_file() {
            true => self.output.sync_all().map_err(unsent),
            false => Ok(()),
        }
    }
}

fn unsent(error: io::Error) -> Failure {
    let reason = match error.kind() == io::ErrorKind::BrokenPipe {
        true => "its reader has gone away before the end".to_owned(),
        false => error.to_string(),
    };
    Failure::new(Code::BackupNotWritten)
        .with("path", "standard output")
        .with("reason", reason)
        .remedy("delete what the reader has stored, which is no backup, and repeat the command")
}

/// Unpacks standard input into a private folder, which goes when the result is dropped.
pub(super) fn receive(pace: &mut Pace<'_>) -> Result<TempDir, Failure> {
    if io::stdin().is_terminal() {
        return Err(misused(
            "`-` reads a backup from standard input, which is a terminal: add a pipe",
        ));
    }
    let no_room = |error: io::Error| {
        Failure::new(Code::BackupNotWritten)
            .with("path", std::env::temp_dir().display())
            .with("reason", error)
            .remedy("set TMPDIR to a folder with room for the whole backup")
    };
    let folder = private_folder().map_err(no_room)?;
    pace.catch_signals();
    let (mut archive, mut piece) = (tar::Archive::new(io::stdin().lock()), vec![0; PIECE_BYTES]);
    for entry in archive.entries().map_err(unread)? {
        // The library would quote the bytes, which may be anything.
        let mut entry = entry.map_err(|_| {
            unread("it is cut short, or no tar archive; an encrypted one must be decrypted first")
        })?;
        let path = entry.path().map_err(unread)?.into_owned();
        let name = path
            .file_name()
            .and_then(|it| it.to_str())
            .unwrap_or_default();
        if entry.header().entry_type().is_dir() {
            continue;
        } else if !is_own_name(name) || !entry.header().entry_type().is_file() {
            return Err(unread(format!("it has {path:?}, which no backup has")));
        }
        let (mut file, mut left) = (
            File::create(folder.path().join(name)).map_err(no_room)?,
            entry.size(),
        );
        pace.begin(format!("receiving {name}"), left);
        while left > 0 {
            let count = entry.read(&mut piece).map_err(unread)?;
            if count == 0 {
                return Err(unread(format!("it is cut short in {name}")));
            }
            file.write_all(&piece[..count]).map_err(no_room)?;
            left -= count as u64;
            pace.count(count)?;
        }
    }
    // Otherwise the writer would lose its pipe, and fail.
    io::copy(&mut archive.into_inner(), &mut io::sink()).map_err(unread)?;
    match folder.path().join(MANIFEST_HASH).exists() {
        true => Ok(folder),
        false => Err(unread("it is cut short: it ends before its manifest")),
    }
}

fn unread(reason: impl Display) -> Failure {
    Failure::new(Code::BackupDamaged)
        .with("file", "standard input")
        .with("reason", reason)
        .remedy(
            "see whether the command before the pipe has failed, or use another copy of the backup",
        )
}
