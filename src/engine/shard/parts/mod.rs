//! Links, queues and tables. None of them knows a replica.
//!
//! | part | what it has |
//! | --- | --- |
//! | `links` | the ways to clients, peers and other shards, and the clock |
//! | `requests` | who has asked, and who waits for which entry |
//! | `alarms`, `log_clock`, `timing` | when a group is due, its log time, and the timeouts in force |
//! | `facts`, `node_states`, `inventory`, `versions` | what is known of this node, other nodes, groups and versions |
//! | `steps` | messages about changes of members that wait for the end of the turn |
//! | `write_pacer`, `stage_sampler` | when the log may write, and where the time of a command goes |
//! | `notice`, `reason`, `meters`, `error` | lines of the log, reasons of `health`, counts, and why a shard ends |

pub(crate) mod alarms;
pub(crate) mod error;
pub(crate) mod facts;
pub(crate) mod inventory;
pub(crate) mod links;
pub(crate) mod log_clock;
pub(crate) mod meters;
pub(crate) mod node_states;
pub(crate) mod notice;
pub(crate) mod reason;
pub(crate) mod requests;
pub(crate) mod stage_sampler;
pub(crate) mod steps;
pub(crate) mod timing;
pub(crate) mod versions;
pub(crate) mod write_pacer;

pub(crate) use links::address::{ConnectionId, PeerId};
pub(crate) use links::clock::Clock;
pub(crate) use links::environment::Environment;
pub(crate) use links::message::{SiblingMessage, SiblingPayload};
pub(crate) use links::outbox::Outbox;
pub(crate) use notice::Notice;
pub(crate) use requests::requester::Requester;
