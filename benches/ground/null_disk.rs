//! A disk that accepts durable writes and forgets them, so that a bench measures the log and not the disk.
//!
//! Other writes are kept, except for zeros, because a log must be formatted and recovered before it can be measured.
//! Every operation is complete at once. Cold tasks run only when the bench calls [`NullDisk::run_cold`].

use margay_engine::storage::{Block, ColdTask, Disk, OpenMode, Slice, WriteToken};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The contents of a file. Zeros take no memory.
#[derive(Default)]
struct Contents {
    size_bytes: u64,
    /// Pieces that are not all zeros, by their offset.
    pieces: BTreeMap<u64, Vec<u8>>,
}

/// A file on a [`NullDisk`].
#[derive(Clone, Default)]
pub(crate) struct NullFile(Rc<RefCell<Contents>>);

/// The files, and the writes whose completion was not taken yet.
#[derive(Default)]
struct State {
    files: BTreeMap<PathBuf, NullFile>,
    writes: VecDeque<(WriteToken, usize)>,
    cold: Vec<ColdTask>,
}

/// A disk without costs. Clones share their files.
#[derive(Clone, Default)]
pub(crate) struct NullDisk(Rc<RefCell<State>>);

impl NullDisk {
    /// Takes the oldest durable write that has not completed. Returns its token and its size in bytes.
    pub(crate) fn take_write(&self) -> Option<(WriteToken, usize)> {
        self.0.borrow_mut().writes.pop_front()
    }

    /// Runs the cold tasks. A task that waits for something other than this disk is kept.
    pub(crate) fn run_cold(&self) {
        let tasks = std::mem::take(&mut self.0.borrow_mut().cold);
        let mut context = Context::from_waker(Waker::noop());
        for mut task in tasks {
            if task.as_mut().poll(&mut context).is_pending() {
                self.0.borrow_mut().cold.push(task);
            }
        }
    }

    /// Runs a cold operation to its end. It never has to wait.
    ///
    /// # Panics
    /// If the operation waits for something other than this disk.
    pub(crate) fn run<F: Future>(&self, future: F) -> F::Output {
        match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => output,
            Poll::Pending => panic!("everything is ready at once here"),
        }
    }
}

impl Disk for NullDisk {
    type File = NullFile;

    fn write_durable(&self, _: &NullFile, _: u64, bytes: Slice, token: WriteToken) {
        self.0.borrow_mut().writes.push_back((token, bytes.len()));
    }

    async fn open(&self, path: &Path, mode: OpenMode) -> io::Result<NullFile> {
        let mut state = self.0.borrow_mut();
        let missing = || io::Error::from(io::ErrorKind::NotFound);
        match mode {
            OpenMode::Existing => state.files.get(path).cloned().ok_or_else(missing),
            OpenMode::New => Ok(state.files.entry(path.to_owned()).or_default().clone()),
        }
    }

    async fn size_bytes(&self, file: &NullFile) -> io::Result<u64> {
        Ok(file.0.borrow().size_bytes)
    }

    async fn allocate(&self, file: &NullFile, size_bytes: u64) -> io::Result<()> {
        let mut contents = file.0.borrow_mut();
        contents.size_bytes = contents.size_bytes.max(size_bytes);
        Ok(())
    }

    async fn punch_hole(&self, _: &NullFile, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    async fn read(
        &self,
        file: &NullFile,
        offset_bytes: u64,
        mut buffer: Block,
    ) -> (io::Result<usize>, Block) {
        let contents = file.0.borrow();
        let left = contents.size_bytes.saturating_sub(offset_bytes);
        let bytes = usize::try_from(left).unwrap_or(usize::MAX);
        let into = buffer.bytes_mut();
        let bytes = bytes.min(into.len());
        into[..bytes].fill(0);
        for (at, piece) in &contents.pieces {
            for (place, byte) in (*at..).zip(piece) {
                let place = place.checked_sub(offset_bytes).map(usize::try_from);
                if let Some(Ok(place)) = place
                    && place < bytes
                {
                    into[place] = *byte;
                }
            }
        }
        (Ok(bytes), buffer)
    }

    async fn write(&self, file: &NullFile, offset_bytes: u64, bytes: Slice) -> io::Result<usize> {
        let mut contents = file.0.borrow_mut();
        let end = offset_bytes + bytes.len() as u64;
        contents.size_bytes = contents.size_bytes.max(end);
        // Segments are filled with zeros often. Checking them in pieces lets the compiler compare many bytes at once.
        let mut pieces = bytes.chunks(4096);
        if pieces.any(|piece| piece.iter().fold(0, |all, byte| all | byte) != 0) {
            contents.pieces.insert(offset_bytes, bytes.to_vec());
        }
        Ok(bytes.len())
    }

    async fn sync(&self, _: &NullFile) -> io::Result<()> {
        Ok(())
    }

    async fn sync_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    async fn create_directory(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    async fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let state = self.0.borrow();
        let inside = state
            .files
            .keys()
            .filter(|file| file.parent() == Some(path));
        let names = inside.filter_map(|file| file.file_name());
        Ok(names
            .map(|name| name.to_string_lossy().into_owned())
            .collect())
    }

    async fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.borrow_mut().files.remove(path);
        Ok(())
    }

    async fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    async fn pause(&self, _: Duration) -> io::Result<()> {
        Ok(())
    }

    fn spawn(&self, task: ColdTask) {
        self.0.borrow_mut().cold.push(task);
    }
}
