//! What a core may rely on, whichever driver it has: one table of tests for all of them.

use super::*;
use crate::runtime::clock::BootClock;
use crate::runtime::kernel::operation::{Descriptor, SendPart};
use crate::runtime::limits::COLD_FILE_THREADS;
use core::assert_matches;
use margay_engine::shard::Clock;
use margay_engine::storage::Block;
use rustix::event::{EventfdFlags, eventfd};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use rustix::pipe::PipeFlags;
use std::ffi::CString;
use std::fs::File;
use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

#[path = "../../../../tests/cluster/harness/skips.rs"]
mod skips;

pub(crate) const SIZES: ReceiveBufferSizes = ReceiveBufferSizes {
    count: 4,
    buffer_bytes: 64,
};

/// Lists the running test as skipped if not.
pub(crate) fn has_io_uring() -> bool {
    let made = Ring::uring(SIZES, None);
    made.inspect_err(|it| skips::skip("io_uring", &it.summary()))
        .is_ok()
}

pub(crate) fn null() -> Descriptor {
    Rc::new(File::create("/dev/null").unwrap().into())
}

#[derive(Clone, Copy)]
struct Kind {
    is_uring: bool,
    access: FileAccess,
}

impl Kind {
    fn ring(self) -> Ring {
        self.keeping(None)
    }

    fn keeping(self, kept: Option<OwnedFd>) -> Ring {
        let ring = match self.is_uring {
            true => Ring::uring(SIZES, kept.as_ref()).unwrap(),
            false => Ring::epoll(SIZES).unwrap(),
        };
        let options = FileOptions {
            access: self.access,
            writes_max: 2,
            directory_lock: kept.map(Arc::new),
            thread_cores: rustix::thread::sched_getaffinity(None).unwrap(),
            uring_worker_cores: None,
        };
        ring.with_files(&options).unwrap()
    }
}

macro_rules! table {
    ($($test:ident,)*) => {
        table!(uring, true: $($test)*);
        table!(epoll, false: $($test)*);
    };
    ($driver:ident, $is_uring:literal: $($test:ident)*) => {
        mod $driver {
            use super::{FileAccess, Kind, has_io_uring};
            $(#[test]
            fn $test() {
                let is_uring = $is_uring;
                if !is_uring || has_io_uring() {
                    for access in [FileAccess::Direct, FileAccess::Buffered] {
                        super::$test(Kind { is_uring, access });
                    }
                }
            })*
        }
    };
}

table! {
    pauses_end_in_their_order_and_never_early,
    all_that_waits_is_cancelled_once,
    an_accept_is_tried_before_it_is_cancelled,
    one_connection_ends_one_of_many_accepts,
    a_connect_tells_how_it_went,
    many_sockets_share_few_buffers_and_lose_nothing,
    a_cancelled_receive_leaves_its_socket_to_another_ring,
    a_large_send_goes_in_parts_while_its_socket_receives,
    a_reset_is_an_error_for_receive_and_send,
    shutting_a_socket_down_ends_its_receive,
    a_watch_tells_of_each_ring_of_a_bell,
    files_are_written_read_and_removed,
    a_buffered_write_fails_with_its_sync,
    a_durable_write_does_not_wait_for_cold_work,
    a_ring_holds_its_file_until_it_is_dropped,
}

/// Any purpose but that of cancellations.
fn purpose(number: usize) -> Purpose {
    Purpose::Cold(Key::from_number(number as u64))
}

/// Polls first, as a loop does: that must not use up what would end the sleep.
fn next(ring: &mut Ring) -> Completion {
    loop {
        match ring.next_completion() {
            Some(it) if it.purpose == Purpose::Detached => {}
            Some(it) => return it,
            None => ring
                .enter(Wait::Poll)
                .and_then(|()| ring.enter(Wait::Block))
                .unwrap(),
        }
    }
}

fn run(ring: &mut Ring, operation: Operation) -> Completion {
    ring.start(Purpose::Tick, operation);
    let completion = next(ring);
    assert_eq!(completion.purpose, Purpose::Tick);
    completion
}

fn errno(completion: &Completion) -> i32 {
    completion
        .result
        .as_ref()
        .err()
        .and_then(io::Error::raw_os_error)
        .unwrap_or(0)
}

