//! The gateway: a proxy that serves state machines as JSON over HTTP and WebSockets, for programs in any language. It
//! works for each machine that has a *description*, the schemas that guide the conversion between JSON and the
//! machine's encoding.
//!
//! ```text
//!   server ── routes ──┬── POST ──────────────────┬── request ── keyspaces ── one cluster client
//!                      ├── socket (own session) ──┘      │
//!                      └── openapi                    outcome: applied, refused or unknown
//! ```
//!
//! One thread serves all connections. Helper threads do the slow or blocking work, such as TLS handshakes and the
//! conversion of large bodies and events. Several gateways can serve the same cluster.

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
