//! Described machines as JSON over HTTP and WebSockets, for programs in any language.
//!
//! ```text
//!   server ── routes ──┬── POST ───────────┬── request ── keyspaces ── one client
//!                      ├── socket: a session ┘      │
//!                      └── openapi               outcome: applied, refused or unknown
//! ```
//!
//! One thread does everything but the handshakes of TLS and the work on large bodies and events. Several gateways can
//! serve one cluster.

mod caller;
mod capacity;
mod idempotency;
mod input;
mod keyspaces;
mod limits;
mod metered_connection;
mod metrics;
mod openapi;
mod outcome;
mod paging;
mod pending_requests;
mod request;
mod routes;
mod server;
mod settings;
mod socket;

pub use paging::Paging;
pub use server::Gateway;
pub use settings::Settings;
