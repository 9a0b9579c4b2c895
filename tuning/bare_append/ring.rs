//! One ring for the sockets and the log of a process.
//!
//! ```text
//!   frame   | length u32 | checksum u32 | number u64 | payload ... |
//! ```
//!
//! Each turn takes all that has come, then starts the next write and the next send of each connection: whatever came
//! meanwhile leaves together.

use io_uring::{IoUring, opcode, types};
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

/// Direct I/O takes multiples of this, at multiples of this.
const BLOCK_BYTES: usize = 4096;
/// The log goes round in a file that was written before, as segments of Margay are.
const LOG_BYTES: usize = 64 << 20;
const RECEIVE_BYTES: usize = 256 << 10;
/// Many connections divide this, so that what they receive lies together in memory.
const ALL_RECEIVE_BYTES: usize = 10 * RECEIVE_BYTES;
const HEADER_BYTES: usize = 16;
/// Writes under way at once: while one is on its way to the disk, the next is gathered.
const WRITES: usize = 2;
/// Beside the number of the connection, or of the write.
const SENT: u64 = 1 << 32;
const WRITTEN: u64 = 2 << 32;

/// What a process makes of its frames.
pub(crate) trait Role {
    /// A frame has come.
    fn on_frame(&mut self, from: usize, number: u64, payload: &[u8], out: &mut [Outbox]);

    /// Puts what is to be written now into this memory, which is empty; gives the number of the last batch in it.
    fn next_write(&mut self, _memory: &mut Vec<u8>, _out: &mut [Outbox]) -> u64 {
        0
    }

    /// Everything up to this batch is durable.
    fn on_durable(&mut self, _number: u64, _out: &mut [Outbox]) {}

    /// Is there no more to do?
    fn is_over(&self) -> bool {
        false
    }
}

/// What leaves by one connection.
#[derive(Default)]
pub(crate) struct Outbox {
    waiting: Vec<u8>,
    leaving: Vec<u8>,
    is_leaving: bool,
}

impl Outbox {
    /// Adds a frame.
    pub(crate) fn put(&mut self, number: u64, payload: &[u8]) {
        let length = u32::try_from(payload.len()).expect("frames are small");
        let number = number.to_le_bytes();
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&number), payload);
        self.waiting.extend_from_slice(&length.to_le_bytes());
        self.waiting.extend_from_slice(&checksum.to_le_bytes());
        self.waiting.extend_from_slice(&number);
        self.waiting.extend_from_slice(payload);
    }
}

/// What comes by one connection.
struct Inbox {
    /// Bytes of a frame that has begun, and behind them room for what comes.
    memory: Vec<u8>,
    begun: usize,
}

impl Inbox {
    /// Gives all whole frames away.
    fn take(&mut self, received: usize, mut on_frame: impl FnMut(u64, &[u8])) {
        let end = self.begun + received;
        let mut at = 0;
        while end - at >= HEADER_BYTES {
            let word = |from: usize| {
                let bytes = &self.memory[at + from..at + from + 4];
                u32::from_le_bytes(bytes.try_into().expect("four bytes"))
            };
            let (length, checksum) = (word(0) as usize, word(4));
            if end - at < HEADER_BYTES + length {
                let needed = HEADER_BYTES + length + RECEIVE_BYTES;
                self.memory.resize(self.memory.len().max(needed), 0);
                break;
            }
            let frame = &self.memory[at + 8..at + HEADER_BYTES + length];
            assert_eq!(crc32c::crc32c(frame), checksum, "loopback damages nothing");
            let (number, payload) = frame.split_at(8);
            on_frame(
                u64::from_le_bytes(number.try_into().expect("eight bytes")),
                payload,
            );
            at += HEADER_BYTES + length;
        }
        if at > 0 {
            self.memory.copy_within(at..end, 0);
        }
        self.begun = end - at;
    }
}

/// A log, and the writes that are under way.
pub(crate) struct Log {
    file: File,
    memory: Vec<u8>,
    writes: [Blocks; WRITES],
    /// Those under way, in the order of the log: which, up to which batch, and whether it has returned.
    order: VecDeque<(usize, u64, bool)>,
    offset: usize,
}

/// Memory that direct I/O takes.
struct Blocks {
    memory: Vec<u8>,
    start: usize,
}