fn pause(ms: u64) -> Operation {
    Operation::Pause {
        duration: Duration::from_millis(ms),
    }
}

fn receive(socket: &Descriptor) -> Operation {
    Operation::Receive {
        socket: Rc::clone(socket),
    }
}

fn accept(port: &TcpListener) -> Operation {
    Operation::Accept {
        listener: Rc::new(port.try_clone().unwrap().into()),
    }
}

fn durable(file: &Descriptor) -> Operation {
    Operation::WriteDurable {
        file: Rc::clone(file),
        offset_bytes: 4096,
        bytes: Block::copy_of(&[7; 4096]).as_slice(),
    }
}

fn name(path: &Path) -> CString {
    CString::new(path.to_str().unwrap()).unwrap()
}

fn port() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}

fn connection() -> (Descriptor, TcpStream) {
    let port = port();
    let theirs = TcpStream::connect(port.local_addr().unwrap()).unwrap();
    (Rc::new(port.accept().unwrap().0.into()), theirs)
}

fn take_bytes(ring: &mut Ring, output: OperationOutput) -> Vec<u8> {
    let OperationOutput::Received(buffer) = output else {
        return Vec::new();
    };
    let bytes = ring.received_bytes(&buffer).to_vec();
    ring.give_back(buffer);
    bytes
}

fn pauses_end_in_their_order_and_never_early(kind: Kind) {
    let mut ring = kind.ring();
    ring.start(purpose(0), pause(3_600_000));
    for ms in [3, 0, 1] {
        let began_ns = BootClock.now_ns();
        assert_eq!(errno(&run(&mut ring, pause(ms))), libc::ETIME);
        assert!(BootClock.now_ns() - began_ns >= ms * 1_000_000);
    }
}

fn all_that_waits_is_cancelled_once(kind: Kind) {
    let (mut ring, (socket, _theirs)) = (kind.ring(), connection());
    let file = Rc::new(eventfd(0, EventfdFlags::CLOEXEC).unwrap());
    for operation in [
        pause(3_600_000),
        receive(&socket),
        accept(&port()),
        Operation::Watch { file },
    ] {
        let key = ring.start(Purpose::Tick, operation);
        ring.enter(Wait::Poll).unwrap();
        ring.cancel_sockets_and_timers();
        ring.cancel(key);
        let ended = next(&mut ring);
        assert!(
            errno(&ended) == libc::ECANCELED && ended.operation.is_some(),
            "{ended:?}"
        );
    }
    run(&mut ring, pause(1));
    assert_eq!(ring.started_count(), 0);
}

fn an_accept_is_tried_before_it_is_cancelled(kind: Kind) {
    let (mut ring, port) = (kind.ring(), port());
    let _theirs = TcpStream::connect(port.local_addr().unwrap()).unwrap();
    while !listener::has_pending_connection(&port.try_clone().unwrap().into()) {}
    for expected in [0, libc::ECANCELED] {
        let key = ring.start(Purpose::Accept, accept(&port));
        ring.cancel(key);
        assert_eq!(errno(&next(&mut ring)), expected);
    }
}

fn one_connection_ends_one_of_many_accepts(kind: Kind) {
    let (mut ring, port) = (kind.ring(), port());
    let address = port.local_addr().unwrap();
    for listener in std::iter::repeat_n(Rc::new(port.into()), 3) {
        ring.start(Purpose::Accept, Operation::Accept { listener });
    }
    for left in [2, 1, 0] {
        run(&mut ring, pause(1));
        let _theirs = TcpStream::connect(address).unwrap();
        assert_matches!(next(&mut ring).output, OperationOutput::Descriptor(_));
        assert_eq!(ring.started_count(), left);
    }
}

fn a_connect_tells_how_it_went(kind: Kind) {
    let (mut ring, port, (_ours, deaf)) = (kind.ring(), port(), connection());
    for (address, expected) in [
        (port.local_addr(), 0),
        (deaf.local_addr(), libc::ECONNREFUSED),
    ] {
        let address = address.unwrap();
        let socket = Rc::new(listener::outgoing_socket(address).unwrap());
        assert_eq!(
            errno(&run(&mut ring, Operation::Connect { socket, address })),
            expected
        );
    }
}

