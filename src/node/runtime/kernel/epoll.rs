//! Runs socket operations and timers with epoll, for a shard (an event loop thread) that does not use io_uring.
//!
//! The event loop expects a result for each operation, but epoll only reports readiness. So this driver makes the
//! non-blocking system call itself, which is called an *attempt*. An operation goes through these steps:
//!
//! 1. `submit` queues it in `submitted`.
//! 2. The next call of `enter` attempts a send or an accept immediately. If that would block, the operation goes to
//!    `waiters`. Other operations on descriptors go there directly.
//! 3. When epoll reports the descriptor as ready, the operation is queued in `ready`, and is attempted.
//! 4. The result is queued in `outcomes`. A receive or a watch can have many results, so it stays in `waiters` until
//!    its last result.
//!
//! Sockets are registered as level-triggered. So the kernel remembers which sockets still have unread bytes, and
//! reports them in round-robin order.
//!
//! Invariants:
//! * Bytes are received only in `enter`. The event loop reads the clock after that call, so all bytes that it handles
//!   in one iteration arrived before the timestamp of that iteration.
//! * A socket is registered with epoll only while an operation waits for it. The operation holds a reference to the
//!   socket, so a registered socket cannot be closed or handed to another shard.

use super::buffers::{EpollBuffers, ReceiveBufferSizes};
use super::operation::{Operation, OperationOutput, Outcome, SendPart, Wait};
use super::request::StartedOperation;
use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::slots::{Key, Slots};
use margay_engine::shard::Clock;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::{Errno, ioctl_fionbio};
use rustix::net::{self, RecvFlags, SendAncillaryBuffer, SendFlags, SocketFlags, sockopt};
use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

/// The flags for eventfds and timers. Edge triggering reports each write or expiry once, even if the descriptor is
/// never read.
const EDGE_TRIGGERED: EventFlags = EventFlags::IN.union(EventFlags::ET);

/// The epoll driver of one shard.
pub(super) struct Epoll {
    epoll: OwnedFd,
    /// The buffer that `epoll_wait` fills. Its capacity limits the events of one call.
    events: Vec<Event>,
    /// The operations that were submitted since the last call of `enter`.
    submitted: VecDeque<Key>,
    /// Maps the number of a descriptor to the operations that wait for it, and to the event that each operation needs.
    waiters: BTreeMap<u64, Vec<(Key, EventFlags)>>,
    /// Operations to attempt in the current call of `enter`.
    ready: VecDeque<Key>,
    timers: Timers,
    outcomes: VecDeque<Outcome>,
    pub(super) buffers: EpollBuffers,
    #[cfg(test)]
    attempt_count: usize,
}

impl Epoll {
    pub(super) fn new(sizes: ReceiveBufferSizes) -> io::Result<Self> {
        let this = Self {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            // One poll reports at most half as many sockets as there are buffers. That leaves the other half for
            // sockets that fill several buffers, such as connections to other nodes.
            events: Vec::with_capacity(usize::from(sizes.count).div_ceil(2)),
            submitted: VecDeque::new(),
            waiters: BTreeMap::new(),
            ready: VecDeque::new(),
            timers: Timers::new()?,
            outcomes: VecDeque::new(),
            buffers: EpollBuffers::new(sizes),
            #[cfg(test)]
            attempt_count: 0,
        };
        this.wake_on(&this.timers.timer_fd)?;
        Ok(this)
    }

    /// Registers an eventfd or a timer, so that each write or expiry wakes a blocked `enter`.
    pub(super) fn wake_on(&self, wake_fd: &OwnedFd) -> io::Result<()> {
        let data = EventData::new_u64(fd_number(wake_fd));
        Ok(epoll::add(&self.epoll, wake_fd, data, EDGE_TRIGGERED)?)
    }

    pub(super) fn submit(&mut self, key: Key) {
        self.submitted.push_back(key);
    }

    /// Begins the submitted operations, polls epoll, and attempts the operations that are ready. Queues their outcomes.
    /// Skips the poll, and so does not sleep, while too few receive buffers are free. `started` is the caller's table
    /// of all operations in flight.
    ///
    /// This is the counterpart of `io_uring_enter`.
    pub(super) fn enter(
        &mut self,
        started: &Slots<StartedOperation>,
        wait: Wait,
    ) -> io::Result<()> {
        while let Some(key) = self.submitted.pop_front() {
            self.begin(started, key);
        }
        // Poll only if there is a free buffer for every socket that epoll could report. epoll moves a reported socket
        // to the end of its round-robin order, even if no buffer was free to read the socket.
        if self.buffers.free_count() >= self.events.capacity() {
            self.poll(wait)?;
        }
        self.attempt_ready(started);
        // Report expired timers after the sockets. A process that was suspended then handles the waiting messages of
        // other nodes before it checks its timeouts.
        while let Some(key) = self.timers.take_expired() {
            self.outcomes
                .push_back(Outcome::last(key, Err(Errno::TIME)));
        }
        Ok(())
    }

