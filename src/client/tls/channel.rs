//! The certificates of a client, and the TLS of one of its connections.

use margay_tls::{FileError, Files, Store, Stream, Usage};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

static DEFAULT: Mutex<Option<Tls>> = Mutex::new(None);

/// Chooses the TLS of all clients that are made from now on without one of their own, and of operators' requests.
pub fn set_default(tls: Option<Tls>) {
    *DEFAULT.lock().expect("nobody panics with it") = tls;
}

/// The files of that choice, for a server that is a client and watches over their expiry.
#[doc(hidden)]
#[must_use]
pub fn default_store() -> Option<Arc<Store>> {
    Tls::default_of_process().map(|it| it.store)
}

/// The certificate of a client, and the authorities that it trusts. It is cheap to clone.
///
/// The files are read again for each new connection, so they can be replaced while the program runs. If they are not
/// fit then, the old ones stay in use.
#[derive(Clone, Debug)]
pub struct Tls {
    store: Arc<Store>,
    /// Whether nobody else reads the files again.
    reloads: bool,
    is_optional: bool,
}

impl Tls {
    /// Reads the files, which are in PEM.
    ///
    /// # Errors
    /// The first file that is not fit, and why.
    pub fn new(
        authorities: impl Into<PathBuf>,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Result<Self, FileError> {
        let files = Files::new(Some(authorities.into()), certificate.into(), key.into());
        Ok(Self {
            store: Arc::new(Store::open(files, Usage::Client)?),
            reloads: true,
            is_optional: false,
        })
    }

    /// For a node that asks others: it decides itself which of its files are fit.
    #[doc(hidden)]
    #[must_use]
    pub const fn of_node(store: Arc<Store>) -> Self {
        Self {
            store,
            reloads: false,
            is_optional: false,
        }
    }

    /// The same, but it speaks plain text with nodes that have no TLS: for the time in which a cluster changes to it.
    /// Whoever can change the traffic can make it do so with any node.
    #[must_use]
    pub fn or_plain(self) -> Self {
        Self {
            is_optional: true,
            ..self
        }
    }

    pub(crate) fn default_of_process() -> Option<Self> {
        DEFAULT.lock().expect("nobody panics with it").clone()
    }

    /// Begins a connection to `host:port`.
    pub(crate) fn channel(&self, address: &str) -> Result<Channel, String> {
        if self.reloads {
            self.store.reload();
        }
        let stream = Stream::connect(self.store.current(), address);
        Ok(Channel {
            stream: stream.map_err(|failure| failure.to_string())?,
            is_optional: self.is_optional,
            is_impostor: false,
        })
    }
}

/// The TLS of one connection.
#[derive(Debug)]
pub(crate) struct Channel {
    stream: Stream,
    is_optional: bool,
    /// Whether the other side is no node. It gets nothing of what has waited for the handshake.
    is_impostor: bool,
}

impl Channel {
    /// Appends what received bytes say to `plain`. After an error, `send` may have an alert for the node.
    pub(crate) fn receive(&mut self, bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), String> {
        let (was_handshaking, before) = (self.is_handshaking(), plain.len());
        let received = self.stream.receive(bytes, plain);
        if was_handshaking && !self.is_handshaking() {
            // A door or a web server on the same host has a certificate for it, too.
            self.is_impostor = !self.stream.remote().is_ok_and(|it| it.cluster().is_some());
        }
        if self.is_impostor {
            plain.truncate(before);
            let prefix = margay_tls::PREFIX;
            return Err(format!(
                "{prefix}the certificate of the other side is not that of a node"
            ));
        }
        received.map_err(|failure| failure.to_string())
    }

    /// Appends the records that are due, and those for `plain`.
    pub(crate) fn send(&mut self, plain: &[u8], records: &mut Vec<u8>) {
        if !self.is_impostor {
            self.stream.send(plain, records);
        }
    }

    pub(crate) fn wants_send(&self) -> bool {
        !self.is_impostor && self.stream.wants_send()
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.stream.is_handshaking()
    }

    /// Whether the node, having ended this connection, is to be tried in plain text.
    pub(crate) const fn may_fall_back(&self) -> bool {
        self.is_optional && !self.stream.has_received()
    }
}
