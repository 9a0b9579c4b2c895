//! Parses user input: addresses, rates, sizes and durations. Margay's programs and this library share these parsers, so
//! they all accept the same syntax.
//!
//! The error message for an invalid input says what a valid input looks like.

mod endpoint;
mod rate;
mod size;
mod time;

pub use endpoint::{Endpoint, PORT};
pub use rate::rate;
pub use size::size;
pub use time::time;