    pub(super) fn has_outcomes(&self) -> bool {
        !self.outcomes.is_empty()
    }

    pub(super) fn next_outcome(&mut self) -> Option<Outcome> {
        self.outcomes.pop_front()
    }

    /// Handles a newly submitted operation. It either ends at once, or is left waiting for a descriptor or a deadline.
    fn begin(&mut self, started: &Slots<StartedOperation>, key: Key) {
        let operation = operation_of(started, key);
        if let Operation::Pause { duration } = operation {
            return self.timers.insert(key, *duration);
        }
        if let Operation::Cancel {
            operation: cancelled_key,
        } = *operation
        {
            let found = started.find(cancelled_key);
            if found.is_some_and(|it| self.remove_waiter(cancelled_key, &it.operation)) {
                self.outcomes
                    .push_back(Outcome::last(cancelled_key, Err(Errno::CANCELED)));
            }
            return self.outcomes.push_back(Outcome::last(key, Ok(0)));
        }
        let registered = match prepare(operation) {
            Ok(FirstAttempt::Now) if self.attempt(key, operation) => return,
            Ok(FirstAttempt::Now | FirstAttempt::WhenReady) => self.add_waiter(key, operation),
            Err(error) => Err(error),
        };
        if let Err(error) = registered {
            self.outcomes.push_back(Outcome::last(key, Err(error)));
        }
    }

    /// Calls `epoll_wait`, and adds the operations whose descriptors are ready to `ready`.
    fn poll(&mut self, wait: Wait) -> io::Result<()> {
        let may_sleep = wait == Wait::Block && self.outcomes.is_empty() && self.timers.arm()?;
        let mut timeout = (!may_sleep).then(Timespec::default);
        loop {
            match epoll::wait(
                &self.epoll,
                spare_capacity(&mut self.events),
                timeout.as_ref(),
            ) {
                Ok(_) => break,
                Err(Errno::INTR) => timeout = Some(Timespec::default()),
                Err(error) => return Err(error.into()),
            }
        }
        for Event { flags, data, .. } in self.events.drain(..) {
            let waiters = self.waiters.get(&data.u64()).into_iter().flatten();
            let error_or_hangup = EventFlags::ERR | EventFlags::HUP;
            let woken = waiters.filter(|(_, wanted)| flags.intersects(*wanted | error_or_hangup));
            self.ready.extend(woken.map(|(key, _)| *key));
        }
        Ok(())
    }

    /// Attempts the operations in `ready`. One new connection makes all accepts of its listening socket ready. So when
    /// an accept finds no connection, the others are left waiting without an attempt.
    fn attempt_ready(&mut self, started: &Slots<StartedOperation>) {
        let mut empty_listener = None;
        while let Some(key) = self.ready.pop_front() {
            let operation = operation_of(started, key);
            if let Operation::Accept { listener } = operation {
                let number = Some(fd_number(listener));
                if number != empty_listener && !self.attempt(key, operation) {
                    empty_listener = number;
                }
            } else {
                self.attempt(key, operation);
            }
        }
    }

