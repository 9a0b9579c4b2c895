//! Runs the I/O operations of a shard (an event loop thread) with io_uring.
//!
//! The ring is created and used by a single thread (`SINGLE_ISSUER`). The kernel posts completions only when that
//! thread calls `io_uring_enter` (`DEFER_TASKRUN`), so posting them does not interrupt the shard's work. The
//! `user_data` of an operation's request is the key of that operation.

use super::buffers::{ReceiveBufferSizes, UringBuffers};
use super::operation::{Operation, OperationOutput, Outcome, Wait};
use super::request::{
    RECEIVE_BUFFER_GROUP, Scratch, StartedOperation, build_request, scratch_of, watch_request,
};
use crate::runtime::slots::{Key, Slots};
use crate::runtime::uring_refusal::UringRefusal;
use io_uring::{EnterFlags, IoUring, cqueue, squeue};
use std::collections::VecDeque;
use std::io;
use std::mem;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// The size of the submission queue. It is about the number of operations that one iteration of the event loop starts
/// under load.
const SUBMISSION_ENTRIES: u32 = 512;
/// The size of the completion queue. It holds the completions of thousands of connections without overflowing.
const COMPLETION_ENTRIES: u32 = 4096;
/// The maximum number of `io_uring_enter` calls that one call of `finish_deferred` makes. Remaining completions are
/// collected in the next iteration of the event loop.
const EXTRA_ENTERS_MAX: usize = 60;
/// The `user_data` of the request that watches `Uring::wake_fd`. No operation has a key with this number.
const WAKE_USER_DATA: u64 = 0;

/// The maximum number of times that a file operation is retried after `EAGAIN` or `EINTR`. Some kernels return `EAGAIN`
/// for valid reads and writes when a queue is full or memory is short.
const RETRIES_MAX: u8 = 100;

/// The io_uring driver of one shard.
pub(super) struct Uring {
    /// The ring itself, with its submission queue and its completion queue.
    io_uring: IoUring,
    /// Requests that are not in the submission queue yet, usually because it was full.
    unqueued: VecDeque<squeue::Entry>,
    pub(super) buffers: UringBuffers,
    /// The number of file operations in flight.
    file_operations: usize,
    /// The eventfd that worker threads signal when they have finished a file operation. `None` without such threads.
    wake_fd: Option<OwnedFd>,
    /// Whether the kernel has dropped an operation because it could not start a worker thread. `enter` then fails.
    lacks_worker: bool,
}

impl Uring {
    /// Creates an io_uring for the calling thread.
    ///
    /// `directory_lock` is the descriptor that locks the data directory. It is registered with the ring, and the kernel
    /// releases registered files only when all requests have ended (`io_ring_ctx_free` in `io_uring/io_uring.c`). So
    /// the directory stays locked while a write is in flight, even if the process was killed.
    pub(super) fn new(
        sizes: ReceiveBufferSizes,
        directory_lock: Option<&OwnedFd>,
    ) -> Result<Self, UringRefusal> {
        let register_error = |error| UringRefusal::new("io_uring_register", &error);
        let io_uring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_cqsize(COMPLETION_ENTRIES)
            .build(SUBMISSION_ENTRIES)
            .map_err(|error| UringRefusal::new("io_uring_setup", &error))?;
        if let Some(directory_lock) = directory_lock {
            io_uring
                .submitter()
                .register_files(&[directory_lock.as_raw_fd()])
                .map_err(register_error)?;
        }
        let buffers = UringBuffers::new(sizes);
        // SAFETY: the entries are page aligned, and do not move until this ring is dropped. If requests are still in
        // flight then, the owner first calls `leak_buffers`, which keeps the entries alive.
        unsafe {
            io_uring
                .submitter()
                .register_buf_ring_with_flags(
                    buffers.entries_address(),
                    buffers.count(),
                    RECEIVE_BUFFER_GROUP,
                    0,
                )
                .map_err(register_error)?;
        }
        Ok(Self {
            io_uring,
            wake_fd: None,
            unqueued: VecDeque::new(),
            buffers,
            file_operations: 0,
            lacks_worker: false,
        })
    }