/// The end of each stream is there together with its last bytes.
fn many_sockets_share_few_buffers_and_lose_nothing(kind: Kind) {
    let mut ring = kind.ring();
    let sent: Vec<Vec<u8>> = (0..20)
        .map(|at| (at..=255).cycle().take(32 * usize::from(at)).collect())
        .collect();
    for (at, bytes) in sent.iter().enumerate() {
        let (socket, mut theirs) = connection();
        theirs.write_all(bytes).unwrap();
        ring.start(purpose(at), receive(&socket));
    }
    let mut heard = vec![Vec::new(); sent.len()];
    while ring.started_count() > 0 {
        let it = next(&mut ring);
        assert!([0, libc::ENOBUFS].contains(&errno(&it)), "{it:?}");
        let at = (0..sent.len())
            .find(|at| purpose(*at) == it.purpose)
            .unwrap();
        heard[at].extend(take_bytes(&mut ring, it.output));
        if let Some(again) = it.operation.filter(|_| !matches!(it.result, Ok(0))) {
            ring.start(it.purpose, again);
        }
    }
    assert_eq!(heard, sent);
}

fn a_cancelled_receive_leaves_its_socket_to_another_ring(kind: Kind) {
    let (mut rings, (socket, mut theirs)) = ([kind.ring(), kind.ring()], connection());
    for at in [0, 1, 0] {
        theirs.write_all(b"hello").unwrap();
        run(&mut rings[1 - at], pause(1));
        let ring = &mut rings[at];
        let output = run(ring, receive(&socket)).output;
        assert_eq!(take_bytes(ring, output), b"hello");
        ring.cancel_by_purpose(Purpose::Tick);
        assert_eq!(errno(&next(ring)), libc::ECANCELED);
        assert_eq!(Rc::strong_count(&socket), 1);
    }
}

fn a_large_send_goes_in_parts_while_its_socket_receives(kind: Kind) {
    let (mut ring, (socket, mut theirs)) = (kind.ring(), connection());
    rustix::net::sockopt::set_socket_send_buffer_size(&socket, 128 << 10).unwrap();
    let bytes = (0..=250).collect::<Vec<u8>>().repeat(16_000);
    let mut heard = vec![0; bytes.len()];
    let reader =
        std::thread::spawn(move || theirs.read_exact(&mut heard).map(|()| (heard, theirs)));
    ring.start(purpose(0), receive(&socket));
    let mut sent_bytes = 0;
    while sent_bytes < bytes.len() {
        let parts = bytes
            .chunks(700_001)
            .map(|it| SendPart::Bytes(it.to_vec()))
            .collect();
        let send = Operation::Send {
            socket: Rc::clone(&socket),
            parts,
            sent_bytes,
        };
        sent_bytes += run(&mut ring, send).result.unwrap() as usize;
    }
    let (heard, mut theirs) = reader.join().unwrap().unwrap();
    assert!(heard == bytes);
    theirs.write_all(b"thanks").unwrap();
    assert_eq!(next(&mut ring).result.unwrap(), 6);
}

fn a_reset_is_an_error_for_receive_and_send(kind: Kind) {
    let (mut ring, (socket, theirs)) = (kind.ring(), connection());
    listener::reset_on_close(&theirs.into());
    assert_eq!(errno(&run(&mut ring, receive(&socket))), libc::ECONNRESET);
    let send = Operation::Send {
        socket,
        parts: vec![SendPart::Bytes(vec![1])],
        sent_bytes: 0,
    };
    assert_eq!(errno(&run(&mut ring, send)), libc::EPIPE);
}

fn shutting_a_socket_down_ends_its_receive(kind: Kind) {
    let (mut ring, (socket, _theirs)) = (kind.ring(), connection());
    ring.start(purpose(0), receive(&socket));
    run(&mut ring, pause(1));
    listener::shut_down(&socket);
    assert_eq!(next(&mut ring).result.unwrap(), 0);
    assert_eq!(ring.started_count(), 0);
}