    /// Makes the operation's system call without blocking, and queues the outcome if there is one. Returns whether the
    /// operation has ended.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others wait for no descriptor"
    )]
    fn attempt(&mut self, key: Key, operation: &Operation) -> bool {
        #[cfg(test)]
        {
            self.attempt_count += 1;
        }
        let final_outcome = |count| Outcome::last(key, Ok(count));
        let result = match operation {
            Operation::Receive { socket } => self.receive(key, socket),
            Operation::Send {
                socket,
                parts,
                sent_bytes,
            } => send(socket, parts, *sent_bytes).map(final_outcome),
            Operation::Accept { listener } => net::accept_with(listener, SocketFlags::CLOEXEC)
                .map(|socket| final_outcome(0).with_output(OperationOutput::Descriptor(socket))),
            Operation::Connect { socket, .. } => sockopt::socket_error(socket)
                .flatten()
                .map(|()| final_outcome(0)),
            Operation::Watch { .. } => Ok(Outcome {
                is_last: false,
                ..final_outcome(0)
            }),
            _ => unreachable!("{operation:?} waits for no descriptor"),
        };
        let outcome = match result {
            Ok(outcome) => outcome,
            Err(Errno::AGAIN | Errno::INTR) => return false,
            Err(error) => Outcome::last(key, Err(error)),
        };
        let has_ended = outcome.is_last;
        self.outcomes.push_back(outcome);
        if has_ended {
            self.remove_waiter(key, operation);
        }
        has_ended
    }

    /// Receives into one free buffer. If the buffer becomes full, more bytes may be waiting, so the operation is queued
    /// in `ready` again. Returns `EAGAIN` if the socket has no bytes, or if no buffer is free.
    fn receive(&mut self, key: Key, socket: &OwnedFd) -> Result<Outcome, Errno> {
        let buffer = self.buffers.next_free().ok_or(Errno::AGAIN)?;
        let buffer_bytes = buffer.len();
        let (count, _) = net::recv(socket, buffer, RecvFlags::DONTWAIT)?;
        let outcome = Outcome::last(key, Ok(count));
        if count == 0 {
            return Ok(outcome);
        }
        if count == buffer_bytes {
            self.ready.push_back(key);
        }
        let output = OperationOutput::Received(self.buffers.lend(count));
        Ok(Outcome {
            is_last: false,
            ..outcome.with_output(output)
        })
    }

    /// Adds the operation to the waiters of its descriptor, and registers the awaited event with epoll.
    fn add_waiter(&mut self, key: Key, operation: &Operation) -> Result<(), Errno> {
        let (descriptor, wanted) = awaited_event(operation).expect("it waits for a descriptor");
        let number = fd_number(descriptor);
        let before = self
            .waiters
            .get(&number)
            .map_or(EventFlags::empty(), |it| interest(it));
        update_interest(&self.epoll, descriptor, before, before | wanted)?;
        self.waiters.entry(number).or_default().push((key, wanted));
        Ok(())
    }

    /// Removes an operation from the waiters of its descriptor, or from the timers. Returns whether it was waiting.
    fn remove_waiter(&mut self, key: Key, operation: &Operation) -> bool {
        let Some((descriptor, _)) = awaited_event(operation) else {
            return self.timers.remove(key);
        };
        let Some(waiters) = self.waiters.get_mut(&fd_number(descriptor)) else {
            return false;
        };
        let Some(at) = waiters.iter().position(|(it, _)| *it == key) else {
            return false;
        };
        let before = interest(waiters);
        waiters.swap_remove(at);
        update_interest(&self.epoll, descriptor, before, interest(waiters))
            .expect("the descriptor is open and registered, and less interest takes no memory");
        if waiters.is_empty() {
            self.waiters.remove(&fd_number(descriptor));
        }
        true
    }
}

/// Whether a new operation is attempted immediately, or only when epoll reports its descriptor as ready.
enum FirstAttempt {
    Now,
    WhenReady,
}

/// Prepares a new operation, and returns when to attempt it first.
///
/// For an accept or a connect, this makes the socket non-blocking. For a connect, it also calls `connect`. Sends and
/// receives need no preparation, because they pass `MSG_DONTWAIT`.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others need no preparation"
)]
fn prepare(operation: &Operation) -> Result<FirstAttempt, Errno> {
    match operation {
        Operation::Send { .. } => Ok(FirstAttempt::Now),
        Operation::Accept { listener } => ioctl_fionbio(listener, true).map(|()| FirstAttempt::Now),
        Operation::Connect { socket, address } => {
            ioctl_fionbio(socket, true)?;
            match net::connect(socket, address) {
                Ok(()) | Err(Errno::INPROGRESS) => Ok(FirstAttempt::WhenReady),
                Err(error) => Err(error),
            }
        }
        _ => Ok(FirstAttempt::WhenReady),
    }
}

/// Returns the descriptor and the event that an operation may have to wait for, or `None` if it waits for no
/// descriptor.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others wait for no descriptor"
)]
fn awaited_event(operation: &Operation) -> Option<(&OwnedFd, EventFlags)> {
    match operation {
        Operation::Accept { listener: socket } | Operation::Receive { socket } => {
            Some((socket, EventFlags::IN))
        }
        Operation::Send { socket, .. } | Operation::Connect { socket, .. } => {
            Some((socket, EventFlags::OUT))
        }
        Operation::Watch { file } => Some((file, EDGE_TRIGGERED)),
        _ => None,
    }
}

fn operation_of(started: &Slots<StartedOperation>, key: Key) -> &Operation {
    &started.find(key).expect("it has not ended").operation
}

fn fd_number(descriptor: &OwnedFd) -> u64 {
    descriptor.as_raw_fd().cast_unsigned().into()
}

