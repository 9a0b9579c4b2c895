//! A Margay server with its whole command line, for binaries with your own machines.
//!
//! The `margay` binary contains the machines that come with Margay. A binary with your own takes three lines:
//!
//! ```no_run
//! use margay_resources::bench::Bench;
//!
//! fn main() -> std::process::ExitCode {
//!     margay::Server::new().machine::<Bench>("mine").main()
//! }
//! ```
//!
//! For the speed of the `margay` binary, also name its [`Allocator`](crate::Allocator).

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

/// A server binary: the command line, and the machines that groups can run.
#[derive(Clone, Default)]
pub struct Server {
    machines: Registry,
    catalog: Catalog,
    version: Option<&'static str>,
}

impl Server {
    /// A server without machines.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a machine. Keyspaces refer to it by this name. If it is described, as the crate `margay-json` explains, the
    /// command line and the gateway can call it.
    ///
    /// # Panics
    /// If the name is already taken.
    #[must_use]
    pub fn machine<M: Operations>(self, name: &'static str) -> Self {
        Self {
            machines: self.machines.machine_to_inspect::<M>(name),
            catalog: self.catalog.own::<M>(name),
            ..self
        }
    }

    /// Adds the machines that come with Margay.
    #[must_use]
    pub fn ready_machines(self) -> Self {
        Self {
            machines: ready_machines(self.machines),
            catalog: margay_described::ready_descriptions(self.catalog),
            ..self
        }
    }

    /// Sets the version of the application, which `--version` prints before Margay's.
    #[must_use]
    pub fn version(self, version: &'static str) -> Self {
        let version = Some(version);
        Self { version, ..self }
    }

    /// Runs the command in the arguments of the process, and returns its exit code.
    #[must_use]
    pub fn main(self) -> ExitCode {
        allocator::tune();
        self.execute(std::env::args_os()).into()
    }

    /// Does what these arguments say; the first is the name of the program.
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
