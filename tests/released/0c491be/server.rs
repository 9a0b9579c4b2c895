//! A server with the machines of the earlier program, and one that has events and timers.

// It stays as it is, whatever later versions of Rust and Margay warn of.
#![allow(warnings)]

mod alarms;

fn main() -> std::process::ExitCode {
    let server = released_program::server();
    server.machine::<alarms::Alarms>("alarms").main()
}
