//! A read-only implementation of `Disk`. It lets `inspect` run the server's storage code without any risk of modifying
//! the files, because every write fails or panics.
//!
//! Files are opened read-only, so this also works on a file system that is mounted read-only. Direct I/O is used where
//! possible, to show what is on the device rather than in the page cache. All operations are synchronous.
//!
//! The storage code treats a file that it cannot open as lost. That is correct for a missing file, but wrong for a file
//! that the user has no permission to read. So the disk remembers the first failure to open a file, other than "not
//! found", or to read one for lack of memory. Callers check `take_access_error` before they trust a result.

use margay_engine::storage::{Block, ColdTask, Disk, OpenMode, Slice, WriteToken, is_shortage};
use rustix::fs::{CWD, Mode, OFlags, openat, statvfs};
use rustix::io::Errno;
use std::cell::RefCell;
use std::fs::File;
use std::future::Future;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// A disk that refuses writes. It remembers the first failure to open a file, other than "not found".
#[derive(Clone, Debug, Default)]
pub(super) struct ReadOnlyDisk {
    access_error: Rc<RefCell<Option<(PathBuf, io::Error)>>>,
}

/// A file that is open for reading.
#[derive(Clone, Debug)]
pub(super) struct ReadOnlyFile {
    file: Rc<File>,
    path: Rc<Path>,
}

/// Runs a future that uses this disk. A single poll is enough, because all operations of the disk are synchronous.
pub(super) fn poll_once<F: Future>(future: F) -> F::Output {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => unreachable!("every operation of this disk ends before it returns"),
    }
}

impl ReadOnlyDisk {
    /// Returns and clears the remembered failure to open a file, with the path of that file.
    pub(super) fn take_access_error(&self) -> Option<(PathBuf, io::Error)> {
        self.access_error.borrow_mut().take()
    }

    fn remember(&self, path: &Path, error: &io::Error) {
        let mut first = self.access_error.borrow_mut();
        first.get_or_insert((path.to_owned(), error.kind().into()));
    }

    fn open_file(&self, path: &Path) -> io::Result<ReadOnlyFile> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        let opened = match openat(CWD, path, flags | OFlags::DIRECT, Mode::empty()) {
            // Some file systems do not support direct I/O, and a copy of a data directory may be on any file system.
            Err(Errno::INVAL) => openat(CWD, path, flags, Mode::empty()),
            other => other,
        };
        match opened {
            Ok(file) => Ok(ReadOnlyFile {
                file: Rc::new(file.into()),
                path: path.into(),
            }),
            Err(error) => {
                let error = io::Error::from(error);
                if error.kind() != ErrorKind::NotFound {
                    self.remember(path, &error);
                }
                Err(error)
            }
        }
    }
}

impl ReadOnlyFile {
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        match read_full(&self.file, offset, into) {
            // This error means that the device requires a larger alignment for direct I/O than the storage code uses.
            // Fall back to a buffered read.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                read_full(&File::open(&self.path)?, offset, into)
            }
            other => other,
        }
    }
}

/// Reads until `into` is full or the file ends.
fn read_full(file: &File, offset: u64, into: &mut [u8]) -> io::Result<usize> {
    let mut bytes_read = 0;
    while let Some(rest) = into.get_mut(bytes_read..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + bytes_read as u64) {
            Ok(0) => break,
            Ok(count) => bytes_read += count,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            // This error after a short read means that the file has ended: the next offset is unaligned, which direct
            // I/O rejects. So treat the error as the end of the file.
            Err(error) if error.kind() == ErrorKind::InvalidInput && bytes_read > 0 => break,
            Err(error) => return Err(error),
        }
    }
    Ok(bytes_read)
}

