//! A server with the machines of the earlier programs, and one that is described and keeps its entries.

// It stays as it is, whatever later versions of Rust and Margay warn of.
#![allow(warnings)]

#[path = "../0c491be/alarms.rs"]
mod alarms;
mod notes;

#[global_allocator]
static ALLOCATOR: margay::Allocator = margay::Allocator;

fn main() -> std::process::ExitCode {
    released_program::server()
        .machine::<alarms::Alarms>("alarms")
        .machine::<notes::Notes>("notes")
        // The first program has a machine of its own that is called `queue`.
        .machine::<margay_resources::queue::Queues>("work")
        .main()
}
