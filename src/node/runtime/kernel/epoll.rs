//! Sockets and pauses without io_uring: an operation is tried whenever epoll says that it can go on, and sends and
//! accepts also at once.
//!
//! ```text
//!     fresh ── try ──> outcomes <── try ── epoll <── waiters, by descriptor
//!               └───────────── would block ────────────^
//! ```
//!
//! Sockets are level-triggered. So the kernel remembers those that still have bytes, and reports them in turn.
//!
//! Invariants:
//! * Bytes are received only in `enter`, so the clock of a turn is read after all that the turn takes has arrived.
//! * A descriptor is registered only while an operation waits for it. So it is never closed, or handed to another core,
//!   while it is registered.

use super::buffers::{PlainBuffers, ReceiveBufferSizes};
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

/// Each write to an eventfd and each expiry of a timer is one event, even if nobody reads them.
const EDGE_TRIGGERED: EventFlags = EventFlags::IN.union(EventFlags::ET);

/// The epoll of a core.
pub(super) struct Epoll {
    epoll: OwnedFd,
    events: Vec<Event>,
    /// Operations that were not tried yet.
    submitted: VecDeque<Key>,
    /// Operations that wait, each with the event that it waits for.
    waiters: BTreeMap<u64, Vec<(Key, EventFlags)>>,
    /// Operations to try in this call of `enter`.
    ready: VecDeque<Key>,
    pauses: Pauses,
    outcomes: VecDeque<Outcome>,
    pub(super) buffers: PlainBuffers,
}

impl Epoll {
    pub(super) fn new(sizes: ReceiveBufferSizes) -> io::Result<Self> {
        let this = Self {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            // The other half of the buffers is for sockets with much to say, such as those of peers.
            events: Vec::with_capacity(usize::from(sizes.count).div_ceil(2)),
            submitted: VecDeque::new(),
            waiters: BTreeMap::new(),
            ready: VecDeque::new(),
            pauses: Pauses::new()?,
            outcomes: VecDeque::new(),
            buffers: PlainBuffers::new(sizes),
        };
        this.wake_on(&this.pauses.timer)?;
        Ok(this)
    }

    /// Lets a descriptor end the sleep in `enter`.
    pub(super) fn wake_on(&self, wake_fd: &OwnedFd) -> io::Result<()> {
        let data = EventData::new_u64(fd_number(wake_fd));
        Ok(epoll::add(&self.epoll, wake_fd, data, EDGE_TRIGGERED)?)
    }

    pub(super) fn submit(&mut self, key: Key) {
        self.submitted.push_back(key);
    }

    pub(super) fn enter(
        &mut self,
        started: &Slots<StartedOperation>,
        wait: Wait,
    ) -> io::Result<()> {
        while let Some(key) = self.submitted.pop_front() {
            self.begin(started, key);
        }
        // A socket that is reported and finds no buffer would lose its turn.
        if self.buffers.free_count() >= self.events.capacity() {
            self.poll(wait)?;
        }
        while let Some(key) = self.ready.pop_front() {
            self.attempt(key, operation_of(started, key));
        }
        // After the sockets, so that a process that was stopped hears its peers before its tick.
        while let Some(key) = self.pauses.take_ended() {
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

    fn begin(&mut self, started: &Slots<StartedOperation>, key: Key) {
        let operation = operation_of(started, key);
        if let Operation::Pause { duration } = operation {
            return self.pauses.insert(key, *duration);
        }
        if let Operation::Cancel { operation: other } = *operation {
            let found = started.find(other);
            if found.is_some_and(|it| self.forget(other, &it.operation)) {
                self.outcomes
                    .push_back(Outcome::last(other, Err(Errno::CANCELED)));
            }
            return self.outcomes.push_back(Outcome::last(key, Ok(0)));
        }
        let waits = match prepare(operation) {
            Ok(FirstTry::Now) if self.attempt(key, operation) => return,
            Ok(FirstTry::Now | FirstTry::WhenReady) => self.wait_for(key, operation),
            Err(error) => Err(error),
        };
        if let Err(error) = waits {
            self.outcomes.push_back(Outcome::last(key, Err(error)));
        }
    }

    /// Asks the kernel which operations can go on.
    fn poll(&mut self, wait: Wait) -> io::Result<()> {
        let sleeps = wait == Wait::Block && self.outcomes.is_empty() && self.pauses.arm()?;
        let mut timeout = (!sleeps).then(Timespec::default);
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
            let ends = EventFlags::ERR | EventFlags::HUP;
            let woken = waiters.filter(|(_, wanted)| flags.intersects(*wanted | ends));
            self.ready.extend(woken.map(|(key, _)| *key));
        }
        Ok(())
    }

    /// Does what can be done without waiting. Returns whether the operation has ended.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others wait for no descriptor"
    )]
    fn attempt(&mut self, key: Key, operation: &Operation) -> bool {
        let done = |count| Outcome::last(key, Ok(count));
        let tried = match operation {
            Operation::Receive { socket } => self.receive(key, socket),
            Operation::Send {
                socket,
                parts,
                sent_bytes,
            } => send(socket, parts, *sent_bytes).map(done),
            Operation::Accept { listener } => net::accept_with(listener, SocketFlags::CLOEXEC)
                .map(|socket| done(0).with(OperationOutput::Descriptor(socket))),
            Operation::Connect { socket, .. } => {
                sockopt::socket_error(socket).flatten().map(|()| done(0))
            }
            Operation::Watch { .. } => Ok(Outcome {
                is_last: false,
                ..done(0)
            }),
            _ => unreachable!("{operation:?} waits for no descriptor"),
        };
        let outcome = match tried {
            Ok(outcome) => outcome,
            Err(Errno::AGAIN | Errno::INTR) => return false,
            Err(error) => Outcome::last(key, Err(error)),
        };
        let has_ended = outcome.is_last;
        self.outcomes.push_back(outcome);
        if has_ended {
            self.forget(key, operation);
        }
        has_ended
    }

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
            ..outcome.with(output)
        })
    }

    fn wait_for(&mut self, key: Key, operation: &Operation) -> Result<(), Errno> {
        let (descriptor, wanted) = awaited_event(operation).expect("it waits for a descriptor");
        let number = fd_number(descriptor);
        let before = self
            .waiters
            .get(&number)
            .map_or(EventFlags::empty(), |it| interest(it));
        register(&self.epoll, descriptor, before, before | wanted)?;
        self.waiters.entry(number).or_default().push((key, wanted));
        Ok(())
    }

    /// Ends the wait of an operation. Returns whether it waited.
    fn forget(&mut self, key: Key, operation: &Operation) -> bool {
        let Some((descriptor, _)) = awaited_event(operation) else {
            return self.pauses.remove(key);
        };
        let Some(waiters) = self.waiters.get_mut(&fd_number(descriptor)) else {
            return false;
        };
        let Some(at) = waiters.iter().position(|(it, _)| *it == key) else {
            return false;
        };
        let before = interest(waiters);
        waiters.swap_remove(at);
        register(&self.epoll, descriptor, before, interest(waiters))
            .expect("the descriptor is open and registered, and less interest takes no memory");
        if waiters.is_empty() {
            self.waiters.remove(&fd_number(descriptor));
        }
        true
    }
}

