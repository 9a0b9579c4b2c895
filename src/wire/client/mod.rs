//! Defines the messages between clients and servers: sessions, commands, queries and events. An *event* is a
//! notification from a state machine to a session.
//!
//! [`Open`] or [`Attach`] binds a session to a connection. From then on, a small number called the *attachment*
//! identifies the session on that connection. A client may send several commands without waiting for their responses.
//! The *window* is the limit on such commands.
//!
//! ```text
//!   request        the server's reply
//!   Open, Attach   a Response with the attachment, the next command's sequence number, and the window
//!   Command        a Response with the index of the command's log entry
//!   Query          a Response with the index at which the query was evaluated
//!   KeepAlive      a Response that lists the sessions that could not be kept alive
//!   Renew          a Response, once an applied log entry has restarted the session's timeout
//!   Listen         a stream of Event frames, which the client acknowledges with another Listen
//! ```
//!
//! Followers can serve reads too. A client may send them `Query`, and also `ReaderAttach` and `ReaderListen`, which are
//! variants of `Attach` and `Listen`. A client that gets its events from a follower also acknowledges them to the
//! leader, with a `Receipt`.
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
    detached, is_unreceived, response, write_attached, write_detached, write_done, write_refusal,
    write_unreceived,
};
pub use token::{MalformedToken, Position, Token};