fn a_watch_tells_of_each_ring_of_a_bell(kind: Kind) {
    let (mut ring, bell) = (
        kind.ring(),
        Rc::new(eventfd(0, EventfdFlags::CLOEXEC).unwrap()),
    );
    ring.start(
        Purpose::Wake,
        Operation::Watch {
            file: Rc::clone(&bell),
        },
    );
    for _ in 0..3 {
        rustix::io::write(&bell, &1_u64.to_ne_bytes()).unwrap();
        assert!(next(&mut ring).operation.is_none());
        rustix::io::read(&bell, &mut [0; 8]).unwrap();
        run(&mut ring, pause(1));
    }
}

fn files_are_written_read_and_removed(kind: Kind) {
    let (mut ring, folder) = (kind.ring(), tempfile::tempdir().unwrap());
    let path = || name(&folder.path().join("file"));
    let open = |flags| Operation::Open {
        path: path(),
        flags,
    };
    let OperationOutput::Descriptor(file) =
        run(&mut ring, open(libc::O_RDWR | libc::O_CREAT)).output
    else {
        panic!("no file");
    };
    let file = Rc::new(file);
    // The table of the ring grows while they are under way, and a stop cancels none.
    for at in 0..20 {
        ring.start(purpose(at), durable(&file));
    }
    ring.cancel_sockets_and_timers();
    (0..20).for_each(|_| assert_eq!(next(&mut ring).result.unwrap(), 4096));
    let read = run(
        &mut ring,
        Operation::Read {
            file,
            offset_bytes: 4096,
            block: Block::for_reading(8192),
        },
    );
    assert_eq!(read.result.unwrap(), 4096, "the file ends there");
    let Some(Operation::Read { block, .. }) = read.operation else {
        panic!("no block")
    };
    assert_eq!(block.bytes()[..4096], [7; 4096]);
    assert_eq!(
        errno(&run(&mut ring, Operation::Remove { path: path() })),
        0
    );
    assert_eq!(errno(&run(&mut ring, open(libc::O_RDWR))), libc::ENOENT);
}

/// `/dev/null` takes every write, and no sync.
fn a_buffered_write_fails_with_its_sync(kind: Kind) {
    let expected = if kind.access == FileAccess::Buffered {
        libc::EINVAL
    } else {
        0
    };
    assert_eq!(errno(&run(&mut kind.ring(), durable(&null()))), expected);
}

#[test]
fn a_broken_rule_of_syncing_is_noticed() {
    use margay_types::mutant::{Guard, Mutant, demand_noticed};
    let test = "runtime::kernel::ring::tests::epoll::a_buffered_write_fails_with_its_sync";
    demand_noticed([Guard::of(Mutant::SyncLeftOut, test)]);
}

/// Opening a named pipe waits for its other end.
fn a_durable_write_does_not_wait_for_cold_work(kind: Kind) {
    let (mut ring, folder) = (kind.ring(), tempfile::tempdir().unwrap());
    let pipe = folder.path().join("pipe");
    mknodat(CWD, &pipe, FileType::Fifo, Mode::RWXU, 0).unwrap();
    for at in 0..=COLD_FILE_THREADS {
        ring.start(
            purpose(at),
            Operation::Open {
                path: name(&pipe),
                flags: libc::O_RDONLY | libc::O_TRUNC,
            },
        );
    }
    let written = run(
        &mut ring,
        durable(&Rc::new(tempfile::tempfile().unwrap().into())),
    );
    let _other_end = File::options().read(true).write(true).open(pipe).unwrap();
    assert_eq!(written.result.unwrap(), 4096);
    (0..=COLD_FILE_THREADS).for_each(|_| assert_eq!(errno(&next(&mut ring)), 0));
}

/// It is tried several times, because a child that another test is starting may have a copy of the file.
fn a_ring_holds_its_file_until_it_is_dropped(kind: Kind) {
    assert!((0..3).any(|_| {
        let (reader, kept) =
            rustix::pipe::pipe_with(PipeFlags::NONBLOCK | PipeFlags::CLOEXEC).unwrap();
        let ring = kind.keeping(Some(kept));
        assert!(rustix::io::read(&reader, &mut [0; 1]).is_err());
        drop(ring);
        rustix::io::read(reader, &mut [0; 1]) == Ok(0)
    }));
}
