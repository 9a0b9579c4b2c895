//! Puts the cluster under load: each thread drives its part of the clients, in a closed or an open loop.
//!
//! ```text
//!   crew                   starts the threads, which meet at the gate; adds up their results
//!     │
//!   worker ──> issue ──────> the cluster ──────> accounts     what each client has in flight
//!     │          ▲
//!     │        pacer         when to send, in an open loop
//!     │        queues        what to send, if the machine is `queue`
//!     │        keys          the same for `map` and `kv`; `passes` fills them and reads them back
//!     └──> measure           what is recorded, and when the measured time ends
//!          results           what was used meanwhile, and the report of both
//! ```

pub(crate) mod client_states;
pub(crate) mod coordinator;
pub(crate) mod issue;
pub(crate) mod keys;
pub(crate) mod measure;
pub(crate) mod pacer;
pub(crate) mod passes;
pub(crate) mod queues;
pub(crate) mod results;
pub(crate) mod run_barrier;
pub(crate) mod worker;
