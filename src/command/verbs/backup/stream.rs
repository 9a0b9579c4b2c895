//! Writes and reads a backup as a stream: a tar archive of the backup's files, with the manifest last. Both directions
//! use a *private folder*, a temporary directory in `TMPDIR` that only its owner can access.
//!
//! The writer first writes the files of a Raft group to the private folder, verifies them there, and then sends them.
//! The module `target` limits the space that this takes. Files enter the archive in the order in which their groups are
//! finished. If a group is saved again after a failed attempt, its files can occur more than once in the archive. The
//! last copy wins, as with `tar`.
//!
//! The reader unpacks the complete archive into the private folder, because a restore verifies its files before it
//! creates anything.

use super::manifest::{MANIFEST, MANIFEST_HASH};
use super::pacer::Pacer;
use super::packing::{self, InputFormat};
use margay_client::operator::PAUSE;
use margay_engine::codes::{Code, Failure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufReader, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tempfile::TempDir;

const PIECE_BYTES: usize = 64 << 10;

/// Returns whether the argument is `-`, which stands for standard input or output.
pub(super) fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns whether a backup can contain a file with this name.
pub(super) fn is_backup_file_name(name: &str) -> bool {
    let group = name
        .strip_prefix("group-")
        .and_then(|it| it.split_once('.'));
    let is_group = group.is_some_and(|(number, kind)| {
        number.parse::<u32>().is_ok() && ["state.zst", "kept.zst"].contains(&kind)
    });
    is_group || [MANIFEST, MANIFEST_HASH].contains(&name)
}

fn private_folder() -> io::Result<TempDir> {
    tempfile::Builder::new()
        .prefix("margay-backup-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir()
}

fn usage_failure(reason: &str) -> Failure {
    Failure::new(Code::Misused).with("reason", reason)
}

/// A pipe or file whose blocking reads and writes fail when a signal arrives. The command can then remove its private
/// folder before it exits.
struct InterruptibleFile {
    file: File,
    is_interrupted: Arc<AtomicBool>,
}

impl InterruptibleFile {
    fn new(file: impl AsFd, pacer: &Pacer<'_>) -> io::Result<Self> {
        Ok(Self {
            file: file.as_fd().try_clone_to_owned()?.into(),
            is_interrupted: pacer.interrupt_flag(),
        })
    }

    /// Waits until the file is ready for `event`, or `poll` reports an error. Fails if a signal has interrupted the
    /// command.
    fn wait_for(&self, event: PollFlags) -> io::Result<()> {
        let pause = Timespec::try_from(PAUSE).expect("it is short");
        while !self.is_interrupted.load(Ordering::Relaxed) {
            if !matches!(
                poll(&mut [PollFd::new(&self.file, event)], Some(&pause)),
                Ok(0) | Err(Errno::INTR)
            ) {
                return Ok(());
            }
        }
        Err(io::Error::other("it was interrupted"))
    }
}

impl Read for InterruptibleFile {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.wait_for(PollFlags::IN)?;
        self.file.read(bytes)
    }
}

impl Write for &InterruptibleFile {
    /// Waits until the output is writable, then writes.
    ///
    /// A large write to a pipe can still block, but a signal ends it. The pipe was writable, so some bytes have been
    /// written by then. The kernel therefore returns a short write, and does not restart the call.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.wait_for(PollFlags::OUT)?;
        (&self.file).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes a tar archive to standard output, and owns the private folder in which the files are staged.
pub(super) struct ArchiveWriter {
    output: InterruptibleFile,
    /// The error of the first `send` that has failed. The archive may then end in the middle of a file, so nothing more
    /// may be appended. The lock is held during a `send`, so that the files of several workers are not interleaved.
    first_failure: Mutex<Option<Failure>>,
    pub(super) folder: TempDir,
}

impl ArchiveWriter {
    pub(super) fn new(pacer: &Pacer<'_>) -> Result<Self, Failure> {
        if io::stdout().is_terminal() {
            return Err(usage_failure(
                "`--to -` writes to standard output, which is a terminal: add a pipe",
            ));
        }
        let output = InterruptibleFile::new(io::stdout(), pacer).map_err(send_failure)?;
        // Reject `/dev/null`: the backup would be discarded, and yet be reported to the cluster as taken. A standard
        // output that was closed at startup is `/dev/null` too, because Rust's runtime reopens it.
        let device = |it: fs::Metadata| (it.file_type().is_char_device(), it.rdev());
        if output.file.metadata().map(device).ok() == fs::metadata("/dev/null").map(device).ok() {
            return Err(usage_failure(
                "`--to -` writes to standard output, which keeps nothing: add a pipe",
            ));
        }
        let folder = private_folder()
            .map_err(|error| super::files::write_failure(&std::env::temp_dir(), error))?;
        Ok(Self {
            output,
            first_failure: Mutex::default(),
            folder,
        })
    }

    /// Locks the archive. Fails if an earlier `send` has failed.
    fn lock_intact(&self) -> Result<MutexGuard<'_, Option<Failure>>, Failure> {
        let first_failure = self.first_failure.lock();
        let first_failure = first_failure.unwrap_or_else(PoisonError::into_inner);
        (*first_failure).clone().map_or(Ok(first_failure), Err)
    }

    /// Appends a file to the archive, and deletes the file. After an error, each later `send` and `finish` fails too.
    pub(super) fn send(&self, path: &Path) -> Result<(), Failure> {
        let mut first_failure = self.lock_intact()?;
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
            let entry = block.chain(&mut file).chain(padding);
            io::copy(
                &mut BufReader::with_capacity(PIECE_BYTES, entry),
                &mut &self.output,
            )?;
            fs::remove_file(path)
        };
        send().map_err(|error| first_failure.insert(send_failure(error)).clone())
    }

    /// Writes the end marker of the archive, which is two zero blocks of 512 bytes.
    ///
    /// If the output is a pipe, first waits until the reader has drained it. Otherwise a small backup could fit into
    /// the pipe's buffer, and be reported as written although it is never read.
    pub(super) fn finish(&self, pacer: &mut Pacer<'_>) -> Result<(), Failure> {
        let _guard = self.lock_intact()?;
        let kind = self
            .output
            .file
            .metadata()
            .map_err(send_failure)?
            .file_type();
        while kind.is_fifo() && rustix::io::ioctl_fionread(&self.output.file).is_ok_and(|it| it > 0)
        {
            if !crate::terminal::has_reader()
                && rustix::io::ioctl_fionread(&self.output.file).is_ok_and(|it| it > 0)
            {
                return Err(send_failure(io::ErrorKind::BrokenPipe.into()));
            }
            pacer.wait(PAUSE / 10)?;
        }
        (&self.output)
            .write_all(&[0; 1_024])
            .map_err(send_failure)?;
        match kind.is_file() {
            true => self.output.file.sync_all().map_err(send_failure),
            false => Ok(()),
        }
    }
}

