//! The one io_uring of a core, and everything that the kernel was lent through it.
//!
//! ```text
//!      start(purpose, operation) ──> [ started: the operation, by key ] ──> submission queue ──> kernel
//!                                                  ^                                               │
//!      next_completion() <── purpose, result ──────┴── completion queue <── user_data = key ───────┘
//!                            and, with the last one, the operation back
//! ```
//!
//! The ring is created and entered by one thread (SINGLE_ISSUER), and completions are made when it is entered
//! (DEFER_TASKRUN), never in the middle of the core's work.
//!
//! Invariants:
//! * An operation is in `started` from its submission to its last completion, and what the kernel may touch is
//!   owned by it, on the heap, so moving the operation moves nothing that the kernel knows.
//! * A ring that goes while operations are started leaks them and the receive buffers: the kernel may still
//!   write to them. After a clean stop there are none.

use super::buffers::{ReceiveBufferSizes, ReceiveBuffers, ReceivedBuffer};
use super::listener;
use super::operation::{Operation, Purpose};
use super::request::{RECEIVE_GROUP, Scratch, entry_of, scratch_of};
use crate::runtime::slots::{Key, Slots};
use io_uring::{EnterFlags, IoUring, cqueue, squeue};
use std::collections::VecDeque;
use std::io;
use std::mem;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Entries of the submission queue: about what one turn starts under load.
const SUBMISSIONS: u32 = 512;
/// Entries of the completion queue: what a turn of thousands of connections completes without overflow.
const COMPLETIONS: u32 = 4096;
/// Calls for more completions in one turn. What is left then waits for the next turn.
const FURTHER_ENTERS_MAX: usize = 60;
/// Parts of one send; the kernel's own limit is 1,024.
pub(crate) const SEND_PARTS_MAX: usize = 256;

/// How often an operation on a file is repeated if the kernel returns EAGAIN. Some kernels do so for valid reads and
/// writes when a queue is full or memory is short.
const TRIES_MAX: u8 = 100;

/// An operation that the kernel has, with the small memory that its request points to.
struct Started {
    purpose: Purpose,
    operation: Operation,
    scratch: Option<Box<Scratch>>,
    /// How often the kernel has returned EAGAIN for it.
    tries_failed: u8,
}

/// A completion as the core sees it.
#[derive(Debug)]
pub(crate) struct Completion {
    /// What the operation was for.
    pub(crate) purpose: Purpose,
    /// Bytes moved, or zero; or the error.
    pub(crate) result: io::Result<u32>,
    /// What the operation produced, such as a descriptor.
    pub(crate) product: Product,
    /// The operation, when this was its last completion.
    pub(crate) operation: Option<Operation>,
}

/// What an operation produces in addition to its result code.
#[derive(Debug)]
pub(crate) enum Product {
    /// Nothing else.
    Nothing,
    /// An accepted socket or an opened file.
    Descriptor(OwnedFd),
    /// Bytes from a socket.
    Received(ReceivedBuffer),
    /// The length of a file.
    SizeBytes(u64),
}

/// May the core sleep until something happens?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Take what is there.
    Poll,
    /// Sleep until there is at least one completion.
    Block,
}

/// The io_uring of a core.
pub(crate) struct Ring {
    kernel: IoUring,
    started: Slots<Started>,
    /// Requests for which the submission queue had no room.
    unsent: VecDeque<squeue::Entry>,
    buffers: ReceiveBuffers,
    /// Started operations that wait for a disk.
    on_disk_count: usize,
}

impl Ring {
    /// Makes a ring for the calling thread. The kernel holds on to `kept` until nothing of the ring is under way any
    /// more, even when the process was killed: registered files are let go of when all requests have ended
    /// (`io_ring_ctx_free` in `io_uring/io_uring.c`).
    pub(crate) fn new(sizes: ReceiveBufferSizes, kept: Option<&OwnedFd>) -> io::Result<Self> {
        let kernel = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_cqsize(COMPLETIONS)
            .build(SUBMISSIONS)?;
        if let Some(kept) = kept {
            kernel.submitter().register_files(&[kept.as_raw_fd()])?;
        }
        let buffers = ReceiveBuffers::new(sizes);
        // SAFETY: the entries are page aligned and stay where they are until this ring is dropped; `Drop` below keeps
        // them alive if the kernel may still use them.
        unsafe {
            kernel.submitter().register_buf_ring_with_flags(
                buffers.entries_address(),
                buffers.count(),
                RECEIVE_GROUP,
                0,
            )?;
        }
        Ok(Self {
            kernel,
            started: Slots::new(),
            unsent: VecDeque::new(),
            buffers,
            on_disk_count: 0,
        })
    }

    /// Operations that the kernel has.
    pub(crate) fn started_count(&self) -> usize {
        self.started.len()
    }

