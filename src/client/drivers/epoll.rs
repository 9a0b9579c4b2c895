//! The low-level driver for load generators. Most programs should use [`crate::Client`] or [`crate::sync::Client`]
//! instead.
//!
//! The driver does the I/O of a `Protocol`, the client's I/O-free state machine. It runs many sessions on the calling
//! thread, with all sockets in one epoll instance, or in one kqueue on macOS.
//!
//! A *turn* is one iteration of the event loop. It sends the pending bytes, waits for events, and passes the received
//! bytes to the protocol. Each connection is read at most once per turn.
//!
//! Events are edge-triggered, so a socket that may have more to read is registered again. The driver asks for
//! writability only while a connection is being established or its socket buffer is full. Other threads, such as those
//! that look up host names, interrupt the wait with a waker.

use crate::clock::now_ns;
#[cfg(target_os = "linux")]
use crate::drivers::alarm::Alarm;
use crate::drivers::dialer::Dialer;
use crate::drivers::socket_options;
use crate::look_up::look_up;
use crate::protocol::ConnectionId;
use crate::protocol::Protocol;
use core::task::Waker;
use mio::event::Event;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

/// The maximum number of bytes that one read takes from a connection.
const RECEIVE_BYTES: usize = 256 << 10;

/// The maximum number of events that one turn handles.
const EVENTS_MAX: usize = 256;

/// The state of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SocketState {
    Connecting,
    Open,
    /// The socket's send buffer is full.
    Full,
}

/// The socket of a connection.
#[derive(Debug)]
struct Socket {
    stream: TcpStream,
    state: SocketState,
}

/// The token of the waker. It cannot collide with the token of a socket, which is a `u32` (see `token_of`).
const WAKER: Token = Token(usize::MAX);
/// The token of the `Alarm`.
const ALARM: Token = Token(usize::MAX - 1);

/// Interrupts the driver's wait for events.
struct PollWaker(mio::Waker);

impl Wake for PollWaker {
    fn wake(self: Arc<Self>) {
        // `Wake::wake` cannot return an error, so a failure is ignored.
        let _ = self.0.wake();
    }
}

/// A `Protocol` together with its sockets, for generating load. Most programs should use [`crate::Client`] or
/// [`crate::sync::Client`] instead.
pub struct Driver {
    /// The client's protocol state machine. Submit requests to it and take its completions between calls to `turn`.
    pub protocol: Protocol,
    poll: Poll,
    /// The buffer for epoll events. The first turn allocates it, and each turn takes it out while using it.
    events: Option<Events>,
    /// A timer that ends the wait for events more precisely than the timeout of `epoll_wait`, which is in milliseconds.
    #[cfg(target_os = "linux")]
    alarm: Alarm,
    sockets: BTreeMap<ConnectionId, Socket>,
    dialer: Dialer,
    waker: Waker,
    /// The buffer for reading from a socket, which all connections share.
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
    /// Creates a driver and sets the protocol's clock. Timeouts and retry delays count from now on.
    ///
    /// # Errors
    /// Fails if the kernel cannot create an epoll instance, an eventfd or a timer.
    pub fn new(mut protocol: Protocol) -> io::Result<Self> {
        protocol.on_time(now_ns());
        protocol.choose_tls(None);
        let poll = Poll::new()?;
        let poll_waker = PollWaker(mio::Waker::new(poll.registry(), WAKER)?);
        Ok(Self {
            protocol,
            #[cfg(target_os = "linux")]
            alarm: Alarm::new(poll.registry(), ALARM)?,
            poll,
            events: None,
            sockets: BTreeMap::new(),
            dialer: Dialer::new(look_up),
            waker: Waker::from(Arc::new(poll_waker)),
            received: vec![0; RECEIVE_BYTES],
        })
    }

    /// Returns the current time of the protocol's clock, in nanoseconds.
    #[must_use]
    pub fn now_ns(&self) -> u64 {
        now_ns()
    }

