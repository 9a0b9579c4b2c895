//! Parses user input: addresses, rates, sizes, durations and files. Margay's programs and this library share these
//! parsers, so they all accept the same syntax.
//!
//! The error message for an invalid input says what a valid input looks like.

mod endpoint;
mod file;
mod rate;
mod size;
mod time;

pub use endpoint::{Endpoint, PORT};
pub use file::{REPORT_BYTES_MAX, TEXT_BYTES_MAX, read_file};
pub use rate::rate;
pub use size::{exact_size, size};
pub use time::time;