    /// Hands an operation to the kernel, at the next `submit` or `enter`.
    pub(crate) fn start(&mut self, purpose: Purpose, operation: Operation) -> Key {
        let scratch = scratch_of(&operation).map(Box::new);
        self.on_disk_count += usize::from(!operation.waits_for_others());
        let key = self.started.insert(Started {
            purpose,
            operation,
            scratch,
            tries_failed: 0,
        });
        self.submit(key, squeue::Flags::empty());
        key
    }

    fn submit(&mut self, key: Key, flags: squeue::Flags) {
        let started = self.started.find_mut(key).expect("it is started");
        let entry = entry_of(&mut started.operation, started.scratch.as_deref_mut())
            .flags(flags)
            .user_data(key.number());
        self.unsent.push_back(entry);
        self.fill_submissions();
    }

    /// Asks for an operation again for which the kernel only lacked something for a moment. Gives whether it did: then
    /// there is no completion yet.
    fn try_again(&mut self, key: Key, result: i32) -> bool {
        if !matches!(-result, libc::EAGAIN | libc::EINTR) {
            return false;
        }
        let Some(started) = self.started.find_mut(key) else {
            return false;
        };
        if !started.operation.may_be_repeated() || started.tries_failed == TRIES_MAX {
            return false;
        }
        started.tries_failed += 1;
        // A worker of the kernel's may wait for what was missing; a first try may not.
        self.submit(key, squeue::Flags::ASYNC);
        true
    }

    /// Cancels every operation that may wait for ever on others.
    pub(crate) fn cancel_waiting(&mut self) {
        let waiting: Vec<Key> = self
            .started
            .iter()
            .filter(|(_, started)| started.operation.waits_for_others())
            .map(|(key, _)| key)
            .collect();
        for operation in waiting {
            self.cancel(operation);
        }
    }

    /// Cancels an operation that was started.
    pub(crate) fn cancel(&mut self, operation: Key) {
        self.start(Purpose::Nobody, Operation::Cancel { operation });
    }

    /// Cancels the operation that runs for `purpose`, if one does: seldom, because it is looked for.
    pub(crate) fn cancel_for(&mut self, purpose: Purpose) {
        let found = self
            .started
            .iter()
            .find(|(_, started)| started.purpose == purpose);
        if let Some((operation, _)) = found {
            self.cancel(operation);
        }
    }

