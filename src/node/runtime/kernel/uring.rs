//! The io_uring of a core.
//!
//! It is created and entered by one thread (SINGLE_ISSUER), and completions are made when it is entered
//! (DEFER_TASKRUN), never in the middle of the core's work. Each request carries the key of its operation.

use super::buffers::{ReceiveBufferSizes, ReceiveBuffers};
use super::operation::{Operation, OperationOutput, Outcome, Wait};
use super::request::{RECEIVE_GROUP, Scratch, StartedOperation, entry_of, scratch_of, watch_entry};
use crate::runtime::slots::{Key, Slots};
use crate::runtime::uring_refusal::UringRefusal;
use io_uring::{EnterFlags, IoUring, cqueue, squeue};
use std::collections::VecDeque;
use std::io;
use std::mem;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Entries of the submission queue: about what one turn starts under load.
const SUBMISSION_ENTRIES: u32 = 512;
/// Entries of the completion queue: what a turn of thousands of connections completes without overflow.
const COMPLETION_ENTRIES: u32 = 4096;
/// Calls for more completions in one turn. What is left then waits for the next turn.
const FURTHER_ENTERS_MAX: usize = 60;
/// Stands for the bell in place of a key. No key has this number.
const WAKE_USER_DATA: u64 = 0;

/// How often an operation on a file is repeated if the kernel returns EAGAIN. Some kernels do so for valid reads and
/// writes when a queue is full or memory is short.
const TRIES_MAX: u8 = 100;

/// The io_uring of a core.
pub(super) struct Uring {
    kernel: IoUring,
    /// Requests for which the submission queue had no room.
    unsent: VecDeque<squeue::Entry>,
    pub(super) buffers: ReceiveBuffers,
    /// Started operations that wait for a disk.
    on_disk_count: usize,
    wake_fd: Option<OwnedFd>,
}

impl Uring {
    /// Makes a ring for the calling thread. The kernel holds on to `directory_lock` until nothing of the ring is under
    /// way any more, even when the process was killed: registered files are let go of when all requests have ended
    /// (`io_ring_ctx_free` in `io_uring/io_uring.c`).
    pub(super) fn new(
        sizes: ReceiveBufferSizes,
        directory_lock: Option<&OwnedFd>,
    ) -> Result<Self, UringRefusal> {
        let unregistered = |error| UringRefusal::new("io_uring_register", &error);
        let kernel = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_cqsize(COMPLETION_ENTRIES)
            .build(SUBMISSION_ENTRIES)
            .map_err(|error| UringRefusal::new("io_uring_setup", &error))?;
        if let Some(directory_lock) = directory_lock {
            kernel
                .submitter()
                .register_files(&[directory_lock.as_raw_fd()])
                .map_err(unregistered)?;
        }
        let buffers = ReceiveBuffers::new(sizes);
        // SAFETY: the entries are page aligned and stay where they are until this ring is dropped; `leak_buffers` keeps
        // them alive if the kernel may still use them.
        unsafe {
            kernel
                .submitter()
                .register_buf_ring_with_flags(
                    buffers.entries_address(),
                    buffers.count(),
                    RECEIVE_GROUP,
                    0,
                )
                .map_err(unregistered)?;
        }
        Ok(Self {
            kernel,
            wake_fd: None,
            unsent: VecDeque::new(),
            buffers,
            on_disk_count: 0,
        })
    }

    /// Lets each write to an eventfd end the sleep in `enter`.
    pub(super) fn wake_on(&mut self, wake_fd: &OwnedFd) -> io::Result<()> {
        self.wake_fd = Some(wake_fd.try_clone()?);
        self.watch_wake_fd();
        Ok(())
    }

    fn watch_wake_fd(&mut self) {
        self.unsent.extend(
            self.wake_fd
                .iter()
                .map(|it| watch_entry(it).user_data(WAKE_USER_DATA)),
        );
    }

    /// Hands an operation to the kernel, at the next `enter`.
    ///
    /// # Safety
    /// Until its last outcome is taken, the operation may be moved or leaked, but not dropped, and its bytes not used.
    pub(super) unsafe fn submit(&mut self, key: Key, started: &mut StartedOperation) {
        started.scratch = scratch_of(&started.operation).map(Box::new);
        self.on_disk_count += usize::from(started.operation.is_on_file());
        self.push(key, started, squeue::Flags::empty());
    }

    fn push(&mut self, key: Key, started: &mut StartedOperation, flags: squeue::Flags) {
        let entry = entry_of(&mut started.operation, started.scratch.as_deref_mut())
            .flags(flags)
            .user_data(key.number());
        self.unsent.push_back(entry);
        self.fill_submissions();
    }

