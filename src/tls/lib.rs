//! Certificates, and TLS 1.3 for connections whose bytes somebody else moves.
//!
//! ```text
//!   Files ── read ──> Credentials ──> Stream: records in, plain bytes out, and back
//!     │                   ▲             │
//!     └─ Store ── reads them again      └─> the Certificate of the other side
//! ```
//!
//! Nodes, clients and doors use this crate. Programs use it through the feature `tls` of `margay-client`.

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
