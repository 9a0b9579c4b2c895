//! A blocking socket to a node. It encrypts its traffic if the process has a default TLS configuration (see
//! `tls::set_default`).

use super::deadline::Deadline;
use crate::tls::{Channel, Tls};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

/// The size of the buffer for reading encrypted bytes. It equals the maximum payload of a TLS record.
const RECORD_BYTES: usize = 16 << 10;

/// A blocking connection to a node, which is encrypted if the process uses TLS. Reads and writes obey the timeouts of
/// the underlying [`TcpStream`].
#[derive(Debug)]
pub struct Socket {
    stream: TcpStream,
    /// The TLS state. `None` if the connection is not encrypted.
    channel: Option<Channel>,
    /// The decrypted bytes that have not been read yet.
    plaintext: VecDeque<u8>,
}

impl Socket {
    /// Wraps a new connection to the node at `address` (`host:port`), and performs the TLS handshake if the process
    /// uses TLS.
    ///
    /// If TLS is optional and the handshake fails before the node has sent any TLS data, this function reconnects
    /// without TLS, provided that `deadline` has not passed.
    ///
    /// # Errors
    /// Fails if the socket fails, or if either side rejects the other in the handshake. It is also possible that this
    /// function succeeds, and the first read reports the node's rejection.
    pub fn new(stream: TcpStream, address: &str, deadline: Deadline) -> io::Result<Self> {
        let peer_address = stream.peer_addr()?;
        let channel = Tls::default_of_process().map(|tls| tls.channel(address));
        let mut socket =
            Self::with_channel(stream, channel.transpose().map_err(io::Error::other)?)?;
        match socket.shake_hands(deadline) {
            Ok(()) => Ok(socket),
            Err(error) => {
                let may_fall_back = socket.channel.as_ref().is_some_and(Channel::may_fall_back);
                let left = deadline.left().filter(|_| may_fall_back).ok_or(error)?;
                Self::with_channel(TcpStream::connect_timeout(&peer_address, left)?, None)
            }
        }
    }

    fn with_channel(stream: TcpStream, channel: Option<Channel>) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            channel,
            plaintext: VecDeque::new(),
        })
    }

    /// Returns whether the connection uses TLS.
    pub(super) const fn is_secure(&self) -> bool {
        self.channel.is_some()
    }

    /// Returns the underlying TCP connection, so that the caller can set its options.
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

    /// Writes the given bytes, encrypted if the connection uses TLS. Also writes pending TLS handshake messages and
    /// alerts, so a call with an empty slice flushes those.
    fn send(&mut self, plaintext: &[u8]) -> io::Result<()> {
        let Some(channel) = &mut self.channel else {
            return self.stream.write_all(plaintext);
        };
        let mut records = Vec::new();
        channel.send(plaintext, &mut records);
        self.stream.write_all(&records)
    }

    /// Reads from the socket once, and appends the decrypted bytes to `plaintext`. Returns the number of encrypted
    /// bytes that were read.
    fn receive(&mut self) -> io::Result<usize> {
        let (mut records, mut plaintext) = ([0; RECORD_BYTES], Vec::new());
        let count = self.stream.read(&mut records)?;
        let channel = self.channel.as_mut();
        if let Some(Err(reason)) = channel.map(|it| it.receive(&records[..count], &mut plaintext)) {
            // Send the pending TLS alert, so that the node can log the cause.
            let _ = self.send(&[]);
            return Err(io::Error::other(reason));
        }
        self.plaintext.extend(plaintext);
        Ok(count)
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.channel.is_none() {
            return self.stream.read(buffer);
        }
        while self.plaintext.is_empty() && self.receive()? > 0 {}
        self.plaintext.read(buffer)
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
