//! Checks that every command of a load run was applied exactly once and in order, and that all replicas agree.
//!
//! `bench`, `map` and `kv` are state machines that the load can be sent to.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `check` | checks each answer of `bench`, and keeps the first violation of any rule |
//! | `chain` | computes the command count and the hash that `bench` must report for a session |
//! | `totals` | checks that a Raft group's running count of commands rises with the log index |
//! | `repeat`, `repeat_link` | send some commands a second time, so that `check` can compare the outputs |
//! | `items` | checks that each item pushed to a queue is taken once and acknowledged once |
//! | `versions` | checks that each put to a `map` or `kv` is applied once, and no linearizable read is stale |
//! | `agreement` | checks, after the load, that the replicas have computed the same results |

pub(crate) mod agreement;
pub(crate) mod chain;
pub(crate) mod check;
pub(crate) mod items;
pub(crate) mod repeat;
pub(crate) mod repeat_link;
pub(crate) mod totals;
pub(crate) mod versions;