    /// Returns a waker that any thread can use to interrupt the driver. It ends the wait of the current call to `turn`,
    /// or of the next call.
    #[must_use]
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// Runs one iteration of the event loop: sends the pending bytes, waits for events until `until_ns` at the latest,
    /// and handles them.
    ///
    /// # Errors
    /// Fails if epoll or the timer fails. The failure of a connection is not an error here, but is reported to the
    /// protocol.
    pub fn turn(&mut self, until_ns: u64) -> io::Result<()> {
        self.protocol.on_time(now_ns());
        self.flush();
        let events = self.events.take();
        let mut events = events.unwrap_or_else(|| Events::with_capacity(EVENTS_MAX));
        self.wait(&mut events, until_ns.min(self.protocol.due_ns()))?;
        for event in &events {
            self.on_event(event);
        }
        self.events = Some(events);
        self.protocol.on_time(now_ns());
        self.flush();
        Ok(())
    }

    /// Waits until there are events, or until `until_ns`. The alarm may still be set for an earlier deadline. If it
    /// fires too early and there is no other event, the wait continues.
    fn wait(&mut self, events: &mut Events, until_ns: u64) -> io::Result<()> {
        loop {
            let start_ns = now_ns();
            let timeout = match until_ns.saturating_sub(start_ns) {
                #[cfg(target_os = "linux")]
                1.. => self.alarm.arm(until_ns, start_ns).map(|()| None)?,
                // On Linux, this arm is reached only if no time is left. On macOS, wait at most a second: kqueue
                // rejects very long timeouts, and may not count the time during which the host is suspended.
                left_ns => Some(Duration::from_nanos(left_ns).min(Duration::from_secs(1))),
            };
            match self.poll.poll(events, timeout) {
                Ok(()) if events.iter().all(|it| it.token() == ALARM) && now_ns() < until_ns => {}
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                Ok(()) | Err(_) => return Ok(()),
            }
        }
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
            // The dialer resolves host names. A failed attempt to connect may make the protocol request another
            // attempt, so each iteration of this `loop` first asks for new requests.
            let Some((connection, address)) = self.dialer.next(&self.waker) else {
                break;
            };
            let connected = address.and_then(|address| {
                let connected = self.connect(connection, address);
                connected.map_err(|error| error.to_string())
            });
            if let Err(reason) = connected {
                self.fail(connection, &reason);
            }
        }
        while let Some(connection) = self.protocol.next_unsent() {
            self.send(connection);
        }
    }

    fn connect(&mut self, connection: ConnectionId, address: SocketAddr) -> io::Result<()> {
        let mut stream = TcpStream::connect(address)?;
        socket_options::prepare(&stream)?;
        let registry = self.poll.registry();
        registry.register(&mut stream, token_of(connection), Interest::WRITABLE)?;
        let state = SocketState::Connecting;
        self.sockets.insert(connection, Socket { stream, state });
        Ok(())
    }

    /// Handles an event of a socket, and ignores the events of the waker and the alarm. The token identifies only the
    /// destination (`ConnectionId::link`), so the event goes to the newest connection to that destination.
    fn on_event(&mut self, event: &Event) {
        let Ok(link) = u32::try_from(event.token().0) else {
            return;
        };
        let [first, last] = [0, u32::MAX].map(|generation| ConnectionId { link, generation });
        let Some((&connection, socket)) = self.sockets.range_mut(first..=last).next_back() else {
            return;
        };
        match socket.state {
            SocketState::Connecting => {
                if let Ok(Some(error)) | Err(error) = socket.stream.take_error() {
                    self.fail(connection, &error.to_string());
                } else if socket.stream.peer_addr().is_ok() {
                    self.reregister(connection, SocketState::Open);
                    self.protocol.on_connected(connection, now_ns());
                }
                return;
            }
            SocketState::Full if event.is_writable() => {
                self.reregister(connection, SocketState::Open);
                self.send(connection);
            }
            SocketState::Full | SocketState::Open => {}
        }
        self.receive(connection, event);
    }

    /// Reads from the socket once, if `event` says that it is readable or has ended. If more data or the end of the
    /// stream may follow, registers the socket again to get another event.
    fn receive(&mut self, connection: ConnectionId, event: &Event) {
        let has_ended = event.is_read_closed() || event.is_error();
        let socket = self.sockets.get_mut(&connection);
        let Some(socket) = socket.filter(|_| has_ended || event.is_readable()) else {
            return;
        };
        let state = socket.state;
        match socket.stream.read(&mut self.received) {
            Ok(0) => self.fail(connection, "the server closed the connection"),
            Ok(bytes) => {
                let received = self.received.get(..bytes).unwrap_or_default();
                self.protocol.on_received(connection, received, now_ns());
                if bytes == self.received.len() || has_ended {
                    self.reregister(connection, state);
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {
                self.reregister(connection, state)
            }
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
            match socket.stream.write(unsent) {
                Ok(bytes) => self.protocol.on_sent(connection, bytes),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.reregister(connection, SocketState::Full);
                    return;
                }
                Err(error) => {
                    self.fail(connection, &error.to_string());
                    return;
                }
            }
        }
    }

    /// Sets the state of a socket, and registers the socket for the events that this state needs. If the socket is
    /// already ready, epoll reports it in the next turn.
    fn reregister(&mut self, connection: ConnectionId, state: SocketState) {
        let Some(socket) = self.sockets.get_mut(&connection) else {
            return;
        };
        socket.state = state;
        let interest = match state {
            SocketState::Open => Interest::READABLE,
            SocketState::Connecting | SocketState::Full => Interest::READABLE | Interest::WRITABLE,
        };
        let (registry, token) = (self.poll.registry(), token_of(connection));
        if let Err(error) = registry.reregister(&mut socket.stream, token, interest) {
            self.fail(connection, &error.to_string());
        }
    }

    /// Closes the socket of a failed connection, and reports the failure to the protocol.
    fn fail(&mut self, connection: ConnectionId, reason: &str) {
        self.sockets.remove(&connection);
        self.protocol.on_closed(connection, now_ns(), reason);
    }
}

