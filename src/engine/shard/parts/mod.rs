//! The building blocks of a shard: connections, queues and tables, which the layers above use to run replicas.
//!
//! | module | contents |
//! | --- | --- |
//! | `links` | the connections to clients, other nodes and other shards of this node; the clock |
//! | `requests` | the senders of requests, and the requests that wait for an entry |
//! | `alarms` | the timer wheel that tells which groups are due |
//! | `log_clock`, `timing` | a leader's clock for the time in its entries; the election timeout |
//! | `facts`, `node_states` | the identity and settings of this node; the nodes of the cluster |
//! | `inventory`, `versions` | the groups that exist or were deleted; the versions that groups should have |
//! | `steps` | the queued messages and polls of membership changes |
//! | `write_pacer` | the decision when the log may write |
//! | `meters`, `stage_sampler` | metrics; the time that commands spend in each stage |
//! | `notice`, `reason` | lines for the node's text log; reasons for `margay health` |
//! | `error` | the conditions that stop a shard |
//!
//! Invariant: each module keeps only its own state. None of them uses `Group` or any other type of the layers above.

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