/// When an operation is tried for the first time.
enum FirstTry {
    Now,
    WhenReady,
}

/// Sends and receives have a flag that keeps them from blocking. The other calls need it on their socket.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others need no preparation"
)]
fn prepare(operation: &Operation) -> Result<FirstTry, Errno> {
    match operation {
        Operation::Send { .. } => Ok(FirstTry::Now),
        Operation::Accept { listener } => ioctl_fionbio(listener, true).map(|()| FirstTry::Now),
        Operation::Connect { socket, address } => {
            ioctl_fionbio(socket, true)?;
            match net::connect(socket, address) {
                Ok(()) | Err(Errno::INPROGRESS) => Ok(FirstTry::WhenReady),
                Err(error) => Err(error),
            }
        }
        _ => Ok(FirstTry::WhenReady),
    }
}

/// The descriptor that an operation may have to wait for, and the event.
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

fn interest(waiters: &[(Key, EventFlags)]) -> EventFlags {
    waiters.iter().map(|(_, wanted)| *wanted).collect()
}

fn register(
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

/// Pauses by their end. They have a timer, because epoll's own timeout is in milliseconds before Linux 5.11.
struct Pauses {
    ends_ns: BTreeSet<(u64, Key)>,
    timer: OwnedFd,
    /// The end that the timer was last set for.
    armed_ns: u64,
}

impl Pauses {
    fn new() -> io::Result<Self> {
        Ok(Self {
            ends_ns: BTreeSet::new(),
            timer: time::timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?,
            armed_ns: 0,
        })
    }

    fn insert(&mut self, key: Key, duration: Duration) {
        let end_ns = BootClock.now_ns().saturating_add(nanoseconds(duration));
        self.ends_ns.insert((end_ns, key));
    }

    fn remove(&mut self, key: Key) -> bool {
        self.ends_ns
            .extract_if(.., |(_, it)| *it == key)
            .next()
            .is_some()
    }

    fn take_ended(&mut self) -> Option<Key> {
        self.ends_ns
            .first()
            .filter(|(end_ns, _)| *end_ns <= BootClock.now_ns())?;
        self.ends_ns.pop_first().map(|(_, key)| key)
    }

    /// Sets the timer for the first end. Returns false if that has come already.
    fn arm(&mut self) -> io::Result<bool> {
        let Some(&(end_ns, _)) = self.ends_ns.first() else {
            return Ok(true);
        };
        let left = Duration::from_nanos(end_ns.saturating_sub(BootClock.now_ns()));
        if !left.is_zero() && end_ns != self.armed_ns {
            let span = Itimerspec {
                it_interval: Timespec::default(),
                it_value: left.try_into().expect("nanoseconds of 64 bits fit"),
            };
            time::timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &span)?;
            self.armed_ns = end_ns;
        }
        Ok(!left.is_zero())
    }
}
