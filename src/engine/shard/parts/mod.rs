//! The building blocks of a shard: connections, queues and tables. The higher layers (`replica`, `repair`, `control`
//! and `turn`) use them to run the shard's Raft groups.
//!
//! | module | contents |
//! | --- | --- |
//! | `links` | the clock, and the connections to clients, to other nodes and to other shards |
//! | `requests` | the senders of requests, and the requests that wait for a log entry |
//! | `alarms` | the timer wheel that tells which groups have a timer due |
//! | `log_clock` | the clock from which a leader takes the time for its entries |
//! | `timing` | the election timeout |
//! | `facts` | the identity and settings of this node |
//! | `node_states` | the nodes of the cluster |
//! | `inventory` | the groups that exist or were deleted |
//! | `versions` | the versions that groups should be upgraded to |
//! | `steps` | the deferred work of membership changes |
//! | `background_report` | what operators see of background I/O |
//! | `client_writes` | the latency of the log writes for which clients wait |
//! | `write_pacer` | the rate limit for log writes |
//! | `meters` | the counters and histograms for metrics |
//! | `load_meter` | the utilisation of the shard, and its busiest groups |
//! | `stage_sampler` | the time that commands spend in each stage |
//! | `notice` | the lines for the node's text log |
//! | `reason` | the descriptions of problems that `margay health` shows |
//! | `error` | the conditions that stop a shard |
//!
//! Invariant: each module keeps only its own state. None of them uses a type of the higher layers.

pub(crate) mod alarms;
pub(crate) mod background_report;
pub(crate) mod client_writes;
pub(crate) mod error;
pub(crate) mod facts;
pub(crate) mod inventory;
pub(crate) mod links;
pub(crate) mod load_meter;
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
