//! Holds a client's TLS configuration (`Tls`), and the TLS state of one of its connections (`Channel`).

use margay_tls::{FileError, Files, Store, Stream, Usage};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// The configuration that `set_default` has set.
static DEFAULT: Mutex<Option<Tls>> = Mutex::new(None);

/// Sets the default TLS configuration of the process. Clients that are created afterwards use it, unless they have
/// their own. The requests of the module `operator` use it too.
pub fn set_default(tls: Option<Tls>) {
    *DEFAULT.lock().expect("nobody panics with it") = tls;
}

/// Returns the certificate store of the default configuration. A server that also acts as a client uses the store to
/// monitor when its certificates expire.
#[doc(hidden)]
#[must_use]
pub fn default_store() -> Option<Arc<Store>> {
    Tls::default_of_process().map(|it| it.store)
}

/// The certificate of a client, and the certificate authorities that it trusts. It is cheap to clone.
///
/// The files are read again for each new connection, so they can be replaced while the program runs. If the new files
/// are invalid, the old contents stay in use.
#[derive(Clone, Debug)]
pub struct Tls {
    store: Arc<Store>,
    /// Whether `channel` reloads the files. It is `false` if the owner of the store reloads them.
    reloads: bool,
    /// Whether a connection may fall back to plain text (see `or_plain`).
    allows_plain: bool,
}

impl Tls {
    /// Reads the trusted authorities, the client's certificate and its private key from PEM files.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid. The error names the first such file, and the reason.
    pub fn new(
        authorities: impl Into<PathBuf>,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Result<Self, FileError> {
        let files = Files::new(Some(authorities.into()), certificate.into(), key.into());
        Ok(Self {
            store: Arc::new(Store::open(files, Usage::Client)?),
            reloads: true,
            allows_plain: false,
        })
    }

    /// Creates the configuration for a node that acts as a client of other nodes. Unlike `new`, it leaves reloading and
    /// validating the files to the node, which owns `store`.
    #[doc(hidden)]
    #[must_use]
    pub const fn of_node(store: Arc<Store>) -> Self {
        Self {
            store,
            reloads: false,
            allows_plain: false,
        }
    }

    /// Returns a configuration that falls back to plain text with nodes that have no TLS. Use it while a cluster
    /// migrates to TLS. An attacker who can modify the traffic can force that fallback with any node.
    #[must_use]
    pub fn or_plain(self) -> Self {
        Self {
            allows_plain: true,
            ..self
        }
    }

    pub(crate) fn default_of_process() -> Option<Self> {
        DEFAULT.lock().expect("nobody panics with it").clone()
    }

    /// Creates the TLS state for a new connection to `address`, which is `host:port`.
    pub(crate) fn channel(&self, address: &str) -> Result<Channel, String> {
        if self.reloads {
            self.store.reload();
        }
        let stream = Stream::connect(self.store.current(), address);
        Ok(Channel {
            stream: stream.map_err(|failure| failure.to_string())?,
            allows_plain: self.allows_plain,
            is_impostor: false,
        })
    }
}

/// The TLS state of one connection.
#[derive(Debug)]
pub(crate) struct Channel {
    stream: Stream,
    allows_plain: bool,
    /// Whether the server's certificate is not that of a Margay node. Such a server gets no application data, not even
    /// data that was queued during the handshake.
    is_impostor: bool,
}

impl Channel {
    /// Decrypts received bytes, and appends the plaintext to `plain`. After an error, a TLS alert may be pending, which
    /// the next `send` emits.
    pub(crate) fn receive(&mut self, bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), String> {
        let (was_handshaking, old_len) = (self.is_handshaking(), plain.len());
        let received = self.stream.receive(bytes, plain);
        if was_handshaking && !self.is_handshaking() {
            // Require a certificate that names a Margay cluster. Checking the host name is not enough, because an etcd
            // proxy or a web server on the same host also has a certificate for that name.
            self.is_impostor = !self.stream.remote().is_ok_and(|it| it.cluster().is_some());
        }
        if self.is_impostor {
            plain.truncate(old_len);
            let prefix = margay_tls::PREFIX;
            return Err(format!(
                "{prefix}the certificate of the other side is not that of a node"
            ));
        }
        received.map_err(|failure| failure.to_string())
    }

    /// Appends the pending TLS records to `records`, followed by the records that encrypt `plain`.
    pub(crate) fn send(&mut self, plain: &[u8], records: &mut Vec<u8>) {
        if !self.is_impostor {
            self.stream.send(plain, records);
        }
    }

    /// Returns whether TLS records are pending, which `send` would emit.
    pub(crate) fn wants_send(&self) -> bool {
        !self.is_impostor && self.stream.wants_send()
    }

    pub(crate) fn is_handshaking(&self) -> bool {
        self.stream.is_handshaking()
    }

    /// Returns whether to retry in plain text after this connection has ended. That is allowed only with `or_plain`,
    /// and only if the node has sent no TLS data.
    pub(crate) const fn may_fall_back(&self) -> bool {
        self.allows_plain && !self.stream.has_received()
    }
}
