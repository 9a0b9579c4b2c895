//! Manages the sockets of a Tokio client. The `Protocol` (the client's I/O-free state machine) says when to connect,
//! send and close. This file does that I/O, and passes the received bytes to the protocol.
//!
//! One task serves all sockets. It polls a socket only if the socket is new, has been woken, has new bytes to send, or
//! made progress in its last poll. Each poll reads at most one buffer from each socket, so that a busy connection does
//! not starve the others.

use super::ready_sockets::ReadySockets;
use crate::calls::Progress;
use crate::clock::now_ns;
use crate::drivers::dialer::Dialer;
use crate::drivers::socket_options;
use crate::look_up::look_up;
use crate::protocol::ConnectionId;
use crate::protocol::Protocol;
use core::future::Future;
use core::net::SocketAddr;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::collections::BTreeMap;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A TCP connection attempt in progress.
type DialFuture = Pin<Box<dyn Future<Output = io::Result<TcpStream>> + Send>>;

/// The state of a socket.
enum Socket {
    Dialing(DialFuture),
    Open(TcpStream),
}

/// The maximum number of bytes that one poll reads from a connection.
const RECEIVE_BYTES: usize = 256 << 10;

/// The sockets of a protocol's connections.
pub(super) struct Sockets {
    /// Each socket, with the waker that marks it as ready.
    sockets: BTreeMap<ConnectionId, (Socket, Waker)>,
    ready: ReadySockets,
    /// The connections to poll next. A poll that has made progress may have registered no waker, so its connection
    /// stays in this list until a poll finds nothing to do.
    due: Vec<ConnectionId>,
    /// Resolves the addresses of the connections that the protocol wants to open.
    dialer: Dialer,
    receive_buffer: Box<[u8]>,
}

impl Sockets {
    pub(super) fn new() -> Self {
        Self {
            sockets: BTreeMap::new(),
            ready: ReadySockets::default(),
            due: Vec::new(),
            dialer: Dialer::new(look_up),
            receive_buffer: vec![0; RECEIVE_BYTES].into_boxed_slice(),
        }
    }

    /// Writes as many pending bytes as the sockets accept immediately, as a last attempt before the client is dropped.
    /// The protocol is not told what was written. This works even if the Tokio runtime has stopped.
    pub(super) fn flush(&self, protocol: &mut Protocol) {
        for (connection, (socket, _)) in &self.sockets {
            if let Socket::Open(stream) = socket {
                let _ = stream.try_write(protocol.unsent(*connection));
            }
        }
    }

    /// Opens and closes connections as the protocol requests. Then sends on each socket that is due until it would
    /// block, and reads from it once. If the result is `Progress::Made`, the caller must call again without waiting.
    pub(super) fn poll(&mut self, protocol: &mut Protocol, context: &mut Context<'_>) -> Progress {
        let mut progress = Progress::Idle;
        while let Some(connection) = protocol.next_hangup() {
            self.sockets.remove(&connection);
            self.dialer.forget(connection);
        }
        while let Some(dial) = protocol.next_dial() {
            self.dialer.dial(dial);
        }
        while let Some((connection, address)) = self.dialer.next(context.waker()) {
            match address {
                Ok(address) => {
                    let dialing = Socket::Dialing(Box::pin(connect(address)));
                    let waker = self.ready.waker_for(connection);
                    self.sockets.insert(connection, (dialing, waker));
                    self.due.push(connection);
                }
                Err(reason) => {
                    protocol.on_closed(connection, now_ns(), &reason);
                    progress = Progress::Made;
                }
            }
        }
        self.due
            .extend(core::iter::from_fn(|| protocol.next_unsent()));
        self.ready.take(&mut self.due, context.waker());
        self.due.sort_unstable();
        self.due.dedup();
        self.due.retain(|&connection| {
            let Some((socket, waker)) = self.sockets.get_mut(&connection) else {
                return false;
            };
            let socket_context = &mut Context::from_waker(waker);
            match socket.poll(
                connection,
                protocol,
                &mut self.receive_buffer,
                socket_context,
            ) {
                Ok(Progress::Idle) => false,
                Ok(Progress::Made) => {
                    progress = Progress::Made;
                    true
                }
                Err(reason) => {
                    progress = Progress::Made;
                    self.sockets.remove(&connection);
                    protocol.on_closed(connection, now_ns(), &reason);
                    false
                }
            }
        });
        progress
    }
}

impl Socket {
    /// Advances the socket without blocking. A `Dialing` socket continues to connect, and an `Open` socket sends and
    /// receives. Fails with the reason if the connection has failed or ended.
    fn poll(
        &mut self,
        connection: ConnectionId,
        protocol: &mut Protocol,
        receive_buffer: &mut [u8],
        context: &mut Context<'_>,
    ) -> Result<Progress, String> {
        match self {
            Self::Dialing(dialing) => match dialing.as_mut().poll(context) {
                Poll::Pending => Ok(Progress::Idle),
                Poll::Ready(Err(error)) => Err(error.to_string()),
                Poll::Ready(Ok(stream)) => {
                    *self = Self::Open(stream);
                    protocol.on_connected(connection, now_ns());
                    Ok(Progress::Made)
                }
            },
            Self::Open(stream) => {
                let sent = send(stream, connection, protocol, context)?;
                let mut buffer = ReadBuf::new(receive_buffer);
                match Pin::new(stream).poll_read(context, &mut buffer) {
                    Poll::Pending => Ok(sent),
                    Poll::Ready(Err(error)) => Err(error.to_string()),
                    Poll::Ready(Ok(())) if buffer.filled().is_empty() => {
                        Err("the server closed the connection".to_owned())
                    }
                    Poll::Ready(Ok(())) => {
                        protocol.on_received(connection, buffer.filled(), now_ns());
                        Ok(Progress::Made)
                    }
                }
            }
        }
    }
}

/// Sends until the socket buffer is full or nothing is left.
fn send(
    stream: &mut TcpStream,
    connection: ConnectionId,
    protocol: &mut Protocol,
    context: &mut Context<'_>,
) -> Result<Progress, String> {
    let mut progress = Progress::Idle;
    loop {
        let unsent = protocol.unsent(connection);
        if unsent.is_empty() {
            return Ok(progress);
        }
        match Pin::new(&mut *stream).poll_write(context, unsent) {
            Poll::Pending => return Ok(progress),
            Poll::Ready(Err(error)) => return Err(error.to_string()),
            Poll::Ready(Ok(0)) => return Err("the connection accepts no more data".to_owned()),
            Poll::Ready(Ok(bytes)) => {
                protocol.on_sent(connection, bytes);
                progress = Progress::Made;
            }
        }
    }
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    socket_options::prepare(&stream)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drivers::socket_options::assert_prepared;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_connection_has_keep_alive_enabled() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let stream = connect(address).await.expect("somebody listens");
        assert_prepared(&stream);
    }
}
