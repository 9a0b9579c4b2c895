//! What clients and the machine say to each other.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the creator of a keyspace may choose.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub struct Limits {
    /// Jobs that are not finished.
    #[schemars(range(min = 1, max = 100_000))]
    pub length_max: u32,
    /// The time that a worker has for a job.
    #[schemars(range(min = 1))]
    pub lease_seconds: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            length_max: 1_000,
            lease_seconds: 30,
        }
    }
}

/// Adds a job, unless its id is known.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Submit {
    /// Chosen by the sender.
    pub id: u64,
    /// The lowest goes first.
    #[serde(default)]
    pub priority: u8,
    /// What is to be done.
    #[serde(default)]
    pub task: String,
}

/// What became of a job that was submitted.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Submitted {
    /// It was added.
    Added,
    /// A job with this id was added before.
    Known,
    /// The queue has `length_max` jobs.
    Full,
    /// The task has more than 1,000 bytes.
    TooLong,
}

/// Asks for one job, which comes as an event as soon as there is one.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Want;

/// Finishes a job. The output is false if this lease has ended.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Finish {
    /// Of the job.
    pub id: u64,
    /// Of the lease.
    pub fence: u64,
}

/// Asks for the number of jobs that are not finished.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Length;

/// Asks how a job stands; null if it is not known.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StatusOf {
    /// Of the job.
    pub id: u64,
}

/// How a job stands.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Status {
    /// For a worker.
    Waiting,
    /// By a worker.
    Taken,
    /// For good.
    Finished,
}

/// An event.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum News {
    /// For a session that wants a job.
    Job {
        /// Of the job.
        id: u64,
        /// Names this lease.
        fence: u64,
        /// What is to be done.
        task: String,
    },
    /// For the session that has submitted the job with this id.
    Finished(u64),
}
