//! Encrypts and decrypts the bytes of one TLS connection. It performs no I/O: the caller passes in the bytes that it
//! has received, and writes the resulting records to the socket.

use crate::causes::Failure;
use crate::certificate::{Certificate, host_of};
use crate::chain::Chain;
use crate::credentials::{Credentials, PEER_PROTOCOL};
use rustls::pki_types::UnixTime;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};
use std::io::{BufRead, Write};
use std::sync::Arc;

/// The TLS content type of a handshake record. The content type is the first byte of a record.
const HANDSHAKE: u8 = 22;
/// The TLS content type of an alert record.
const ALERT: u8 = 21;

/// Returns whether `bytes`, the first bytes received on a connection, look like the start of a TLS handshake. A
/// handshake record begins with its content type and then the major protocol version, which is 3.
#[must_use]
pub const fn begins_handshake(bytes: &[u8]) -> bool {
    matches!(bytes, [HANDSHAKE] | [HANDSHAKE, 3, ..])
}

/// Returns whether `bytes`, the first bytes received in a handshake, claim to come from [`Stream::connect_to_peer`].
/// The first message of a handshake is not encrypted or authenticated, so anyone can make this claim. It must decide
/// only the order in which handshakes are served.
#[must_use]
pub fn claims_to_be_peer(bytes: &[u8]) -> bool {
    bytes
        .windows(PEER_PROTOCOL.len())
        .any(|it| it == PEER_PROTOCOL)
}

/// The TLS state of one side of a connection. It converts between plain bytes and TLS records, and performs no I/O.
#[derive(Debug)]
pub struct Stream {
    pub(crate) connection: Connection,
    credentials: Arc<Credentials>,
    has_received: bool,
    /// The time at which the connection was opened. `is_trusted_by` checks the validity periods of certificates against
    /// this time.
    opened_at: UnixTime,
}

impl Stream {
    /// Creates the client side of a connection to `address`, which has the form `host:port`. The server must present a
    /// certificate for that host.
    ///
    /// # Errors
    /// Fails if the host is neither a valid DNS name nor an IP address.
    pub fn connect(credentials: Arc<Credentials>, address: &str) -> Result<Self, Failure> {
        Self::connect_with(Arc::clone(&credentials.client), credentials, address)
    }

    /// Works like [`Self::connect`], for a node that connects to another node. The other node can recognise the
    /// handshake with [`claims_to_be_peer`].
    ///
    /// # Errors
    /// Fails if the host is neither a valid DNS name nor an IP address.
    pub fn connect_to_peer(credentials: Arc<Credentials>, address: &str) -> Result<Self, Failure> {
        Self::connect_with(Arc::clone(&credentials.peer_client), credentials, address)
    }

    fn connect_with(
        config: Arc<ClientConfig>,
        credentials: Arc<Credentials>,
        address: &str,
    ) -> Result<Self, Failure> {
        let invalid_host = || Failure(format!("no certificate can name the host of {address}"));
        let host = host_of(address).ok_or_else(invalid_host)?;
        Self::new(
            ClientConnection::new(config, host).map(Connection::from),
            credentials,
        )
    }

    /// Creates the server side of an accepted connection.
    ///
    /// # Errors
    /// Fails if rustls rejects the credentials.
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
        // rustls needs no buffer limit, because the caller limits how much it sends.
        connection.set_buffer_limit(None);
        Ok(Self {
            connection,
            credentials,
            has_received: false,
            opened_at: UnixTime::now(),
        })
    }

    /// Processes `bytes` that were received from the socket, and appends the decrypted data to `plain`.
    ///
    /// # Errors
    /// Fails if the handshake is refused or the bytes are not valid TLS. If the first byte is `M`, with which Margay's
    /// unencrypted protocol begins, the error says that the other side has TLS switched off.
    ///
    /// After an error, the connection must be closed. [`Self::send`] may still produce an alert that gives the other
    /// side the reason.
    pub fn receive(&mut self, mut bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), Failure> {
        if !self.has_received && !matches!(bytes, [] | [HANDSHAKE | ALERT, ..]) {
            let text = match bytes.first() {
                Some(b'M') => {
                    "the other side answers in plain text: it has no certificates, or its `security.mode` is off"
                }
                _ => "the other side speaks neither TLS nor the protocol of Margay",
            };
            return Err(Failure(text.to_owned()));
        }
        self.has_received |= !bytes.is_empty();
        while !bytes.is_empty() {
            let read = self.connection.read_tls(&mut bytes);
            if read.map_err(|error| Failure(error.to_string()))? == 0 {
                // The other side has announced that it is closing the connection.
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

    /// Encrypts `plain`, and appends to `out` all TLS records that are ready to be sent. If the handshake is still in
    /// progress, `plain` is buffered until it has finished.
    pub fn send(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        // Neither write can fail, because there is no buffer limit, and the records are written to memory.
        let _ = self.connection.writer().write_all(plain);
        while self.connection.wants_write() && self.connection.write_tls(out).is_ok() {}
    }

    /// Returns whether [`Self::send`] would produce records even without new data, for example during the handshake.
    #[must_use]
    pub fn wants_send(&self) -> bool {
        self.connection.wants_write()
    }

    /// Returns whether the handshake is still in progress, so that the other side has not yet proved its identity.
    #[must_use]
    pub fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Returns whether any TLS data has been received from the other side.
    #[must_use]
    pub const fn has_received(&self) -> bool {
        self.has_received
    }

    /// Returns the credentials with which the connection was opened.
    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Returns whether the authorities of `credentials` accept the other side's certificate. Use this to verify an open
    /// connection after the credentials were reloaded. Returns `false` during the handshake.
    #[must_use]
    pub fn is_trusted_by(&self, credentials: &Credentials) -> bool {
        let chain = Chain {
            presented_at: self.opened_at,
            ..Chain::of(&self.connection)
        };
        !self.is_handshaking() && credentials.trusts(&chain)
    }

    /// Returns the certificate of the other side. It is available once the handshake has proved that the other side
    /// holds the certificate's private key.
    ///
    /// # Errors
    /// Fails if the handshake has not finished, if the other side has presented no certificate, or if the certificate
    /// has no usable name.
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
