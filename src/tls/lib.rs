//! Loads and validates certificates, and provides TLS 1.3 on top of rustls without performing network I/O. The caller
//! moves the bytes between a `Stream` and its socket.
//!
//! ```text
//!   Files ── read ──> Credentials ──> Stream: converts between TLS records and plain bytes
//!     │                   ▲             │
//!     └─ Store ── reloads the files     └─> the Certificate of the other side
//! ```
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

pub use causes::{Failure, PREFIX};
pub use certificate::{Certificate, NODE_UNIT, common_name, unix_seconds};
pub use chain::Chain;
pub use credentials::{ClientCertificates, Credentials, Usage, client_fault};
pub use files::{FileError, Files};
pub use hosts::{HostRule, HostVerdict, unmapped};
pub use store::{ReloadResult, Store};
pub use stream::{Stream, begins_handshake};

#[cfg(test)]
mod tests;