impl Blocks {
    fn new() -> Self {
        let memory = vec![0x5a; (8 << 20) + BLOCK_BYTES];
        let start = memory.as_ptr().align_offset(BLOCK_BYTES);
        Self { memory, start }
    }

    fn first(&mut self, length: usize) -> &mut [u8] {
        &mut self.memory[self.start..self.start + length]
    }
}

/// Makes a log, and writes all of it once: the first write of a new block costs a change of the file system.
pub(crate) fn open_log(path: &Path) -> io::Result<Log> {
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .custom_flags(libc::O_DIRECT)
        .open(path)?;
    let mut writes = [(); WRITES].map(|()| Blocks::new());
    for at in (0..LOG_BYTES).step_by(1 << 20) {
        file.write_all_at(writes[0].first(1 << 20), at as u64)?;
    }
    file.sync_all()?;
    Ok(Log {
        file,
        memory: Vec::new(),
        writes,
        order: VecDeque::new(),
        offset: 0,
    })
}

impl Log {
    /// One that is not under way.
    fn free_write(&self) -> Option<usize> {
        (0..WRITES).find(|it| self.order.iter().all(|(busy, ..)| busy != it))
    }

    /// Puts the batch where it is written from, with its checksum in front; gives that, and its place in the file.
    fn seal(&mut self, write: usize) -> (&[u8], u64) {
        let checksum = crc32c::crc32c(&self.memory).to_le_bytes();
        let filled = 4 + self.memory.len();
        let length = filled.next_multiple_of(BLOCK_BYTES);
        let block = self.writes[write].first(length);
        block[..4].copy_from_slice(&checksum);
        block[4..filled].copy_from_slice(&self.memory);
        block[filled..].fill(0);
        self.memory.clear();
        if self.offset + length > LOG_BYTES {
            self.offset = 0;
        }
        let offset = self.offset;
        self.offset += length;
        (block, offset as u64)
    }

    /// A write has returned; gives up to which batch all have.
    fn on_written(&mut self, write: usize) -> Option<u64> {
        for (it, _, is_durable) in &mut self.order {
            *is_durable |= *it == write;
        }
        let mut durable = None;
        while let Some((_, number, _)) = self.order.pop_front_if(|(.., is_durable)| *is_durable) {
            durable = Some(number);
        }
        durable
    }
}

/// The ring of a process.
pub(crate) struct Ring {
    // Dropped first: closing the ring ends what is under way before the memory goes.
    ring: IoUring,
    sockets: Vec<TcpStream>,
    inboxes: Vec<Inbox>,
    outboxes: Vec<Outbox>,
    log: Option<Log>,
}

impl Ring {
    pub(crate) fn new(sockets: Vec<TcpStream>, log: Option<Log>) -> io::Result<Self> {
        // A turn starts at most a send and a receive for each connection, and a write.
        let entries = u32::try_from(2 * sockets.len() + WRITES).map_err(io::Error::other)?;
        let ring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .build(entries)?;
        for socket in &sockets {
            socket.set_nodelay(true)?;
        }
        let inbox = || Inbox {
            memory: vec![0; RECEIVE_BYTES.min(ALL_RECEIVE_BYTES / sockets.len())],
            begun: 0,
        };
        Ok(Self {
            ring,
            inboxes: sockets.iter().map(|_| inbox()).collect(),
            outboxes: sockets.iter().map(|_| Outbox::default()).collect(),
            sockets,
            log,
        })
    }

    /// What leaves, by connection.
    pub(crate) fn outboxes(&mut self) -> &mut [Outbox] {
        &mut self.outboxes
    }

