//! Defines the messages between clients and servers: sessions, commands, queries and events.
//!
//! ```text
//!   Open, Attach    ──>  Response (Attached: the attachment, the next sequence number, the window)
//!   Command         ──>  Response, with the index of the command's log entry
//!   Query           ──>  Response, with the index at which the query was evaluated
//!   KeepAlive       ──>  Response (Detached: the connection's sessions that could not be refreshed)
//!   Listen          ──>  Event, Event, ...; another Listen acknowledges them
//!   Renew           ──>  Response, once an applied log entry has refreshed the session
//! ```
//!
//! [`Open`] or [`Attach`] binds a session to a connection. From then on, a small number called the *attachment*
//! identifies the session there. A client may send many commands without waiting for the responses, up to the *window*.
//!
//! `ReaderAttach`, `ReaderListen` and `Query` may be sent to any replica of a group. A client that gets its events from
//! a follower also acknowledges them to the leader, with a `Receipt`.
//!
//! The payload of a command is also the payload of its log record, so the server copies it unchanged.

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