/// Returns the union of the events that `waiters` wait for.
fn interest(waiters: &[(Key, EventFlags)]) -> EventFlags {
    waiters.iter().map(|(_, wanted)| *wanted).collect()
}

/// Changes the events for which `descriptor` is registered from `before` to `after`.
fn update_interest(
    epoll: &OwnedFd,
    descriptor: &OwnedFd,
    before: EventFlags,
    after: EventFlags,
) -> Result<(), Errno> {
    let data = EventData::new_u64(fd_number(descriptor));
    if before == after {
        Ok(())
    } else if before.is_empty() {
        epoll::add(epoll, descriptor, data, after)
    } else if after.is_empty() {
        epoll::delete(epoll, descriptor)
    } else {
        epoll::modify(epoll, descriptor, data, after)
    }
}

/// Sends the concatenation of `parts` without blocking, and skips its first `sent_bytes` bytes.
fn send(socket: &OwnedFd, parts: &[SendPart], sent_bytes: usize) -> Result<usize, Errno> {
    let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
    if let [only] = parts {
        return net::send(socket, &only.bytes()[sent_bytes..], flags);
    }
    let mut slices: Vec<_> = parts.iter().map(|it| IoSlice::new(it.bytes())).collect();
    let mut rest = slices.as_mut_slice();
    IoSlice::advance_slices(&mut rest, sent_bytes);
    net::sendmsg(socket, rest, &mut SendAncillaryBuffer::default(), flags)
}

/// The pending timers (`Operation::Pause`), ordered by deadline. One timerfd wakes epoll at the earliest deadline. The
/// timeout of `epoll_wait` is not used, because before Linux 5.11 it has only millisecond resolution.
struct Timers {
    /// The deadline and the key of each operation.
    deadlines: BTreeSet<(u64, Key)>,
    timer_fd: OwnedFd,
    /// The deadline for which the timer was last set.
    armed_deadline_ns: u64,
}

impl Timers {
    fn new() -> io::Result<Self> {
        Ok(Self {
            deadlines: BTreeSet::new(),
            timer_fd: time::timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?,
            armed_deadline_ns: 0,
        })
    }

    fn insert(&mut self, key: Key, duration: Duration) {
        let deadline_ns = BootClock.now_ns().saturating_add(nanoseconds(duration));
        self.deadlines.insert((deadline_ns, key));
    }

    /// Removes the timer of operation `key`, and returns whether there was one.
    fn remove(&mut self, key: Key) -> bool {
        self.deadlines
            .extract_if(.., |(_, it)| *it == key)
            .next()
            .is_some()
    }

    /// Removes and returns the earliest timer, if it has expired.
    fn take_expired(&mut self) -> Option<Key> {
        self.deadlines
            .first()
            .filter(|(deadline_ns, _)| *deadline_ns <= BootClock.now_ns())?;
        self.deadlines.pop_first().map(|(_, key)| key)
    }

    /// Sets the timerfd for the earliest deadline, if there is one. Returns whether the caller may sleep, which is
    /// `false` if that deadline has already passed.
    fn arm(&mut self) -> io::Result<bool> {
        let Some(&(deadline_ns, _)) = self.deadlines.first() else {
            return Ok(true);
        };
        let left = Duration::from_nanos(deadline_ns.saturating_sub(BootClock.now_ns()));
        if !left.is_zero() && deadline_ns != self.armed_deadline_ns {
            let setting = Itimerspec {
                it_interval: Timespec::default(),
                it_value: left.try_into().expect("nanoseconds of 64 bits fit"),
            };
            time::timerfd_settime(&self.timer_fd, TimerfdTimerFlags::empty(), &setting)?;
            self.armed_deadline_ns = deadline_ns;
        }
        Ok(!left.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::super::operation::Purpose;
    use super::super::ring::tests::SIZES;
    use super::*;
    use std::net::{TcpListener, TcpStream};
    use std::rc::Rc;

    #[test]
    fn one_connection_does_not_attempt_all_accepts() {
        let port = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = port.local_addr().unwrap();
        let (mut epoll, mut started) = (Epoll::new(SIZES).unwrap(), Slots::new());
        for listener in std::iter::repeat_n(Rc::new(port.into()), 32) {
            let accept = StartedOperation::new(Purpose::Accept, Operation::Accept { listener });
            epoll.submit(started.insert(accept));
        }
        epoll.enter(&started, Wait::Poll).unwrap();
        epoll.attempt_count = 0;
        let _client = TcpStream::connect(address).unwrap();
        epoll.enter(&started, Wait::Block).unwrap();
        assert_eq!((epoll.outcomes.len(), epoll.attempt_count), (1, 2));
    }
}