    /// Makes the kernel start its worker threads on `cores`. They run the operations that would block, such as fsync,
    /// and otherwise inherit the affinity of the shard. All rings of a thread share their workers, so this also applies
    /// to the rings of glommio.
    ///
    /// `cores` must not include the core that the shard is pinned to. Since Linux 6.2, a worker would then use only
    /// that core, because the kernel intersects the mask with the affinity that the worker has inherited.
    pub(super) fn place_workers(&self, cores: &[usize]) {
        assert!(!cores.is_empty(), "workers need a core");
        // SAFETY: the mask is an array of integers, in which all bits zero means no core.
        let mut mask: libc::cpu_set_t = unsafe { mem::zeroed() };
        for core in cores
            .iter()
            .filter(|it| **it < 8 * size_of::<libc::cpu_set_t>())
        {
            // SAFETY: the filter keeps the bit inside the mask.
            unsafe { libc::CPU_SET(*core, &mut mask) };
        }
        // An old kernel or a sandbox may refuse. The workers then stay on the shard's core, which costs only latency.
        if let Err(error) = self.io_uring.submitter().register_iowq_aff(&mask) {
            tracing::debug!(%error, "the workers of io_uring stay on the core of their shard");
        }
    }

    /// Registers an eventfd, so that each write to it wakes a blocked `enter`.
    pub(super) fn wake_on(&mut self, wake_fd: &OwnedFd) -> io::Result<()> {
        self.wake_fd = Some(wake_fd.try_clone()?);
        self.watch_wake_fd();
        Ok(())
    }

    /// Queues a multishot poll request for `wake_fd`, if there is one.
    fn watch_wake_fd(&mut self) {
        self.unqueued.extend(
            self.wake_fd
                .iter()
                .map(|it| watch_request(it).user_data(WAKE_USER_DATA)),
        );
    }

    /// Queues an operation. The next call of `enter` submits it to the kernel.
    ///
    /// # Safety
    /// Until the last outcome has been taken, the caller must not drop the operation or access its buffer. The caller
    /// may move or leak the operation.
    pub(super) unsafe fn submit(&mut self, key: Key, started: &mut StartedOperation) {
        started.scratch = scratch_of(&started.operation).map(Box::new);
        self.file_operations += usize::from(started.operation.is_file_operation());
        self.push(key, started, squeue::Flags::empty());
    }

    /// Builds the request for an operation, and queues it with `flags`.
    fn push(&mut self, key: Key, started: &mut StartedOperation, flags: squeue::Flags) {
        let entry = build_request(&mut started.operation, started.scratch.as_deref_mut())
            .flags(flags)
            .user_data(key.number());
        self.unqueued.push_back(entry);
        self.fill_submissions();
    }

    /// Resubmits a retryable file operation that has failed with `EAGAIN` or `EINTR`. Returns whether the operation was
    /// resubmitted, in which case the caller must not report this result.
    fn retry_if_transient(
        &mut self,
        key: Key,
        started: &mut StartedOperation,
        result: i32,
    ) -> bool {
        if !matches!(-result, libc::EAGAIN | libc::EINTR) {
            return false;
        }
        if !started.operation.is_retryable() || started.retries == RETRIES_MAX {
            return false;
        }
        started.retries += 1;
        // `ASYNC` runs the retry on a kernel worker thread. Unlike the first attempt, a worker may block until the
        // missing resource is available.
        self.push(key, started, squeue::Flags::ASYNC);
        true
    }