    /// Asks for an operation again for which the kernel only lacked something for a moment. Gives whether it did: then
    /// there is no completion yet.
    fn try_again(&mut self, key: Key, started: &mut StartedOperation, result: i32) -> bool {
        if !matches!(-result, libc::EAGAIN | libc::EINTR) {
            return false;
        }
        if !started.operation.is_retryable() || started.tries_failed == TRIES_MAX {
            return false;
        }
        started.tries_failed += 1;
        // A worker of the kernel's may wait for what was missing; a first try may not.
        self.push(key, started, squeue::Flags::ASYNC);
        true
    }

    /// Gives the kernel what was started and lets it make completions.
    pub(super) fn enter(&mut self, wait: Wait) -> io::Result<()> {
        loop {
            self.fill_submissions();
            let last = self.unsent.is_empty();
            let want = usize::from(wait == Wait::Block && last);
            match self.enter_once(want).and_then(|()| self.finish_deferred()) {
                Ok(()) if last => return Ok(()),
                Ok(()) => {}
                // Interrupted, or the completion queue is full: the core takes what is there and comes back.
                Err(error) if is_transient(&error) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Since Linux 6.13, one call makes at most 20 completions. With many connections, each turn would then send and
    /// write a small batch of its own.
    fn finish_deferred(&mut self) -> io::Result<()> {
        for _ in 0..FURTHER_ENTERS_MAX {
            if !self.kernel.submission().taskrun() {
                break;
            }
            // The flag can stay set although nothing is left.
            let before = self.kernel.completion().len();
            self.enter_once(0)?;
            if self.kernel.completion().len() == before {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn peek_completion(&mut self) -> bool {
        !self.kernel.completion().is_empty()
    }

    pub(super) fn next_outcome(&mut self, all: &mut Slots<StartedOperation>) -> Option<Outcome> {
        loop {
            let entry = self.kernel.completion().next()?;
            let is_last = !cqueue::more(entry.flags());
            if entry.user_data() == WAKE_USER_DATA {
                if is_last {
                    self.watch_wake_fd();
                }
                continue;
            }
            let key = Key::from_number(entry.user_data());
            let started = all
                .find_mut(key)
                .expect("the kernel completes what was started");
            if self.try_again(key, started, entry.result()) {
                continue;
            }
            self.on_disk_count -= usize::from(started.operation.is_on_file());
            let buffer = cqueue::buffer_select(entry.flags());
            let (result, output) = match u32::try_from(entry.result()) {
                Ok(number) => (Ok(number), self.output_of(started, number, buffer)),
                Err(_) => (
                    Err(io::Error::from_raw_os_error(-entry.result())),
                    OperationOutput::Nothing,
                ),
            };
            return Some(Outcome {
                key,
                result,
                output,
                is_last,
            });
        }
    }

    /// Lets go of the kept file. The kernel takes a ring apart later, and until then the file system could not be
    /// unmounted.
    pub(super) fn unregister_lock(&self) {
        // An error says that no file was kept.
        let _ = self.kernel.submitter().unregister_files();
    }

    /// Leaks the receive buffers: the kernel takes its time to let go of a ring, and may write until then.
    pub(super) fn leak_buffers(&mut self) {
        let empty = ReceiveBuffers::new(ReceiveBufferSizes {
            count: 1,
            buffer_bytes: 1,
        });
        mem::forget(mem::replace(&mut self.buffers, empty));
    }

    fn output_of(
        &self,
        started: &StartedOperation,
        number: u32,
        buffer: Option<u16>,
    ) -> OperationOutput {
        if let Some(id) = buffer {
            return OperationOutput::Received(self.buffers.lend(id, number));
        }
        match (&started.operation, started.scratch.as_deref()) {
            (Operation::Accept { .. } | Operation::Open { .. }, _) => {
                let descriptor =
                    i32::try_from(number).expect("the kernel's descriptors are positive");
                // SAFETY: the kernel made this descriptor for this completion, and nobody else has its number.
                OperationOutput::Descriptor(unsafe { OwnedFd::from_raw_fd(descriptor) })
            }
            (Operation::Size { .. }, Some(Scratch::Metadata(metadata))) => {
                // SAFETY: the request succeeded, so the kernel has filled the structure; all of it is plain numbers.
                OperationOutput::SizeBytes(unsafe { metadata.assume_init_ref() }.stx_size)
            }
            _ => OperationOutput::Nothing,
        }
    }

    fn fill_submissions(&mut self) {
        let mut queue = self.kernel.submission();
        while let Some(entry) = self.unsent.front() {
            // SAFETY: what the entry points to belongs to a submitted operation, and stays in place on
            // the heap, until the kernel has completed the request for the last time.
            if unsafe { queue.push(entry) }.is_err() {
                break;
            }
            self.unsent.pop_front();
        }
    }

    /// The kernel books each wait in a ring as iowait, unless it is told otherwise. An idle node would look like a
    /// disk that hangs. Before Linux 6.15 it cannot be told.
    fn enter_flags(&self) -> EnterFlags {
        if self.on_disk_count == 0 && self.kernel.params().is_feature_no_iowait() {
            EnterFlags::GETEVENTS | EnterFlags::NO_IOWAIT
        } else {
            EnterFlags::GETEVENTS
        }
    }

    fn enter_once(&mut self, want: usize) -> io::Result<()> {
        let flags = self.enter_flags().bits();
        let submissions = self.kernel.submission().len();
        let to_submit = u32::try_from(submissions).expect("the queue has a small size");
        let want = u32::try_from(want).expect("zero or one");
        // SAFETY: no argument structure is passed, and the entries in the queue are valid, see `fill_submissions`.
        let entered = unsafe {
            self.kernel
                .submitter()
                .enter::<libc::sigset_t>(to_submit, want, flags, None)
        };
        entered.map(|_| ())
    }
}

/// Would the same call succeed after completions have been taken?
fn is_transient(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::EINTR | libc::EAGAIN | libc::EBUSY)
    )
}

#[cfg(test)]
mod tests {
    use super::super::operation::Purpose;
    use super::super::ring::tests::{SIZES, has_io_uring, null};
    use super::*;

    fn start(ring: &mut Uring, all: &mut Slots<StartedOperation>, operation: Operation) {
        let key = all.insert(StartedOperation::new(Purpose::Detached, operation));
        // SAFETY: each test waits for what the kernel writes.
        unsafe { ring.submit(key, all.find_mut(key).unwrap()) };
    }

    fn ring_with(operation: Operation) -> Option<(Uring, Slots<StartedOperation>)> {
        let mut ring = has_io_uring().then(|| Uring::new(SIZES, None).unwrap())?;
        let mut all = Slots::new();
        start(&mut ring, &mut all, operation);
        Some((ring, all))
    }

    /// Lets the kernel end what was started, and tells the ring that the kernel could not do it just then.
    fn fail_for_now(ring: &mut Uring, all: &mut Slots<StartedOperation>) -> bool {
        ring.enter(Wait::Block).unwrap();
        let entry = ring.kernel.completion().next().expect("it has ended");
        let key = Key::from_number(entry.user_data());
        ring.try_again(key, all.find_mut(key).unwrap(), -libc::EAGAIN)
    }

    #[test]
    fn what_the_kernel_cannot_do_just_then_is_asked_for_again_so_often() {
        let Some((mut ring, mut all)) = ring_with(Operation::Size { file: null() }) else {
            return;
        };
        for _ in 0..TRIES_MAX {
            assert!(fail_for_now(&mut ring, &mut all));
        }
        assert!(!fail_for_now(&mut ring, &mut all), "no more tries");
    }

    #[test]
    fn what_was_asked_for_again_completes_once() {
        let Some((mut ring, mut all)) = ring_with(Operation::Size { file: null() }) else {
            return;
        };
        assert!(fail_for_now(&mut ring, &mut all));
        ring.enter(Wait::Block).unwrap();
        let outcome = ring.next_outcome(&mut all).expect("it was done again");
        assert!(matches!(outcome.output, OperationOutput::SizeBytes(0)));
        assert!(outcome.is_last);
    }

    #[test]
    fn only_a_wait_for_the_disk_is_iowait() {
        let duration = std::time::Duration::from_hours(1);
        let Some((mut ring, mut all)) = ring_with(Operation::Pause { duration }) else {
            return;
        };
        let can_be_told = ring.kernel.params().is_feature_no_iowait();
        let is_iowait = |ring: &Uring| !ring.enter_flags().contains(EnterFlags::NO_IOWAIT);
        assert_eq!(is_iowait(&ring), !can_be_told);
        start(&mut ring, &mut all, Operation::Size { file: null() });
        assert!(is_iowait(&ring));
        while ring.next_outcome(&mut all).is_none() {
            ring.enter(Wait::Block).unwrap();
        }
        assert_eq!(is_iowait(&ring), !can_be_told);
    }

    /// What one lost is told by the first failure only.
    #[test]
    fn a_sync_is_never_repeated() {
        if let Some((mut ring, mut all)) = ring_with(Operation::Sync { file: null() }) {
            assert!(!fail_for_now(&mut ring, &mut all));
        }
    }
}
