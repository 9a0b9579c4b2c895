//! The server: the command line of `margay`, with the queue of jobs in it.

#[global_allocator]
static ALLOCATOR: margay::Allocator = margay::Allocator;

fn main() -> std::process::ExitCode {
    margay::Server::new()
        .version(env!("CARGO_PKG_VERSION"))
        .ready_machines()
        .machine::<jobs::Jobs>("jobs")
        .main()
}