fn send_failure(error: io::Error) -> Failure {
    let reason = match error.kind() == io::ErrorKind::BrokenPipe {
        true => "its reader has gone away before the end".to_owned(),
        false => error.to_string(),
    };
    Failure::new(Code::BackupNotWritten)
        .with("path", "standard output")
        .with("reason", reason)
        .remedy("delete what the reader has stored, which is no backup, and repeat the command")
}

/// The local path from which a backup or an etcd file can be read. If the input was unpacked, this also owns the
/// private folder, and deletes it on drop.
pub(super) struct LocalInput {
    pub(super) path: PathBuf,
    _unpacked: Option<TempDir>,
}

/// Makes the input that the user has named readable at a local path. Standard input (`-`), a pipe, an archive or a file
/// compressed with gzip or zstd is unpacked into a private folder. Other paths are returned unchanged. Fails, for
/// example, for another known compression format, or for a folder of several backups.
pub(super) fn resolve_input(path: &Path, pacer: &mut Pacer<'_>) -> Result<LocalInput, Failure> {
    let unreadable = |error: io::Error| {
        let failure = Failure::new(Code::FileUnreadable).with("file", path.display());
        failure
            .with("reason", error)
            .remedy("check the file and its rights")
    };
    let input = if !is_dash(path) {
        let Some(file) = open_if_packed(path).map_err(unreadable)? else {
            super::folder::reject_backup_folder(path)?;
            return Ok(LocalInput {
                path: path.to_owned(),
                _unpacked: None,
            });
        };
        InterruptibleFile::new(file, pacer)
    } else if io::stdin().is_terminal() {
        return Err(usage_failure(
            "`-` reads a backup from standard input, which is a terminal: add a pipe",
        ));
    } else {
        InterruptibleFile::new(io::stdin(), pacer)
    };
    pacer.catch_signals();
    let folder = private_folder().map_err(temp_folder_failure)?;
    let unpacked = match input.and_then(packing::decompress) {
        Ok((InputFormat::Bolt, bytes)) => {
            store_etcd_file(bytes, folder.path().join("unpacked.db"), pacer)
        }
        Ok((InputFormat::Unsupported(command), _)) => Err(Failure::new(Code::BackupUnfit)
            .with("file", path.display())
            .with("reason", "it is compressed, and not with gzip or zstd")
            .remedy(format!(
                "pipe it in, with `-` as the path: {command} FILE | ..."
            ))),
        Ok((_, bytes)) => unpack(bytes, folder.path(), pacer).map(|()| folder.path().to_owned()),
        Err(error) => Err(read_failure(error)),
    };
    // Check for a signal first, so that an interruption is not reported as a damaged backup.
    pacer.add_progress(0)?;
    Ok(LocalInput {
        path: unpacked?,
        _unpacked: Some(folder),
    })
}

