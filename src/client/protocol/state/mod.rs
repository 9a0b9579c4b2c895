//! Holds the data structures of the client's protocol, each with its local rules. The files of the parent folder make
//! the decisions.
//!
//! * `link` is a connection to one destination.
//! * `session` is a session and its binding to the leader. Its `sequencer` numbers the commands and keeps them for
//!   resending, and its `congestion_window` limits how many are on the wire. Its `inbox` holds events and answers until
//!   they can be delivered in order. Its `space_shortage` tracks how long it has been refused for lack of space.
//! * `read_binding` binds a session to a follower for reading. `renewals` tracks when the group last confirmed that a
//!   session is open.
//! * `query` holds the unanswered queries. `recovery_order` makes log indexes comparable across forced recoveries.
//! * `overload_queue` holds the sessions that wait for their turn at an overloaded leader.
//! * `router` holds the map of the cluster and the known leaders, and `map_search` the search for a newer map.
//!   `contact` is the report on connectivity for the application.
//! * `timer` lists the kinds of timers. `backoff` and `buffers` are shared helpers.

pub(crate) mod backoff;
pub(crate) mod buffers;
pub(crate) mod congestion_window;
pub(crate) mod contact;
pub(crate) mod inbox;
pub(crate) mod link;
pub(crate) mod map_search;
pub(crate) mod overload_queue;
pub(crate) mod query;
pub(crate) mod read_binding;
pub(crate) mod recovery_order;
pub(crate) mod renewals;
pub(crate) mod router;
pub(crate) mod sequencer;
pub(crate) mod session;
pub(crate) mod space_shortage;
pub(crate) mod timer;