/// Returns the token of a connection's socket. `link` identifies the destination, and stays the same when the client
/// reconnects. `generation` counts the attempts to connect, and is not part of the token.
const fn token_of(connection: ConnectionId) -> Token {
    Token(connection.link as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drivers::socket_options::assert_prepared;
    use crate::options::Options;
    use margay_types::ClientId;
    use std::net::TcpListener;

    const MINUTE_NS: u64 = 60_000_000_000;

    fn driver(address: String) -> Driver {
        let client = ClientId::new([1; 16]);
        Driver::new(Protocol::new(Options::default(), vec![address], client, 1)).unwrap()
    }

    fn connecting_driver() -> (Driver, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut driver = driver(listener.local_addr().unwrap().to_string());
        driver.protocol.refresh_map();
        driver.flush();
        (driver, listener)
    }

    #[test]
    fn a_connection_has_keep_alive_enabled() {
        let (driver, _listener) = connecting_driver();
        assert_prepared(&driver.sockets.values().next().expect("it dials").stream);
    }

    #[test]
    fn data_larger_than_the_receive_buffer_is_read_completely() {
        let mut driver = driver(crate::fake_server::serve(None));
        driver.received.truncate(3);
        driver.protocol.refresh_map();
        let until_ns = now_ns() + MINUTE_NS;
        while driver.protocol.map().is_none() {
            assert!(now_ns() < until_ns);
            driver.turn(until_ns).unwrap();
        }
    }

    #[test]
    fn a_close_that_arrives_with_the_last_bytes_is_noticed() {
        let (mut driver, listener) = connecting_driver();
        let (mut server, _) = listener.accept().unwrap();
        server.write_all(b"M").unwrap();
        server.shutdown(std::net::Shutdown::Write).unwrap();
        while driver.protocol.last_failure().is_none() {
            driver.turn(u64::MAX).unwrap();
        }
        let failure = driver.protocol.last_failure().unwrap();
        assert!(failure.contains("the server closed"), "{failure}");
    }

    #[test]
    fn a_wait_is_not_rounded_to_milliseconds_nor_cut_short_by_an_earlier_one() {
        let (mut driver, mut events) = (driver(String::new()), Events::with_capacity(2));
        for earlier_ns in [100_000, MINUTE_NS] {
            // A busy host makes most of them late.
            assert!((0..1_000).any(|_| {
                driver.waker.wake_by_ref();
                driver.wait(&mut events, now_ns() + earlier_ns).unwrap();
                let until_ns = now_ns() + 200_000;
                driver.wait(&mut events, until_ns).unwrap();
                now_ns().checked_sub(until_ns).expect("it is not early") < 500_000
            }));
        }
    }
}
