//! Puts the cluster under load. Each worker thread drives its share of the simulated clients.
//!
//! In a *closed loop*, a client issues a new operation whenever it receives an answer. In an *open loop*, operations
//! are issued on a schedule that does not depend on the answers.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `coordinator` | starts the worker threads, injects faults, and merges the results |
//! | `run_barrier` | synchronises the start of the threads, and shares the first failure |
//! | `worker` | runs the event loop of one thread |
//! | `issue` | issues the operations |
//! | `pacer` | decides when to send, in an open loop |
//! | `client_states` | tracks the operations in flight, and handles their answers |
//! | `queues` | chooses the commands for the state machine `queue` |
//! | `keys` | chooses the operations for the state machines `map` and `kv` |
//! | `key_names` | names the keys |
//! | `passes` | fills the keys before the load, and reads them back afterwards |
//! | `measure` | decides what is recorded, and when the measurement ends |
//! | `results` | builds a report from the measurements and the resource usage |

pub(crate) mod client_states;
pub(crate) mod coordinator;
pub(crate) mod issue;
pub(crate) mod key_names;
pub(crate) mod keys;
pub(crate) mod measure;
pub(crate) mod pacer;
pub(crate) mod passes;
pub(crate) mod queues;
pub(crate) mod results;
pub(crate) mod run_barrier;
pub(crate) mod worker;
