//! A queue of jobs with priorities and leases. `src/manual/tutorial.md` explains it.

mod machine;
mod operations;
#[cfg(test)]
mod tests;

pub use machine::Jobs;
pub use operations::{Finish, Length, Limits, News, Status, StatusOf, Submit, Submitted, Want};
