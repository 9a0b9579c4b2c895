//! Translates an `Operation` into an io_uring request, that is, an entry of the submission queue (`squeue::Entry`).
//!
//! A request contains raw pointers to the buffers that the operation owns. Some requests also point to an argument
//! structure, such as a `msghdr`, which is stored in a [`Scratch`]. The buffers and the structure must not move until
//! the request has completed. `Ring`, which owns the operations in flight, guarantees that.

use super::address::RawAddress;
use super::operation::{DIRECTORY_MODE, Descriptor, FILE_MODE, Operation, Purpose, SendPart};
use io_uring::types::{Fd, FsyncFlags, Timespec};
use io_uring::{opcode, squeue};
use margay_types::mutant::{self, Mutant};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};
use std::ptr;

/// The id of the buffer group from which the kernel takes receive buffers. There is only one group.
pub(crate) const RECEIVE_BUFFER_GROUP: u16 = 0;

/// An operation in flight, together with the additional state that io_uring needs for it.
pub(super) struct StartedOperation {
    pub(super) purpose: Purpose,
    pub(super) operation: Operation,
    pub(super) scratch: Option<Box<Scratch>>,
    /// The number of times that the operation was resubmitted after `EAGAIN` or `EINTR`.
    pub(super) retries: u8,
    /// Whether `Ring::cancel` was called for the operation.
    pub(super) is_cancel_requested: bool,
}

impl StartedOperation {
    pub(super) fn new(purpose: Purpose, operation: Operation) -> Self {
        Self {
            purpose,
            operation,
            scratch: None,
            retries: 0,
            is_cancel_requested: false,
        }
    }
}

/// A C structure that a request passes to the kernel by pointer: the header of `sendmsg`, the address for `connect`,
/// the output of `statx`, or the duration of a timer.
pub(crate) enum Scratch {
    Message {
        header: libc::msghdr,
        vectors: Vec<libc::iovec>,
    },
    Address(RawAddress),
    Metadata(MaybeUninit<libc::statx>),
    Time(Timespec),
}

/// Returns the argument structure that the operation's request needs, if any.
pub(crate) fn scratch_of(operation: &Operation) -> Option<Scratch> {
    match operation {
        Operation::Send {
            parts, sent_bytes, ..
        } if parts.len() > 1 => Some(Scratch::Message {
            header: empty_message(),
            vectors: vectors_of(parts, *sent_bytes),
        }),
        Operation::Connect { address, .. } => Some(Scratch::Address(RawAddress::new(*address))),
        Operation::Size { .. } => Some(Scratch::Metadata(MaybeUninit::zeroed())),
        Operation::Pause { duration: time } => Some(Scratch::Time((*time).into())),
        Operation::Accept { .. }
        | Operation::Receive { .. }
        | Operation::Send { .. }
        | Operation::WriteDurable { .. }
        | Operation::Open { .. }
        | Operation::Allocate { .. }
        | Operation::PunchHole { .. }
        | Operation::Read { .. }
        | Operation::Write { .. }
        | Operation::Sync { .. }
        | Operation::MakeDirectory { .. }
        | Operation::Remove { .. }
        | Operation::Watch { .. }
        | Operation::Cancel { .. } => None,
    }
}

/// Returns the I/O vectors for the concatenation of `parts`, without its first `sent_bytes` bytes.
fn vectors_of(parts: &[SendPart], sent_bytes: usize) -> Vec<libc::iovec> {
    let mut skip = sent_bytes;
    let mut vectors = Vec::with_capacity(parts.len());
    for part in parts {
        let bytes = part.bytes();
        let rest = bytes.get(skip..).unwrap_or_default();
        skip = skip.saturating_sub(bytes.len());
        if !rest.is_empty() {
            vectors.push(libc::iovec {
                iov_base: rest.as_ptr().cast_mut().cast(),
                iov_len: rest.len(),
            });
        }
    }
    vectors
}

fn empty_message() -> libc::msghdr {
    libc::msghdr {
        msg_name: ptr::null_mut(),
        msg_namelen: 0,
        msg_iov: ptr::null_mut(),
        msg_iovlen: 0,
        msg_control: ptr::null_mut(),
        msg_controllen: 0,
        msg_flags: 0,
    }
}

/// Builds the request for an operation. The request points into the operation's buffers and into `scratch`, so these
/// must already be at their final addresses.
pub(crate) fn build_request(
    operation: &mut Operation,
    scratch: Option<&mut Scratch>,
) -> squeue::Entry {
    match (operation, scratch) {
        (Operation::Send { socket, .. }, Some(Scratch::Message { header, vectors })) => {
            header.msg_iov = vectors.as_mut_ptr();
            header.msg_iovlen = vectors.len();
            opcode::SendMsg::new(fd(socket), header)
                .flags(SEND_FLAGS.cast_unsigned())
                .build()
        }
        (Operation::Connect { socket, .. }, Some(Scratch::Address(address))) => {
            opcode::Connect::new(fd(socket), address.pointer(), address.size_bytes()).build()
        }
        (Operation::Size { file }, Some(Scratch::Metadata(metadata))) => {
            opcode::Statx::new(fd(file), c"".as_ptr(), metadata.as_mut_ptr().cast())
                .flags(libc::AT_EMPTY_PATH)
                .mask(libc::STATX_SIZE)
                .build()
        }
        (Operation::Pause { .. }, Some(Scratch::Time(time))) => opcode::Timeout::new(time).build(),
        (operation, _) => request_without_scratch(operation),
    }
}

