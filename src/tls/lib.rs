//! Loads and validates certificates, and provides TLS 1.3 on top of rustls without performing network I/O. It can also
//! configure a server that accepts TLS 1.2.
//!
//! The main types are:
//!
//! * `Files` holds the paths of a certificate, its private key, and the trusted certificate authorities.
//! * `Credentials` holds the validated contents of these files.
//! * `Store` holds the current `Credentials`, and reloads them from the files.
//! * `Stream` uses `Credentials` to encrypt and decrypt one connection. The caller moves the bytes between the `Stream`
//!   and its socket. After the handshake, the `Stream` provides the `Certificate` of the other side.
//!
//! The crate keeps these invariants:
//!
//! * `Credentials` are immutable. A `Store` replaces them only if the new files are valid.
//! * TLS sessions are never resumed, so each connection is verified against the authorities that are trusted when it is
//!   opened.
//! * The message of a `FileError` never contains any part of a private key.
//!
//! Margay's nodes, clients and proxies use this crate. Other programs use it through the feature `tls` of
//! `margay-client`.

mod bundle;
mod causes;
mod certificate;
mod chain;
mod credentials;
mod files;
mod hosts;
#[cfg(feature = "issue")]
pub mod issue;
mod keys;
mod store;
mod stream;

pub use bundle::Bundle;
pub use causes::{Failure, PREFIX};
pub use certificate::{Certificate, NODE_UNIT, common_name, unix_seconds};
pub use chain::Chain;
pub use credentials::{ClientCertificates, Credentials, Usage, client_fault};
pub use files::{FileError, Files};
pub use hosts::{HostPolicy, HostRule, unmapped};
pub use store::{ReloadResult, Store};
pub use stream::{Stream, begins_handshake, claims_to_be_peer};

#[cfg(test)]
mod tests;
