//! The client library of Margay: [`Client`] for programs on Tokio, [`sync::Client`] for programs with threads.
//!
//! ```no_run
//! use margay_client::resources::map::{Get, Map, Put};
//! use margay_client::{Client, QueryLevel};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let client = Client::connect("127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402").await?;
//!     let kv = client.keyspace::<Map>("kv").await?;
//!     let key = b"greeting";
//!     kv.of(key).call(&Put { key, value: b"hello" }).await??;
//!     let answer = kv.of(key).ask(&Get { key }, QueryLevel::Linearizable).await?;
//!     println!("{:?}", answer.value()?);
//!     client.close().await?;
//!     Ok(())
//! }
//! ```
//!
//! `margay dev -n 3` starts the cluster that this program connects to. [`sync`] shows the same program with threads.
//!
//! A *keyspace* is a named set of Raft groups that run the same state machine. The example uses the keyspace named
//! "kv", which runs the state machine `map`. Each key belongs to one group, and `of(key)` selects that group.
//!
//! A *command*, sent with `call`, changes the state through the group's log. A *query*, sent with `ask`, only reads the
//! state. Both use a *session* that the client opens in the group. The session lets the group detect resent commands.
//!
//! # What you can rely on
//!
//! * **Exactly once.** The client resends an unanswered command for as long as its session is open. The group never
//!   applies the command twice, even when connections break and leaders change.
//! * **In order.** The commands of one session are applied in the order in which the client accepts them for sending.
//!   There is no order between groups.
//! * **A deadline for every command and query.** The timeout is five seconds, unless `within` sets another. A timeout
//!   ends the wait, but by default does not cancel a command that was already sent.
//! * **Errors that say what happened.** [`ClientError::conclusion`] says whether a command was refused, was not
//!   applied, or may have been applied. [`Fate`] describes a command's outcome in more detail.
//! * **Backpressure instead of overload errors.** When there are too many concurrent calls, [`Session::call`] and
//!   [`Session::ask`] wait for their turn instead of failing.
//!
//! # Where to look
//!
//! The links lead to the client for Tokio. [`sync`] has the corresponding types under the same names.
//!
//! | to | see |
//! | --- | --- |
//! | send a command or a query | [`Session::call`], [`Session::ask`] |
//! | change timeouts and limits | [`Client::within`]; [`Options::builder`], `connect_with` |
//! | make sure that you reach the right cluster | `connect_to` |
//! | use certificates | the module `tls`, which needs the feature `tls` |
//! | watch keys of the state machine `map` | [`Keyspace::watch`], [`watch`] |
//! | watch keys of the state machine `kv` | [`Keyspace::watch_keys`], [`kv`] |
//! | hold leases of the state machine `kv` | [`Keyspace::grant_lease`], [`kv`] |
//! | take locks | [`Keyspace::lock`], [`LockGuard`] |
//! | use work queues | [`Keyspace::queue`], [`Queue`], [`Taker`] |
//! | write your own state machine | the crate `margay-machine`; its operations are called in the same way |
//! | observe a session's state, or pipeline and cancel commands | [`Session::open`], [`OwnSession`] |
//! | read at followers, or read another process's writes | [`Client::read_at`], [`Token`] |
//! | send operations as plain bytes | [`encoded`] |
//! | create keyspaces, or inspect a cluster | [`operator`] |
//!
//! Most programs do not need the modules [`tokio`] and [`blocking`]. They are the layers below the two clients.
//!
//! # Dropping a future
//!
//! Every future of [`Client`] and its handles may be dropped at any point, for example by `select!`. Dropping ends the
//! wait, but by default does not cancel a command that was already sent. To stop resending such a command, send it
//! through the handle that `Session::giving_up` returns. Calls that acquire a resource, such as a lock, document what
//! happens to the resource.
//!
//! # How it works
//!
//! A call passes through three layers:
//!
//! 1. The two clients (`asynchronous` and `sync`) route each key to its group, and keep one shared session per group.
//! 2. The drivers (`tokio`, `blocking` and `epoll`) do the socket I/O. The module `calls` matches results to their
//!    callers.
//! 3. `protocol` numbers and resends the commands of each session, tracks the nodes and the leader of each group, and
//!    handles the handshakes, frames and keep-alives of the connections.
//!
//! The `protocol` layer is a state machine without sockets or a clock. Apart from TLS, its behaviour depends only on
//! its inputs, so tests can script it and the simulator can run it.

#![cfg_attr(
    not(feature = "tokio"),
    allow(
        rustdoc::broken_intra_doc_links,
        reason = "without Tokio there is no `Client`"
    )
)]

#[cfg(feature = "tokio")]
mod asynchronous;
mod calls;
pub mod clock;
mod drivers;
pub mod encoded;
pub mod error;
pub mod input;
pub mod kv;
mod local_route;
mod lock_state;
mod look_up;
pub mod operator;
mod option_builder;
pub mod options;
#[doc(hidden)]
pub mod protocol;
mod queue_error;
mod strategy;
pub mod sync;
#[cfg(feature = "tls")]
pub mod tls;
#[cfg(not(feature = "tls"))]
#[path = "tls/absent.rs"]
mod tls;
pub mod watch;

#[cfg(feature = "tokio")]
pub use asynchronous::{
    Client, Keyspace, KvWatcher, LeaseGuard, LockGuard, LockRequest, OwnSession, Queue, Session,
    Taker, Watcher,
};
pub use calls::answered::Answered;
pub use calls::fate::{Delivered, Fate, Reply};
pub use calls::status::{ClientState, SessionState};
pub use drivers::blocking;
#[doc(hidden)]
pub use drivers::{blocking::typed, epoll, epoll::Driver};
#[cfg(feature = "tokio")]
pub use drivers::{tokio, tokio::Events};
pub use error::{ClientError, Conclusion, EventError, EventsLost, SubmitError, TokenError};
pub use lock_state::{LockError, LockLoss, LockState};
pub use option_builder::{OptionError, OptionsBuilder};
pub use options::{Options, ReadFrom};
pub use protocol::Contact;
#[doc(hidden)]
pub use protocol::{
    Completion, ConnectionId, Dial, Outcome, Protocol, QueryKey, Question, SessionKey,
};
pub use queue_error::QueueError;
pub use strategy::{ReadAt, Renewal, Strategy};

pub use margay_machine::{Command, Machine, Query};
pub use margay_resources as resources;
pub use margay_types::{GroupId, Index, NodeId, OperationId, Overflow, SessionId};
pub use margay_wire::Refusal;
pub use margay_wire::client::{MalformedToken, QueryLevel, Token};

#[cfg(test)]
mod fake_server;
#[cfg(test)]
mod loopback_tests;
#[cfg(test)]
mod mutant_tests;