/// Opens `path` if it needs unpacking, which is the case for a pipe, an archive or a compressed file. Otherwise returns
/// `None`, also if the path does not exist.
fn open_if_packed(path: &Path) -> io::Result<Option<File>> {
    let file = match File::open(path) {
        Err(error) if error.kind() != io::ErrorKind::PermissionDenied => return Ok(None),
        opened => opened?,
    };
    let kind = file.metadata()?.file_type();
    if !kind.is_file() {
        return Ok(kind.is_fifo().then_some(file));
    }
    match packing::detect(file)? {
        (InputFormat::Bolt | InputFormat::Unknown, _) => Ok(None),
        _ => File::open(path).map(Some),
    }
}

fn temp_folder_failure(error: io::Error) -> Failure {
    Failure::new(Code::BackupNotWritten)
        .with("path", std::env::temp_dir().display())
        .with("reason", error)
        .remedy("set TMPDIR to a folder with room for the whole backup")
}

/// Stores an etcd file from a stream at `path`, because parsing it needs random access. Returns `path`.
fn store_etcd_file(
    input: impl Read,
    path: PathBuf,
    pacer: &mut Pacer<'_>,
) -> Result<PathBuf, Failure> {
    pacer.begin_task("receiving the file of etcd".to_owned(), 0);
    copy_to_file(input, &path, pacer).map(|_| path)
}

/// Copies `input` to a new file at `path`, and returns the size of that file.
fn copy_to_file(mut input: impl Read, path: &Path, pacer: &mut Pacer<'_>) -> Result<u64, Failure> {
    let (mut file, mut piece, mut bytes) = (
        File::create(path).map_err(temp_folder_failure)?,
        vec![0; PIECE_BYTES],
        0,
    );
    while let count @ 1.. = input.read(&mut piece).map_err(read_failure)? {
        file.write_all(&piece[..count])
            .map_err(temp_folder_failure)?;
        bytes += count as u64;
        pacer.add_progress(count)?;
    }
    Ok(bytes)
}

