//! A server with the machines of the earlier programs, and one whose options can change.
//!
//! With the arguments `client ADDRESSES` it is the client of this program, which saves linking another binary.

// It stays as it is, whatever later versions of Rust and Margay warn of.
#![allow(warnings)]

#[path = "../0c491be/alarms.rs"]
mod alarms;
mod client;
#[path = "../3f5461bd/notes.rs"]
mod notes;
mod tally;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: margay::Allocator = margay::Allocator;

fn main() -> ExitCode {
    if let [_, verb, addresses] = &std::env::args().collect::<Vec<_>>()[..]
        && verb == "client"
    {
        client::run(addresses).expect("all is answered");
        return ExitCode::SUCCESS;
    }
    released_program::server()
        .machine::<alarms::Alarms>("alarms")
        .machine::<notes::Notes>("notes")
        .machine::<margay_resources::queue::Queues>("work")
        .machine::<tally::Tally>("tally")
        .main()
}