    /// Goes on until the role is over, or a connection has ended.
    pub(crate) fn run(&mut self, role: &mut impl Role) -> io::Result<()> {
        for connection in 0..self.sockets.len() {
            self.receive(connection)?;
        }
        let mut done = Vec::new();
        while !role.is_over() {
            self.write(role)?;
            for connection in 0..self.sockets.len() {
                self.send(connection)?;
            }
            self.wait()?;
            let completed = self.ring.completion();
            done.extend(completed.map(|entry| (entry.user_data(), entry.result())));
            for (what, result) in done.drain(..) {
                if !self.complete(role, what, result)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Waits for a completion, and gets all that are ready. One call of the kernel may give only 20, which would make
    /// small batches of the commands of many connections.
    fn wait(&mut self) -> io::Result<()> {
        loop {
            let before = self.ring.completion().len();
            match self.ring.submit_and_wait(1) {
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                Ok(_) | Err(_) => {}
            }
            // The flag is a hint, which can stay set with nothing left to do.
            if !self.ring.submission().taskrun() || self.ring.completion().len() == before {
                return Ok(());
            }
        }
    }

    /// Takes what the kernel has done; gives `false` when a connection has ended.
    fn complete(&mut self, role: &mut impl Role, what: u64, result: i32) -> io::Result<bool> {
        let Ok(count @ 1..) = usize::try_from(result) else {
            // Whoever ends its connection has ended the run. A disk never does.
            let is_write = what >= WRITTEN;
            return if is_write {
                Err(io::Error::from_raw_os_error(-result))
            } else {
                Ok(false)
            };
        };
        let connection = usize::try_from(what % SENT).expect("connections are few");
        if what >= WRITTEN {
            let log = self.log.as_mut().expect("it was written");
            if let Some(number) = log.on_written(connection) {
                role.on_durable(number, &mut self.outboxes);
            }
        } else if what >= SENT {
            let outbox = &mut self.outboxes[connection];
            assert_eq!(count, outbox.leaving.len(), "the kernel sends all of it");
            outbox.is_leaving = false;
        } else {
            let outboxes = &mut self.outboxes;
            self.inboxes[connection].take(count, |number, payload| {
                role.on_frame(connection, number, payload, outboxes);
            });
            self.receive(connection)?;
        }
        Ok(true)
    }

    fn receive(&mut self, connection: usize) -> io::Result<()> {
        let socket = types::Fd(self.sockets[connection].as_raw_fd());
        let inbox = &mut self.inboxes[connection];
        let room = &mut inbox.memory[inbox.begun..];
        let length = u32::try_from(room.len()).map_err(io::Error::other)?;
        let receive = opcode::Recv::new(socket, room.as_mut_ptr(), length).build();
        self.push(&receive.user_data(connection as u64))
    }

    /// Sends all that waits, unless something is on its way.
    fn send(&mut self, connection: usize) -> io::Result<()> {
        let outbox = &mut self.outboxes[connection];
        if outbox.is_leaving || outbox.waiting.is_empty() {
            return Ok(());
        }
        outbox.is_leaving = true;
        outbox.leaving.clear();
        std::mem::swap(&mut outbox.leaving, &mut outbox.waiting);
        let socket = types::Fd(self.sockets[connection].as_raw_fd());
        let length = u32::try_from(outbox.leaving.len()).map_err(io::Error::other)?;
        // The kernel goes on until all has left.
        let send = opcode::Send::new(socket, outbox.leaving.as_ptr(), length)
            .flags(libc::MSG_WAITALL | libc::MSG_NOSIGNAL)
            .build();
        self.push(&send.user_data(SENT + connection as u64))
    }

    /// Writes all that is new, unless enough writes are under way.
    fn write(&mut self, role: &mut impl Role) -> io::Result<()> {
        let Some(log) = &mut self.log else {
            return Ok(());
        };
        let Some(free) = log.free_write() else {
            return Ok(());
        };
        let number = role.next_write(&mut log.memory, &mut self.outboxes);
        if log.memory.is_empty() {
            return Ok(());
        }
        log.order.push_back((free, number, false));
        let file = types::Fd(log.file.as_raw_fd());
        let (blocks, offset) = log.seal(free);
        let length = u32::try_from(blocks.len()).map_err(io::Error::other)?;
        let write = opcode::Write::new(file, blocks.as_ptr(), length)
            .offset(offset)
            .rw_flags(libc::RWF_DSYNC)
            .build();
        self.push(&write.user_data(WRITTEN + free as u64))
    }

    fn push(&mut self, entry: &io_uring::squeue::Entry) -> io::Result<()> {
        // SAFETY: memory and descriptors belong to this ring's own fields, which outlive it. An inbox is not touched
        // between a receive and its completion, what leaves not before all has left, and the blocks of the log not
        // while it is written.
        unsafe { self.ring.submission().push(entry) }.map_err(io::Error::other)
    }
}