    /// Submits the queued requests, and lets the kernel post completions. With `Wait::Block`, waits for a completion,
    /// unless the system call returns early with a temporary error.
    pub(super) fn enter(&mut self, wait: Wait) -> io::Result<()> {
        if self.lacks_worker {
            return Err(io::Error::other(
                "the kernel cannot start a worker thread for file I/O; the limit of threads is probably reached \
                 (TasksMax=, ulimit -u, or a container's pids limit)",
            ));
        }
        loop {
            self.fill_submissions();
            let is_all_queued = self.unqueued.is_empty();
            let min_complete = usize::from(wait == Wait::Block && is_all_queued);
            match self
                .enter_once(min_complete)
                .and_then(|()| self.finish_deferred())
            {
                Ok(()) if is_all_queued => return Ok(()),
                Ok(()) => {}
                // The call was interrupted, or the completion queue is full. The event loop takes the available
                // completions, and then calls again.
                Err(error) if is_transient(&error) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Calls `io_uring_enter` repeatedly, until the kernel has posted its deferred completions or `EXTRA_ENTERS_MAX`
    /// is reached.
    ///
    /// Since Linux 6.13, one call posts at most 20 deferred completions. With only one call, each iteration of the
    /// event loop would see few client requests, and would send and write them in small batches.
    fn finish_deferred(&mut self) -> io::Result<()> {
        for _ in 0..EXTRA_ENTERS_MAX {
            if !self.io_uring.submission().taskrun() {
                break;
            }
            // The `taskrun` flag can stay set although no work is left, so also stop if a call posts nothing.
            let before = self.io_uring.completion().len();
            self.enter_once(0)?;
            if self.io_uring.completion().len() == before {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the completion queue has an entry. Does not take the entry.
    pub(super) fn peek_completion(&mut self) -> bool {
        !self.io_uring.completion().is_empty()
    }

    /// Takes the next result from the completion queue. Skips the completions of `wake_fd`, failures that cause a
    /// retry, and operations that got no worker thread. `in_flight` holds the operations in flight.
    pub(super) fn next_outcome(
        &mut self,
        in_flight: &mut Slots<StartedOperation>,
    ) -> Option<Outcome> {
        loop {
            let entry = self.io_uring.completion().next()?;
            let is_last = !cqueue::more(entry.flags());
            if entry.user_data() == WAKE_USER_DATA {
                if is_last {
                    self.watch_wake_fd();
                }
                continue;
            }
            let key = Key::from_number(entry.user_data());
            let started = in_flight
                .find_mut(key)
                .expect("the kernel completes what was started");
            if self.retry_if_transient(key, started, entry.result()) {
                continue;
            }
            if has_got_no_worker(started, entry.result()) {
                // The shard would take this result for a failure of its disk. So the operation never completes, and
                // the next call of `enter` ends the event loop with the real cause.
                self.lacks_worker = true;
                continue;
            }
            self.file_operations -= usize::from(started.operation.is_file_operation());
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

    /// Unregisters the lock file of the data directory. The kernel tears down a closed ring asynchronously, and until
    /// then the registered file would prevent unmounting the file system.
    pub(super) fn unregister_lock(&self) {
        // The call fails if no file was registered, which is harmless.
        let _ = self.io_uring.submitter().unregister_files();
    }

    /// Leaks the receive buffers. The kernel tears down a closed ring asynchronously, and may write to them until then.
    pub(super) fn leak_buffers(&mut self) {
        let empty = UringBuffers::new(ReceiveBufferSizes {
            count: 1,
            buffer_bytes: 1,
        });
        mem::forget(mem::replace(&mut self.buffers, empty));
    }

    /// Returns the output of a successful completion. `number` is the completion's result, and `buffer` is the id of
    /// the receive buffer that the kernel filled, if any.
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
                // SAFETY: the kernel created this descriptor for this completion, so it has no other owner.
                OperationOutput::Descriptor(unsafe { OwnedFd::from_raw_fd(descriptor) })
            }
            (Operation::Size { .. }, Some(Scratch::Metadata(metadata))) => {
                // SAFETY: the request succeeded, so the kernel has filled the structure, which contains only integers.
                OperationOutput::SizeBytes(unsafe { metadata.assume_init_ref() }.stx_size)
            }
            _ => OperationOutput::Nothing,
        }
    }

    /// Moves requests from `unqueued` to the submission queue, until that queue is full or none is left.
    fn fill_submissions(&mut self) {
        let mut queue = self.io_uring.submission();
        while let Some(entry) = self.unqueued.front() {
            // SAFETY: the memory to which the entry points is on the heap, and belongs to a submitted operation. It is
            // neither moved nor freed before the request's last completion.
            if unsafe { queue.push(entry) }.is_err() {
                break;
            }
            self.unqueued.pop_front();
        }
    }

    /// Returns the flags for `io_uring_enter`, which include `NO_IOWAIT` if no file operation is in flight.
    ///
    /// Without that flag, the kernel accounts the time spent waiting in the ring as iowait, and an idle node looks as
    /// if its disk hung. The flag is available since Linux 6.15.
    fn enter_flags(&self) -> EnterFlags {
        if self.file_operations == 0 && self.io_uring.params().is_feature_no_iowait() {
            EnterFlags::GETEVENTS | EnterFlags::NO_IOWAIT
        } else {
            EnterFlags::GETEVENTS
        }
    }

    /// Calls `io_uring_enter` once. `min_complete` is the number of completions to wait for.
    fn enter_once(&mut self, min_complete: usize) -> io::Result<()> {
        let flags = self.enter_flags().bits();
        let submissions = self.io_uring.submission().len();
        let to_submit = u32::try_from(submissions).expect("the queue has a small size");
        let min_complete = u32::try_from(min_complete).expect("zero or one");
        // SAFETY: no argument structure is passed, and the entries in the queue are valid (see `fill_submissions`).
        let entered = unsafe {
            self.io_uring
                .submitter()
                .enter::<libc::sigset_t>(to_submit, min_complete, flags, None)
        };
        entered.map(|_| ())
    }
}

/// Returns whether `result` means that the kernel has dropped the operation because it could not start a worker thread
/// (`create_worker_cont` in `io_uring/io-wq.c`). The only sign is an `ECANCELED` that the shard has not asked for.
fn has_got_no_worker(started: &StartedOperation, result: i32) -> bool {
    result == -libc::ECANCELED
        && started.operation.is_file_operation()
        && !started.is_cancel_requested
}

/// Returns whether an error of `io_uring_enter` is temporary, so that the call can be retried after taking the
/// available completions.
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
    use core::assert_matches;

    fn start(ring: &mut Uring, in_flight: &mut Slots<StartedOperation>, operation: Operation) {
        let key = in_flight.insert(StartedOperation::new(Purpose::Detached, operation));
        // SAFETY: each test waits for the completion of any operation that writes to its memory.
        unsafe { ring.submit(key, in_flight.find_mut(key).unwrap()) };
    }

    fn ring_with(operation: Operation) -> Option<(Uring, Slots<StartedOperation>)> {
        let mut ring = has_io_uring().then(|| Uring::new(SIZES, None).unwrap())?;
        let mut in_flight = Slots::new();
        start(&mut ring, &mut in_flight, operation);
        Some((ring, in_flight))
    }

    /// Waits for the completion, and treats it as `EAGAIN`. Returns whether the operation was resubmitted.
    fn inject_eagain(ring: &mut Uring, in_flight: &mut Slots<StartedOperation>) -> bool {
        ring.enter(Wait::Block).unwrap();
        let entry = ring.io_uring.completion().next().expect("it has ended");
        let key = Key::from_number(entry.user_data());
        ring.retry_if_transient(key, in_flight.find_mut(key).unwrap(), -libc::EAGAIN)
    }

    /// An operation that fails with `EAGAIN` is retried at most `RETRIES_MAX` times.
    #[test]
    fn eagain_is_retried_at_most_retries_max_times() {
        let Some((mut ring, mut in_flight)) = ring_with(Operation::Size { file: null() }) else {
            return;
        };
        for _ in 0..RETRIES_MAX {
            assert!(inject_eagain(&mut ring, &mut in_flight));
        }
        assert!(!inject_eagain(&mut ring, &mut in_flight), "no more tries");
    }

    #[test]
    fn a_retried_operation_completes_once() {
        let Some((mut ring, mut in_flight)) = ring_with(Operation::Size { file: null() }) else {
            return;
        };
        assert!(inject_eagain(&mut ring, &mut in_flight));
        ring.enter(Wait::Block).unwrap();
        let outcome = ring
            .next_outcome(&mut in_flight)
            .expect("it was done again");
        assert_matches!(outcome.output, OperationOutput::SizeBytes(0));
        assert!(outcome.is_last);
    }

    #[test]
    fn only_waiting_for_file_operations_counts_as_iowait() {
        let duration = std::time::Duration::from_hours(1);
        let Some((mut ring, mut in_flight)) = ring_with(Operation::Pause { duration }) else {
            return;
        };
        let supports_no_iowait = ring.io_uring.params().is_feature_no_iowait();
        let is_iowait = |ring: &Uring| !ring.enter_flags().contains(EnterFlags::NO_IOWAIT);
        assert_eq!(is_iowait(&ring), !supports_no_iowait);
        start(&mut ring, &mut in_flight, Operation::Size { file: null() });
        assert!(is_iowait(&ring));
        while ring.next_outcome(&mut in_flight).is_none() {
            ring.enter(Wait::Block).unwrap();
        }
        assert_eq!(is_iowait(&ring), !supports_no_iowait);
    }

    #[test]
    fn only_an_unrequested_cancellation_of_a_file_operation_means_that_a_worker_is_missing() {
        let mut sync = StartedOperation::new(Purpose::Detached, Operation::Sync { file: null() });
        assert!(has_got_no_worker(&sync, -libc::ECANCELED));
        assert!(!has_got_no_worker(&sync, -libc::EIO));
        sync.is_cancel_requested = true;
        assert!(!has_got_no_worker(&sync, -libc::ECANCELED));
    }

    /// Only the first failed sync reports lost data. A retry could succeed, and hide the loss.
    #[test]
    fn a_sync_is_never_repeated() {
        if let Some((mut ring, mut in_flight)) = ring_with(Operation::Sync { file: null() }) {
            assert!(!inject_eagain(&mut ring, &mut in_flight));
        }
    }
}