fn refuse<T>() -> io::Result<T> {
    Err(ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for ReadOnlyDisk {
    type File = ReadOnlyFile;

    fn write_durable(&self, file: &ReadOnlyFile, _: u64, _: Slice, token: WriteToken) {
        unreachable!("write {token:?} to {} while looking", file.path.display())
    }

    async fn open(&self, path: &Path, mode: OpenMode) -> io::Result<ReadOnlyFile> {
        match mode {
            OpenMode::Existing => self.open_file(path),
            OpenMode::New => refuse(),
        }
    }

    async fn size_bytes(&self, file: &ReadOnlyFile) -> io::Result<u64> {
        Ok(file.file.metadata()?.len())
    }

    async fn allocate(&self, _: &ReadOnlyFile, _: u64) -> io::Result<()> {
        refuse()
    }

    async fn punch_hole(&self, _: &ReadOnlyFile, _: u64, _: u64) -> io::Result<()> {
        refuse()
    }

    async fn read(
        &self,
        file: &ReadOnlyFile,
        offset_bytes: u64,
        mut buffer: Block,
    ) -> (io::Result<usize>, Block) {
        let result = file.read(offset_bytes, buffer.bytes_mut());
        if let Some(error) = result.as_ref().err().filter(|it| is_shortage(it)) {
            self.remember(&file.path, error);
        }
        (result, buffer)
    }

    async fn write(&self, _: &ReadOnlyFile, _: u64, _: Slice) -> io::Result<usize> {
        refuse()
    }

    async fn sync(&self, _: &ReadOnlyFile) -> io::Result<()> {
        refuse()
    }

    async fn sync_directory(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    async fn create_directory(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    async fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(path)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    async fn remove(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    async fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stats = statvfs(path)?;
        Ok(stats.f_bavail.saturating_mul(stats.f_frsize))
    }

    async fn pause(&self, _: Duration) -> io::Result<()> {
        Ok(())
    }

    /// Panics, because the code that reads the files starts no background tasks.
    fn spawn(&self, _: ColdTask) {
        unreachable!("a task while looking")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn directory() -> tempfile::TempDir {
        tempfile::tempdir_in(".").unwrap()
    }

    #[test]
    fn a_file_is_read_to_its_end_and_no_further() {
        let directory = directory();
        let path = directory.path().join("file");
        fs::write(&path, [7; 5000]).unwrap();
        let disk = ReadOnlyDisk::default();
        let file = poll_once(disk.open(&path, OpenMode::Existing)).unwrap();
        let (count, buffer) = poll_once(disk.read(&file, 4096, Block::for_reading(8192)));
        let count = count.unwrap();
        assert_eq!(&buffer.bytes()[..count], &[7; 904][..]);
        assert_eq!(poll_once(disk.size_bytes(&file)).unwrap(), 5000);
    }

    #[test]
    fn writing_operations_are_refused() {
        let directory = directory();
        let path = directory.path().join("file");
        fs::write(&path, [7; 4096]).unwrap();
        let disk = ReadOnlyDisk::default();
        let file = poll_once(disk.open(&path, OpenMode::Existing)).unwrap();
        let new = directory.path().join("new");
        let bytes = || Block::copy_of(&[0; 4096]).as_slice();
        let refusals = [
            poll_once(disk.open(&new, OpenMode::New)).map(|_| ()),
            poll_once(disk.write(&file, 0, bytes())).map(|_| ()),
            poll_once(disk.allocate(&file, 8192)),
            poll_once(disk.sync(&file)),
            poll_once(disk.sync_directory(directory.path())),
            poll_once(disk.create_directory(&new)),
            poll_once(disk.remove(&path)),
        ];
        for refusal in refusals {
            let kind = refusal.map_err(|error| error.kind());
            assert_eq!(kind, Err(ErrorKind::ReadOnlyFilesystem));
        }
        assert_eq!(fs::read(&path).unwrap(), [7; 4096]);
        assert_eq!(poll_once(disk.list(directory.path())).unwrap(), ["file"]);
    }

    #[test]
    #[should_panic(expected = "while looking")]
    fn a_durable_write_panics() {
        let directory = directory();
        let path = directory.path().join("file");
        fs::write(&path, [7; 4096]).unwrap();
        let disk = ReadOnlyDisk::default();
        let file = poll_once(disk.open(&path, OpenMode::Existing)).unwrap();
        disk.write_durable(
            &file,
            0,
            Block::copy_of(&[0; 4096]).as_slice(),
            WriteToken(1),
        );
    }

    #[test]
    fn access_errors_other_than_not_found_are_remembered() {
        let directory = directory();
        let disk = ReadOnlyDisk::default();
        let missing = directory.path().join("missing");
        assert!(poll_once(disk.open(&missing, OpenMode::Existing)).is_err());
        assert!(disk.take_access_error().is_none());
        fs::write(directory.path().join("file"), "").unwrap();
        let below = directory.path().join("file/below");
        assert!(poll_once(disk.open(&below, OpenMode::Existing)).is_err());
        let (path, error) = disk.take_access_error().unwrap();
        assert_eq!((path, error.kind()), (below, ErrorKind::NotADirectory));
    }
}
