//! A server with the machines of the earlier programs.
//!
//! With the arguments `attendant ADDRESSES` it is the client of this program, and with `client ADDRESSES` that of the
//! previous one. This saves linking further binaries.

// It stays as it is, whatever later versions of Rust and Margay warn of.
#![allow(warnings)]

#[path = "../0c491be/alarms.rs"]
mod alarms;
mod attendant;
#[path = "../12bf19bc/client.rs"]
mod client;
#[path = "../3f5461bd/notes.rs"]
mod notes;
#[path = "../12bf19bc/tally.rs"]
mod tally;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: margay::Allocator = margay::Allocator;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    let done = match &arguments[..] {
        [_, verb, addresses] if verb == "attendant" => attendant::run(addresses),
        [_, verb, addresses] if verb == "client" => client::run(addresses),
        _ => {
            return released_program::server()
                .machine::<alarms::Alarms>("alarms")
                .machine::<notes::Notes>("notes")
                .machine::<margay_resources::queue::Queues>("work")
                .machine::<tally::Tally>("tally")
                .main();
        }
    };
    done.expect("all is answered");
    ExitCode::SUCCESS
}
