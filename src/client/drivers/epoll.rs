//! Programs use [`crate::Client`] or [`crate::sync::Client`]; this is the driver for load generators.
//!
//! It runs many sessions on one thread, with all sockets of a protocol in one epoll.
//!
//! Each turn sends what is unsent, waits for events, and passes received bytes to the protocol. Per turn, a connection
//! needs one send and one receive.
//!
//! Events are level-triggered. The driver asks for writability only while a connection is being established or its
//! socket buffer is full. An eventfd, the bell, wakes the thread, because lookups and some callers run in other
//! threads.

use crate::clock::now_ns;
use crate::drivers::dialer::Dialer;
use crate::drivers::socket_options;
use crate::look_up::look_up;
use crate::protocol::ConnectionId;
use crate::protocol::Protocol;
use core::mem::MaybeUninit;
use core::task::Waker;
use rustix::event::{EventfdFlags, Timespec, epoll, eventfd};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, connect, recv, send, socket_with,
    sockopt,
};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Wake;

/// Most bytes received from one connection at a time.
const RECEIVE_BYTES: usize = 256 << 10;

/// Most events handled in one turn.
const EVENTS_MAX: usize = 256;

/// The state of a socket.
#[derive(Debug, PartialEq, Eq)]
enum SocketState {
    Connecting,
    Open,
    /// The socket buffer is full.
    Full,
}

/// The socket of a connection.
#[derive(Debug)]
struct Socket {
    fd: OwnedFd,
    state: SocketState,
}

/// The number of the bell among the connections. No link gets this number.
const BELL: u64 = u64::MAX;

/// Wakes a driver that waits.
struct Bell(OwnedFd);

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        // The write fails only when the bell is already ringing.
        let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }
}

/// Programs use [`crate::Client`] or [`crate::sync::Client`]; this is a protocol with its sockets, for generating load.
pub struct Driver {
    /// The protocol. Submit to it and take its completions between turns.
    pub protocol: Protocol,
    epoll: OwnedFd,
    sockets: BTreeMap<ConnectionId, Socket>,
    dialer: Dialer,
    bell: Arc<Bell>,
    waker: Waker,
    received: Vec<u8>,
}

impl core::fmt::Debug for Driver {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        formatter
            .debug_struct("Driver")
            .field("protocol", &self.protocol)
            .field("sockets", &self.sockets)
            .finish_non_exhaustive()
    }
}

impl Driver {
    /// Creates a driver and sets the protocol's clock. Timeouts and pauses count from now on.
    ///
    /// # Errors
    /// When the kernel cannot create an epoll or an eventfd.
    pub fn new(mut protocol: Protocol) -> io::Result<Self> {
        protocol.on_time(now_ns());
        protocol.complete_tls(None);
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let bell = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let data = epoll::EventData::new_u64(BELL);
        epoll::add(&epoll, &bell, data, epoll::EventFlags::IN)?;
        let bell = Arc::new(Bell(bell));
        Ok(Self {
            protocol,
            epoll,
            sockets: BTreeMap::new(),
            dialer: Dialer::new(look_up),
            waker: Waker::from(Arc::clone(&bell)),
            bell,
            received: vec![0; RECEIVE_BYTES],
        })
    }

    /// The present time of the protocol's clock.
    #[must_use]
    pub fn now_ns(&self) -> u64 {
        now_ns()
    }

    /// Wakes the driver from any thread: ends the present turn's wait, or the next one's.
    #[must_use]
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// Sends what is unsent, waits for events until `until_ns` at most, and handles them.
    ///
    /// # Errors
    /// When epoll itself fails. Connections that fail are reported to the protocol.
    pub fn turn(&mut self, until_ns: u64) -> io::Result<()> {
        self.protocol.on_time(now_ns());
        self.flush();
        let wait_ns = until_ns
            .min(self.protocol.due_ns())
            .saturating_sub(now_ns());
        let timeout = Timespec {
            tv_sec: i64::try_from(wait_ns / 1_000_000_000).unwrap_or(i64::MAX),
            tv_nsec: i64::try_from(wait_ns % 1_000_000_000).unwrap_or_default(),
        };
        let mut places = [const { MaybeUninit::uninit() }; EVENTS_MAX];
        let events = match epoll::wait(&self.epoll, &mut places, Some(&timeout)) {
            Ok((events, _)) => events,
            Err(Errno::INTR) => &mut [],
            Err(error) => return Err(error.into()),
        };
        for event in events {
            if event.data.u64() == BELL {
                let _ = rustix::io::read(&self.bell.0, &mut [0_u8; 8]);
                continue;
            }
            let connection = connection_of(event.data.u64());
            self.on_event(connection, event.flags);
        }
        self.protocol.on_time(now_ns());
        self.flush();
        Ok(())
    }

