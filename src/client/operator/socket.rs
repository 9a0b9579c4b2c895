//! A socket to a node for code that blocks, with the TLS of the process.

use super::deadline::Deadline;
use crate::tls::{Channel, Tls};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

/// The most that one record of TLS says.
const RECORD_BYTES: usize = 16 << 10;

/// Reads and writes the bytes of Margay's protocol. Timeouts are those of its [`TcpStream`].
#[derive(Debug)]
pub struct Socket {
    stream: TcpStream,
    channel: Option<Channel>,
    /// Received, and not read yet.
    plain: VecDeque<u8>,
}

impl Socket {
    /// Takes a new connection to the node at `host:port`, and does the handshake if the process uses TLS.
    ///
    /// # Errors
    /// Those of the socket, or why one side refuses the other. The node may also say so at the first read.
    pub fn new(stream: TcpStream, address: &str, deadline: Deadline) -> io::Result<Self> {
        let peer_address = stream.peer_addr()?;
        let channel = Tls::default_of_process().map(|tls| tls.channel(address));
        let mut socket = Self::of(stream, channel.transpose().map_err(io::Error::other)?)?;
        match socket.shake_hands(deadline) {
            Ok(()) => Ok(socket),
            Err(error) => {
                let may_fall_back = socket.channel.as_ref().is_some_and(Channel::may_fall_back);
                let left = deadline.left().filter(|_| may_fall_back).ok_or(error)?;
                Self::of(TcpStream::connect_timeout(&peer_address, left)?, None)
            }
        }
    }

    fn of(stream: TcpStream, channel: Option<Channel>) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            channel,
            plain: VecDeque::new(),
        })
    }

    /// Whether the connection has TLS.
    pub(super) const fn is_secure(&self) -> bool {
        self.channel.is_some()
    }

    /// The connection, for its options.
    #[must_use]
    pub const fn stream(&self) -> &TcpStream {
        &self.stream
    }

    fn shake_hands(&mut self, deadline: Deadline) -> io::Result<()> {
        while self.channel.as_ref().is_some_and(Channel::is_handshaking) {
            let left = deadline.left().ok_or(ErrorKind::TimedOut)?;
            self.stream.set_read_timeout(Some(left))?;
            self.stream.set_write_timeout(Some(left))?;
            self.send(&[])?;
            if self.receive()? == 0 {
                return Err(ErrorKind::ConnectionReset.into());
            }
        }
        Ok(())
    }

    fn send(&mut self, plain: &[u8]) -> io::Result<()> {
        let Some(channel) = &mut self.channel else {
            return self.stream.write_all(plain);
        };
        let mut records = Vec::new();
        channel.send(plain, &mut records);
        self.stream.write_all(&records)
    }

    /// Reads records once, and returns the number of their bytes.
    fn receive(&mut self) -> io::Result<usize> {
        let (mut records, mut plain) = ([0; RECORD_BYTES], Vec::new());
        let count = self.stream.read(&mut records)?;
        let channel = self.channel.as_mut();
        if let Some(Err(reason)) = channel.map(|it| it.receive(&records[..count], &mut plain)) {
            // The alert lets the node log the cause.
            let _ = self.send(&[]);
            return Err(io::Error::other(reason));
        }
        self.plain.extend(plain);
        Ok(count)
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.channel.is_none() {
            return self.stream.read(buffer);
        }
        while self.plain.is_empty() && self.receive()? > 0 {}
        self.plain.read(buffer)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
