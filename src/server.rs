//! Builds a server binary with Margay's complete command line and your own state machines.
//!
//! The `margay` binary contains only the built-in machines. A binary with your own machine takes three lines:
//!
//! ```no_run
//! use margay_resources::bench::Bench;
//!
//! fn main() -> std::process::ExitCode {
//!     margay::Server::new().machine::<Bench>("mine").main()
//! }
//! ```
//!
//! To be as fast as the `margay` binary, also make [`Allocator`](crate::Allocator) the global allocator.

use crate::service;
use margay_command::Program;
use margay_engine::admin::system::System;
use margay_engine::codes::Exit;
use margay_engine::shard::trial_restore;
use margay_json::Catalog;
use margay_machine::{Operations, Registry};
use margay_node::runtime::host::allocator;
use margay_resources::ready_machines;
use margay_wire::admin::system;
use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::LazyLock;

/// A builder for a server binary. It combines Margay's command line with the state machines that the server's Raft
/// groups can run.
#[derive(Clone, Default)]
pub struct Server {
    machines: Registry,
    /// The JSON descriptions of the machines, through which the command line and the JSON gateway call them.
    catalog: Catalog,
    /// The version of the application, as opposed to Margay's version.
    version: Option<&'static str>,
}

impl Server {
    /// Creates a server without any machines.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers the state machine `M` under `name`. A keyspace (a named set of groups) selects its machine by this
    /// name.
    ///
    /// If `M` has a JSON description (see the crate `margay-json`), the command line and the JSON gateway can call it.
    ///
    /// # Panics
    /// Panics if the name is already taken. The exceptions are the built-in machines `kv`, `lock` and `queue`, which
    /// `M` replaces. The name `system` is reserved for the metadata group: using it makes `main` panic.
    #[must_use]
    pub fn machine<M: Operations>(self, name: &'static str) -> Self {
        Self {
            machines: self.machines.machine_to_inspect::<M>(name),
            catalog: self.catalog.own::<M>(name),
            ..self
        }
    }

    /// Registers the built-in (ready-made) machines: `bench`, `kv`, `lock`, `map` and `queue`. If your own machine is
    /// called `kv`, `lock` or `queue`, it takes precedence.
    ///
    /// # Panics
    /// Panics if the name `bench` or `map` is already taken.
    #[must_use]
    pub fn ready_machines(self) -> Self {
        Self {
            machines: ready_machines(self.machines),
            catalog: margay_described::ready_descriptions(self.catalog),
            ..self
        }
    }

    /// Sets the version of the application, which `--version` prints before Margay's version.
    #[must_use]
    pub fn version(self, version: &'static str) -> Self {
        let version = Some(version);
        Self { version, ..self }
    }

    /// Parses the process's command line, runs the subcommand, and returns the exit code.
    pub fn main(self) -> ExitCode {
        allocator::tune();
        self.execute(std::env::args_os()).into()
    }

    /// Runs the subcommand that `arguments` specify. The first argument is the name of the program.
    pub(crate) fn execute(self, arguments: impl IntoIterator<Item = OsString>) -> Exit {
        let machines = self.machines.machine::<System>(system::MACHINE);
        let inspected = LazyLock::new(|| machines.clone().inspect());
        let program = Program {
            serve: &|start| service::run(&machines, start),
            validate_group: &|group, created, stream| {
                trial_restore(&inspected, group, created, stream)
            },
            machines: &machines,
            catalog: &self.catalog,
            version: self.version,
        };
        margay_command::main(arguments, program)
    }
}