/// The flags of all sends. With `MSG_NOSIGNAL`, a closed connection causes an error instead of `SIGPIPE`.
///
/// A send may complete partially, and the caller then sends the remainder. `MSG_WAITALL` would avoid that, but would
/// hide errors: a send that fails midway would report only the number of bytes sent.
const SEND_FLAGS: i32 = libc::MSG_NOSIGNAL;

fn fd(descriptor: &Descriptor) -> Fd {
    Fd(descriptor.as_raw_fd())
}

/// Builds the request for an operation that needs no `Scratch`.
fn request_without_scratch(operation: &mut Operation) -> squeue::Entry {
    match operation {
        Operation::Accept { listener } => {
            opcode::Accept::new(fd(listener), ptr::null_mut(), ptr::null_mut())
                .flags(libc::SOCK_CLOEXEC)
                .build()
        }
        Operation::Receive { socket } => {
            opcode::RecvMulti::new(fd(socket), RECEIVE_BUFFER_GROUP).build()
        }
        Operation::WriteDurable {
            file,
            offset_bytes,
            bytes,
        } => write_request(fd(file), *offset_bytes, bytes, durable_flags()),
        Operation::Write {
            file,
            offset_bytes,
            bytes,
        } => write_request(fd(file), *offset_bytes, bytes, 0),
        Operation::Read {
            file,
            offset_bytes,
            block,
        } => {
            let bytes = block.bytes_mut();
            let size = len_u32(bytes);
            opcode::Read::new(fd(file), bytes.as_mut_ptr(), size)
                .offset(*offset_bytes)
                .build()
        }
        Operation::Allocate { file, size_bytes } => {
            opcode::Fallocate::new(fd(file), *size_bytes).build()
        }
        Operation::PunchHole {
            file,
            offset_bytes,
            size_bytes,
        } => opcode::Fallocate::new(fd(file), *size_bytes)
            .offset(*offset_bytes)
            .mode(libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE)
            .build(),
        Operation::Sync { file } => opcode::Fsync::new(fd(file))
            .flags(FsyncFlags::empty())
            .build(),
        Operation::Open { path, flags } => opcode::OpenAt::new(Fd(libc::AT_FDCWD), path.as_ptr())
            .flags(*flags | libc::O_CLOEXEC)
            .mode(FILE_MODE)
            .build(),
        Operation::MakeDirectory { path } => {
            opcode::MkDirAt::new(Fd(libc::AT_FDCWD), path.as_ptr())
                .mode(DIRECTORY_MODE)
                .build()
        }
        Operation::Remove { path } => {
            opcode::UnlinkAt::new(Fd(libc::AT_FDCWD), path.as_ptr()).build()
        }
        Operation::Watch { file } => watch_request(file),
        Operation::Cancel { operation } => opcode::AsyncCancel::new(operation.number()).build(),
        Operation::Send {
            socket,
            parts,
            sent_bytes,
        } => send_request(fd(socket), parts, *sent_bytes),
        Operation::Connect { .. } | Operation::Size { .. } | Operation::Pause { .. } => {
            unreachable!("{operation:?} has scratch memory of its kind, see `scratch_of`")
        }
    }
}

/// Builds the request for a send that has exactly one part. A send with several parts uses `sendmsg`: see `scratch_of`.
fn send_request(socket: Fd, parts: &[SendPart], sent_bytes: usize) -> squeue::Entry {
    let [only] = parts else {
        unreachable!("a send of {} parts has a message", parts.len())
    };
    let bytes = only.bytes().get(sent_bytes..).unwrap_or_default();
    opcode::Send::new(socket, bytes.as_ptr(), len_u32(bytes))
        .flags(SEND_FLAGS)
        .build()
}

/// `POLLIN`, with the type that io_uring expects.
const READABLE: u32 = 1;
const _: () = assert!(libc::POLLIN == 1);

/// Builds a multishot poll request, which completes each time that `file` becomes readable.
pub(super) fn watch_request(file: &OwnedFd) -> squeue::Entry {
    opcode::PollAdd::new(Fd(file.as_raw_fd()), READABLE)
        .multi(true)
        .build()
}

/// Returns the flags that make a write durable. Tests can switch on the deliberate bug `Mutant::SyncLeftOut`, to check
/// that they detect a missing sync.
fn durable_flags() -> i32 {
    if mutant::is(Mutant::SyncLeftOut) {
        0
    } else {
        libc::RWF_DSYNC
    }
}

fn write_request(file: Fd, offset_bytes: u64, bytes: &[u8], flags: i32) -> squeue::Entry {
    opcode::Write::new(file, bytes.as_ptr(), len_u32(bytes))
        .offset(offset_bytes)
        .rw_flags(flags)
        .build()
}

fn len_u32(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("blocks are far below 4 GiB")
}
