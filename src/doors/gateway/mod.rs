//! The gateway: a proxy that serves state machines as JSON over HTTP and WebSockets, for programs in any language. It
//! can serve any state machine that has a *description*: the schemas for converting between JSON and the machine's
//! encoding.
//!
//! A request passes through these modules:
//!
//! * `server` accepts the connection.
//! * `routes` handles HTTP requests. It hands a WebSocket to `socket`, which gives it its own session in the cluster.
//! * `request` parses the parameters, and `input` encodes the JSON input.
//! * `keyspaces` chooses the Raft group. All requests go to the cluster through one client.
//! * `outcome` turns the result into a JSON response.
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