    /// Gives the kernel what was started and lets it make completions.
    pub(crate) fn enter(&mut self, wait: Wait) -> io::Result<()> {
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

    /// Takes the next completion that is there.
    pub(crate) fn next_completion(&mut self) -> Option<Completion> {
        let (entry, key) = loop {
            let entry = self.kernel.completion().next()?;
            let key = Key::from_number(entry.user_data());
            if !self.try_again(key, entry.result()) {
                break (entry, key);
            }
        };
        let more = cqueue::more(entry.flags());
        let result = match u32::try_from(entry.result()) {
            Ok(number) => Ok(number),
            Err(_) => Err(io::Error::from_raw_os_error(-entry.result())),
        };
        let started = self
            .started
            .find(key)
            .expect("the kernel completes what was started");
        let purpose = started.purpose;
        let product = match &result {
            Ok(number) => self.product_of(started, *number, cqueue::buffer_select(entry.flags())),
            Err(_) => Product::Nothing,
        };
        let operation = if more {
            None
        } else {
            self.started.remove(key).map(|started| started.operation)
        };
        self.on_disk_count -=
            usize::from(operation.as_ref().is_some_and(|it| !it.waits_for_others()));
        Some(Completion {
            purpose,
            result,
            product,
            operation,
        })
    }

    /// Buffers that all receives share.
    pub(crate) fn buffer_count(&self) -> usize {
        usize::from(self.buffers.count())
    }

    /// The bytes of a received buffer.
    pub(crate) fn received(&self, buffer: &ReceivedBuffer) -> &[u8] {
        self.buffers.bytes(buffer)
    }

    /// Gives a received buffer back to the kernel.
    pub(crate) fn give_back(&mut self, buffer: ReceivedBuffer) {
        self.buffers.give_back(buffer);
    }

    fn product_of(&self, started: &Started, number: u32, buffer: Option<u16>) -> Product {
        if let Some(id) = buffer {
            return Product::Received(self.buffers.lend(id, number));
        }
        match (&started.operation, started.scratch.as_deref()) {
            (Operation::Accept { .. } | Operation::Open { .. }, _) => {
                let descriptor =
                    i32::try_from(number).expect("the kernel's descriptors are positive");
                // SAFETY: the kernel made this descriptor for this completion, and nobody else has its number.
                Product::Descriptor(unsafe { OwnedFd::from_raw_fd(descriptor) })
            }
            (Operation::Size { .. }, Some(Scratch::Metadata(metadata))) => {
                // SAFETY: the request succeeded, so the kernel has filled the structure; all of it is plain numbers.
                Product::SizeBytes(unsafe { metadata.assume_init_ref() }.stx_size)
            }
            _ => Product::Nothing,
        }
    }

    fn fill_submissions(&mut self) {
        let mut queue = self.kernel.submission();
        while let Some(entry) = self.unsent.front() {
            // SAFETY: what the entry points to belongs to an operation in `started`, which stays there, in place on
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

impl Drop for Ring {
    fn drop(&mut self) {
        if self.started.len() == 0 {
            // The kernel takes a ring apart later, and until then the file system could not be unmounted. An error
            // says that no file was kept.
            let _ = self.kernel.submitter().unregister_files();
            return;
        }
        // The thread is unwinding: the kernel takes its time to let go of a ring, and may write until then. The other
        // sides of our sockets need not wait for that.
        let left = self.started.take_all();
        for started in &left {
            if let Operation::Receive { socket } = &started.operation {
                listener::shut_down(socket);
            }
        }
        mem::forget(left);
        let empty = ReceiveBuffers::new(ReceiveBufferSizes {
            count: 1,
            buffer_bytes: 1,
        });
        mem::forget(mem::replace(&mut self.buffers, empty));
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
    use super::*;
    use rustix::pipe::PipeFlags;
    use std::fs::File;
    use std::rc::Rc;

    /// A ring, and a file.
    fn ring() -> (Ring, Rc<OwnedFd>) {
        let sizes = ReceiveBufferSizes {
            count: 1,
            buffer_bytes: 4096,
        };
        let file = File::open("/dev/null").unwrap();
        (Ring::new(sizes, None).unwrap(), Rc::new(file.into()))
    }

    /// Lets the kernel end what was started, and tells the ring that the kernel could not do it just then.
    fn fail_for_now(ring: &mut Ring) -> bool {
        ring.enter(Wait::Block).unwrap();
        let entry = ring.kernel.completion().next().expect("it has ended");
        ring.try_again(Key::from_number(entry.user_data()), -libc::EAGAIN)
    }

    #[test]
    fn what_the_kernel_cannot_do_just_then_is_asked_for_again_so_often() {
        let (mut ring, file) = ring();
        ring.start(Purpose::Nobody, Operation::Size { file });
        for _ in 0..TRIES_MAX {
            assert!(fail_for_now(&mut ring));
        }
        assert!(!fail_for_now(&mut ring), "no more tries");
    }

    #[test]
    fn what_was_asked_for_again_completes_once() {
        let (mut ring, file) = ring();
        ring.start(Purpose::Nobody, Operation::Size { file });
        assert!(fail_for_now(&mut ring));
        ring.enter(Wait::Block).unwrap();
        let completion = ring.next_completion().expect("it was done again");
        assert!(matches!(completion.product, Product::SizeBytes(0)));
        assert_eq!(ring.started_count(), 0);
    }

    #[test]
    fn only_a_wait_for_the_disk_is_iowait() {
        let (mut ring, file) = ring();
        let can_be_told = ring.kernel.params().is_feature_no_iowait();
        let is_iowait = |ring: &Ring| !ring.enter_flags().contains(EnterFlags::NO_IOWAIT);
        let duration = std::time::Duration::from_hours(1).into();
        ring.start(Purpose::Tick, Operation::Pause { duration });
        assert_eq!(is_iowait(&ring), !can_be_told);
        ring.start(Purpose::Nobody, Operation::Size { file });
        assert!(is_iowait(&ring));
        while ring.next_completion().is_none() {
            ring.enter(Wait::Block).unwrap();
        }
        assert_eq!(is_iowait(&ring), !can_be_told);
    }

    /// It is tried several times, because a child that another test is starting may have a copy of the file.
    #[test]
    fn a_ring_with_nothing_under_way_lets_go_of_its_file_at_once() {
        let sizes = ReceiveBufferSizes {
            count: 1,
            buffer_bytes: 1,
        };
        assert!((0..3).any(|_| {
            let (reader, kept) =
                rustix::pipe::pipe_with(PipeFlags::NONBLOCK | PipeFlags::CLOEXEC).unwrap();
            let ring = Ring::new(sizes, Some(&kept)).unwrap();
            drop((kept, ring));
            rustix::io::read(reader, &mut [0; 1]) == Ok(0)
        }));
    }

    /// What one lost is told by the first failure only.
    #[test]
    fn a_sync_is_never_repeated() {
        let (mut ring, file) = ring();
        ring.start(Purpose::Nobody, Operation::Sync { file });
        assert!(!fail_for_now(&mut ring));
    }
}
