//! The `margay` binary: the server with the built-in state machines, and the command line for operators.
//!
//! It uses only the public API of the crate `margay`, like a server with custom machines.

#[global_allocator]
static ALLOCATOR: margay::Allocator = margay::Allocator;

fn main() -> std::process::ExitCode {
    margay::Server::new().ready_machines().main()
}