/// Extracts a tar archive into `folder`. Skips files that belong to no backup, such as `SHA256SUMS`. Fails if the
/// archive is truncated, or seems to contain several backups. The files are not checked against the manifest here.
fn unpack(input: impl Read, folder: &Path, pacer: &mut Pacer<'_>) -> Result<(), Failure> {
    let mut archive = tar::Archive::new(input);
    let (mut first_parent, mut etcd_file): (Option<PathBuf>, Option<PathBuf>) = (None, None);
    // Other programs have a `manifest.json` too, so each one is kept until the backup's folder is known.
    let mut manifests: Vec<PathBuf> = Vec::new();
    let candidate = |number: usize| folder.join(format!("{MANIFEST}.{number}"));
    for entry in archive.entries().map_err(read_failure)? {
        // Discard the `tar` crate's error, because it would quote arbitrary bytes of the input.
        let mut entry = entry.map_err(|_| {
            read_failure(
                "it is cut short, or no tar archive; an encrypted one must be decrypted first",
            )
        })?;
        let path = entry.path().map_err(read_failure)?.into_owned();
        let name = path
            .file_name()
            .and_then(|it| it.to_str())
            .unwrap_or_default();
        if entry.header().entry_type().is_dir() {
            continue;
        } else if !is_backup_file_name(name) {
            pacer.note(&format!(
                "note: {path:?} is skipped, because it is no file of a backup"
            ));
            if name.ends_with("db") || path.iter().any(|it| it == "member") {
                etcd_file.get_or_insert(path);
            }
            continue;
        } else if !entry.header().entry_type().is_file() {
            return Err(Failure::new(Code::BackupUnfit)
                .with(
                    "reason",
                    format!("in this archive, {path:?} is a link or a sparse file"),
                )
                .remedy("unpack it with `tar -x`, and name the directory"));
        }
        let (parent, mut target) = (path.with_file_name(""), folder.join(name));
        if name == MANIFEST {
            target = candidate(manifests.len());
            manifests.push(parent);
        } else if *first_parent.get_or_insert_with(|| parent.clone()) != parent {
            return Err(several_backups_failure("it has files of several folders"));
        }
        pacer.begin_task(format!("receiving {name}"), entry.size());
        if copy_to_file(&mut entry, &target, pacer)? < entry.size() {
            return Err(read_failure(format!("it is cut short in {name}")));
        }
    }
    require_end(archive.into_inner())?;
    if let Some(own) = manifests
        .iter()
        .rposition(|it| Some(it) == first_parent.as_ref())
    {
        std::fs::rename(candidate(own), folder.join(MANIFEST)).map_err(temp_folder_failure)?;
    }
    let unfit = |reason: String| Failure::new(Code::BackupUnfit).with("reason", reason);
    match (first_parent, etcd_file) {
        _ if folder.join(MANIFEST_HASH).exists() => Ok(()),
        (None, Some(path)) => Err(unfit(format!("it is an archive with {path:?}")).remedy(
            "unpack it with `tar -x`, and name the snapshot or the directory of the member",
        )),
        _ => Err(read_failure("it is cut short: it ends before its manifest")),
    }
}

/// Consumes the zero padding after an archive, and fails if other data follows. If the padding were left unread, the
/// writing process would fail with a broken pipe.
fn require_end(rest: impl Read) -> Result<(), Failure> {
    // `tar` pads to its record size, which is 10 KiB by default.
    const PADDING_BYTES_MAX: usize = 64 << 20;
    for (count, byte) in BufReader::new(rest).bytes().enumerate() {
        if count == PADDING_BYTES_MAX {
            return Err(Failure::new(Code::BackupUnfit)
                .with("reason", "its padding of zeros is larger than 64 MiB"));
        } else if byte.map_err(read_failure)? != 0 {
            return Err(several_backups_failure(
                "more follows the end of its archive, as after `>>`",
            ));
        }
    }
    Ok(())
}

/// Returns the error for a stream that contains several backups. If such a stream were accepted, only one of them would
/// be verified or restored, possibly the oldest.
fn several_backups_failure(reason: &str) -> Failure {
    Failure::new(Code::BackupUnfit)
        .with("file", "the stream")
        .with("reason", reason)
        .remedy(
            "unpack it with `tar -xi`, and name one backup; of appended ones, that leaves the last",
        )
}

fn read_failure(reason: impl Display) -> Failure {
    Failure::new(Code::BackupDamaged)
        .with("file", "the stream")
        .with("reason", reason)
        .remedy(
            "see whether the command before the pipe has failed, or use another copy of the backup",
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_appended_after_a_file_that_was_sent_in_part() {
        let ((mut reader, writer), mut pacer) = (io::pipe().unwrap(), Pacer::without_output(None));
        let archive = ArchiveWriter {
            output: InterruptibleFile::new(writer, &pacer).unwrap(),
            first_failure: Mutex::default(),
            folder: private_folder().unwrap(),
        };
        let (path, is_interrupted) = (archive.folder.path().join("file"), pacer.interrupt_flag());
        fs::write(&path, vec![7; 4 << 20]).unwrap();
        // The file does not fit into the pipe, so the output fails in the middle of the file.
        let reading = std::thread::spawn(move || {
            reader.read_exact(&mut [0]).unwrap();
            is_interrupted.store(true, Ordering::SeqCst);
            io::copy(&mut reader, &mut io::sink()).unwrap()
        });
        let failure = archive.send(&path).unwrap_err();
        pacer.interrupt_flag().store(false, Ordering::SeqCst);
        assert_eq!(archive.send(&path), Err(failure.clone()));
        assert_eq!(archive.finish(&mut pacer), Err(failure));
        drop(archive);
        assert!(reading.join().unwrap() < 4 << 20);
    }
}
