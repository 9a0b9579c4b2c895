//! The `margay` binary: the server with the built-in ("ready-made") state machines, and the command line for operators.
//!
//! It uses only the public API of the crate `margay`, as a server with custom machines would.

#[global_allocator]
static ALLOCATOR: margay::Allocator = margay::Allocator;

fn main() -> std::process::ExitCode {
    margay::Server::new().ready_machines().main()
}
