//! Holds the data structures of the client's protocol. The files of the parent folder combine them and make the
//! decisions.
//!
//! The state of a session:
//!
//! * `session` holds a session and its binding to the leader.
//! * `sequencer` numbers the commands, and keeps them for resending.
//! * `congestion_window` limits how many commands are on the wire.
//! * `inbox` holds events and answers until they can be delivered in order.
//! * `space_shortage` tracks how long commands have been refused for lack of disk space.
//! * `read_binding` binds the session to a follower for reading.
//! * `renewals` tracks when the group last confirmed that the session is open.
//!
//! The state of the whole client:
//!
//! * `link` holds the connection to one destination.
//! * `query` holds the queries that have not completed.
//! * `recovery_order` orders the forced recoveries of each group, after which log indexes may be reused.
//! * `overload_queue` holds the sessions that wait for their turn at an overloaded leader.
//! * `router` holds the map of the cluster and the known leaders.
//! * `map_search` tracks the search for a newer map.
//! * `sightings` records which cluster each endpoint leads to.
//! * `contact` is the report on connectivity for the application.
//! * `timer` lists the kinds of timers.
//!
//! `backoff` and `buffers` are shared helpers.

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
pub(crate) mod sightings;
pub(crate) mod space_shortage;
pub(crate) mod timer;