    /// Opens and closes connections and sends bytes as the protocol requests, without waiting.
    pub fn flush(&mut self) {
        while let Some(connection) = self.protocol.next_hangup() {
            self.sockets.remove(&connection);
            self.dialer.forget(connection);
        }
        loop {
            while let Some(dial) = self.protocol.next_dial() {
                self.dialer.dial(dial);
            }
            // A dial that fails may cause another one.
            let Some((connection, address)) = self.dialer.next(&self.waker) else {
                break;
            };
            let made = address.and_then(|address| {
                let made = self.connect(connection, address);
                made.map_err(|error| error.to_string())
            });
            if let Err(reason) = made {
                self.fail(connection, &reason);
            }
        }
        while let Some(connection) = self.protocol.next_unsent() {
            self.send(connection);
        }
    }

    fn connect(&mut self, connection: ConnectionId, address: SocketAddr) -> io::Result<()> {
        let family = match address {
            SocketAddr::V4(_) => AddressFamily::INET,
            SocketAddr::V6(_) => AddressFamily::INET6,
        };
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let fd = socket_with(family, SocketType::STREAM, flags, None)?;
        socket_options::prepare(&fd)?;
        match connect(&fd, &address) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(error) => return Err(error.into()),
        }
        let data = epoll::EventData::new_u64(token_of(connection));
        epoll::add(&self.epoll, &fd, data, epoll::EventFlags::OUT)?;
        self.sockets.insert(
            connection,
            Socket {
                fd,
                state: SocketState::Connecting,
            },
        );
        Ok(())
    }

    fn on_event(&mut self, connection: ConnectionId, flags: epoll::EventFlags) {
        let Some(socket) = self.sockets.get_mut(&connection) else {
            return;
        };
        match socket.state {
            SocketState::Connecting => {
                let failure = match sockopt::socket_error(&socket.fd) {
                    Ok(Ok(())) => None,
                    Ok(Err(error)) | Err(error) => Some(error.to_string()),
                };
                if let Some(reason) = failure {
                    self.fail(connection, &reason);
                    return;
                }
                socket.state = SocketState::Open;
                self.want(connection, epoll::EventFlags::IN);
                self.protocol.on_connected(connection, now_ns());
                return;
            }
            SocketState::Full if flags.contains(epoll::EventFlags::OUT) => {
                socket.state = SocketState::Open;
                self.want(connection, epoll::EventFlags::IN);
                self.send(connection);
            }
            SocketState::Full | SocketState::Open => {}
        }
        let ended = epoll::EventFlags::HUP | epoll::EventFlags::ERR;
        if flags.intersects(epoll::EventFlags::IN | ended) {
            self.receive(connection);
        }
    }

    fn receive(&mut self, connection: ConnectionId) {
        let Some(socket) = self.sockets.get(&connection) else {
            return;
        };
        match recv(&socket.fd, self.received.as_mut_slice(), RecvFlags::empty()) {
            Ok((0, _)) => self.fail(connection, "the server closed the connection"),
            Ok((bytes, _)) => {
                let received = self.received.get(..bytes).unwrap_or_default();
                self.protocol.on_received(connection, received, now_ns());
            }
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(error) => self.fail(connection, &error.to_string()),
        }
    }

    fn send(&mut self, connection: ConnectionId) {
        loop {
            let Some(socket) = self.sockets.get_mut(&connection) else {
                return;
            };
            let unsent = self.protocol.unsent(connection);
            if socket.state != SocketState::Open || unsent.is_empty() {
                return;
            }
            match send(&socket.fd, unsent, SendFlags::NOSIGNAL) {
                Ok(bytes) => self.protocol.on_sent(connection, bytes),
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => {
                    socket.state = SocketState::Full;
                    self.want(connection, epoll::EventFlags::IN | epoll::EventFlags::OUT);
                    return;
                }
                Err(error) => {
                    self.fail(connection, &error.to_string());
                    return;
                }
            }
        }
    }

    /// Changes the events for which a socket is watched. If that fails, the next use of the socket fails, too.
    fn want(&mut self, connection: ConnectionId, flags: epoll::EventFlags) {
        let Some(socket) = self.sockets.get(&connection) else {
            return;
        };
        let data = epoll::EventData::new_u64(token_of(connection));
        if let Err(error) = epoll::modify(&self.epoll, &socket.fd, data, flags) {
            self.fail(connection, &error.to_string());
        }
    }

    fn fail(&mut self, connection: ConnectionId, reason: &str) {
        self.sockets.remove(&connection);
        self.protocol.on_closed(connection, now_ns(), reason);
    }
}

const fn token_of(connection: ConnectionId) -> u64 {
    (connection.link as u64) << 32 | connection.life as u64
}

fn connection_of(token: u64) -> ConnectionId {
    let half = |bits: u64| u32::try_from(bits & u64::from(u32::MAX)).unwrap_or_default();
    ConnectionId {
        link: half(token >> 32),
        life: half(token),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drivers::socket_options::demand_prepared;
    use crate::options::Options;
    use margay_types::ClientId;

    #[test]
    fn a_connection_asks_whether_the_server_is_still_there() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let client = ClientId::new([1; 16]);
        let protocol = Protocol::new(Options::default(), vec![address], client, 1);
        let mut driver = Driver::new(protocol).unwrap();
        driver.protocol.refresh_map();
        driver.flush();
        let socket = driver.sockets.values().next().expect("it dials");
        demand_prepared(&socket.fd);
    }
}
