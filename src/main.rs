//! The `margay` binary: the server with the machines that come with Margay, and the operators' commands.

#[global_allocator]
static ALLOCATOR: margay::Allocator = margay::Allocator;

fn main() -> std::process::ExitCode {
    margay::Server::new().ready_machines().main()
}
