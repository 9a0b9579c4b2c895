//! The data of the protocol, with the rules for each part. The files in the folder above make the decisions.
//!
//! * `link` is a connection to a shard. `session` is a session and its binding, with its `sequencer` (numbers, and
//!   commands that may be resent) and its `congestion_window` (how much may be on the wire). `query` has the queries.
//! * `read_binding` is the binding of a session to a follower, and `renewals` what the log has confirmed of its life.
//! * `overload_queue` has the sessions that wait for their turn at an overloaded leader.
//! * `router` has the map and the leaders, and `map_search` the search for a newer map.
//! * `timer` says what is due. `backoff` and `buffers` are used by all of them.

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
pub(crate) mod renewals;
pub(crate) mod router;
pub(crate) mod sequencer;
pub(crate) mod session;
pub(crate) mod space_shortage;
pub(crate) mod timer;
