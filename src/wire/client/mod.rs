//! The messages between clients and servers: sessions, commands, queries and events.
//!
//! ```text
//!   Open, Attach     ──────────>  Response { Attached: attachment, next number, window }
//!   Command × many   ──────────>  Response × many, each with the index of its entry
//!   Query            ──────────>  Response with the index at which it was evaluated
//!   KeepAlive (all sessions of the connection) ──> Response { those that must move }
//!   Listen           ──────────>  Event × many; Listen again acknowledges them
//!   Renew            ──────────>  Response, when the log has refreshed the session
//!   ReaderAttach, ReaderListen, Query ──> any replica; Receipt ──> the leader
//! ```
//!
//! [`Open`] or [`Attach`] binds a session to a connection. After that, a small number identifies the session. The
//! payload of a command is also the payload of its log record, so the server copies it unchanged.

mod decoded;
mod event;
mod reading;
mod request;
mod response;
mod token;

pub use decoded::ClientRequest;
pub use event::{Event, Listen, event, listen};
pub use reading::{Identify, Identity, LaterQuery, Receipt, RecentQuery, Renew};
pub use request::{
    Attach, Attachment, Close, Command, KeepAlive, KeepAliveItem, LooseCommand, Open, Query,
    QueryLevel, attach, close, command, keep_alive, loose_command, open, open_with_overflow, query,
};
pub use response::{
    Answer, Attached, Detached, OUTPUT_BYTES_MAX, Response, ResponseHead, ResponseWriter, attached,
    detached, exact_code, is_unreceived, response, write_attached, write_code, write_detached,
    write_done, write_refusal, write_unreceived,
};
pub use token::{MalformedToken, Position, Token};
