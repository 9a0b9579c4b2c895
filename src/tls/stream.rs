//! TLS of one connection, without its socket.

use crate::causes::Failure;
use crate::certificate::{Certificate, host_of};
use crate::chain::Chain;
use crate::credentials::Credentials;
use rustls::pki_types::UnixTime;
use rustls::{ClientConnection, Connection, ServerConnection};
use std::io::{BufRead, Write};
use std::sync::Arc;

/// The first bytes of a record of a handshake, and of an alert.
const HANDSHAKE: u8 = 22;
const ALERT: u8 = 21;

/// Whether the first bytes of a connection are those of TLS.
#[must_use]
pub const fn begins_handshake(bytes: &[u8]) -> bool {
    matches!(bytes, [HANDSHAKE] | [HANDSHAKE, 3, ..])
}

/// One side of a connection.
#[derive(Debug)]
pub struct Stream {
    connection: Connection,
    credentials: Arc<Credentials>,
    has_received: bool,
    began: UnixTime,
}

impl Stream {
    /// The side that has connected to `host:port`. The other one must have a certificate for that host.
    ///
    /// # Errors
    /// If no certificate can name the host.
    pub fn connect(credentials: Arc<Credentials>, address: &str) -> Result<Self, Failure> {
        let unfit = || Failure(format!("no certificate can name the host of {address}"));
        let host = host_of(address).ok_or_else(unfit)?;
        let connection = ClientConnection::new(Arc::clone(&credentials.client), host);
        Self::new(connection.map(Connection::from), credentials)
    }

    /// The side that has accepted a connection.
    ///
    /// # Errors
    /// If the library refuses the credentials.
    pub fn accept(credentials: Arc<Credentials>) -> Result<Self, Failure> {
        let connection = ServerConnection::new(Arc::clone(&credentials.server));
        Self::new(connection.map(Connection::from), credentials)
    }

    fn new(
        connection: Result<Connection, rustls::Error>,
        credentials: Arc<Credentials>,
    ) -> Result<Self, Failure> {
        let mut connection =
            connection.map_err(|it| Failure::of(&it, credentials.certificate()))?;
        // The caller bounds what it sends.
        connection.set_buffer_limit(None);
        Ok(Self {
            connection,
            credentials,
            has_received: false,
            began: UnixTime::now(),
        })
    }

    /// Takes received bytes, and appends what they say to `plain`.
    ///
    /// # Errors
    /// The connection is over. [`Self::send`] may still have an alert, which tells the other side why.
    pub fn receive(&mut self, mut bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), Failure> {
        if !self.has_received && !matches!(bytes, [] | [HANDSHAKE | ALERT, ..]) {
            let text = match bytes.first() {
                Some(b'M') => "the other side answers in plain text: its `security.mode` is off",
                _ => "the other side speaks neither TLS nor the protocol of Margay",
            };
            return Err(Failure(text.to_owned()));
        }
        self.has_received |= !bytes.is_empty();
        while !bytes.is_empty() {
            let read = self.connection.read_tls(&mut bytes);
            if read.map_err(|error| Failure(error.to_string()))? == 0 {
                // The other side has said that it closes the connection.
                break;
            }
            let processed = self.connection.process_new_packets();
            processed.map_err(|it| Failure::of(&it, self.credentials.certificate()))?;
            let mut reader = self.connection.reader();
            while let Ok(piece @ [_, ..]) = reader.fill_buf() {
                plain.extend_from_slice(piece);
                let count = piece.len();
                reader.consume(count);
            }
        }
        Ok(())
    }

    /// Appends the records that are due to `out`. During the handshake, `plain` waits for its end.
    pub fn send(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        // Neither can fail: there is no limit, and the records go to memory.
        let _ = self.connection.writer().write_all(plain);
        while self.connection.wants_write() && self.connection.write_tls(out).is_ok() {}
    }

    /// Whether [`Self::send`] has records without any plain bytes.
    #[must_use]
    pub fn wants_send(&self) -> bool {
        self.connection.wants_write()
    }

    /// Whether the other side has yet to prove who it is.
    #[must_use]
    pub fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Whether the other side has sent anything of TLS.
    #[must_use]
    pub const fn has_received(&self) -> bool {
        self.has_received
    }

    /// The credentials that it began with.
    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Has the other side shown a certificate for which these newer credentials vouch, too?
    #[must_use]
    pub fn is_trusted_by(&self, credentials: &Credentials) -> bool {
        let chain = Chain {
            presented_at: self.began,
            ..Chain::of(&self.connection)
        };
        !self.is_handshaking() && credentials.trusts(&chain)
    }

    /// The certificate of the other side, once it has proved to have its key.
    ///
    /// # Errors
    /// If it has not, or the certificate has no name.
    pub fn remote(&self) -> Result<Certificate, Failure> {
        let chain = self.connection.peer_certificates();
        let first = chain
            .and_then(<[_]>::first)
            .filter(|_| !self.is_handshaking());
        let read = first.cloned().and_then(Certificate::read);
        let text = "the certificate of the other side needs one common name, of at most 128 bytes";
        read.filter(|it| it.name().is_some())
            .ok_or_else(|| Failure(text.to_owned()))
    }
}
