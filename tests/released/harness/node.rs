//! A node of `margay::testing` that either version can run.

use super::host::after;
use super::version::{Version, demand_done};
use margay::testing;
use margay_wire::admin::{GroupStatus, Status};
use std::path::Path;

/// The smallest segments that can be configured.
const SETTING: &str = "log.segment_bytes=4MiB";

/// A node, whoever runs it.
#[derive(Debug)]
pub(crate) struct Node(testing::Node);

impl Node {
    /// A node on a directory that may have to be formatted yet, at this address or on a free port. It does not run.
    pub(crate) fn new(data: &Path, address: Option<&str>, shards: usize) -> Self {
        let mut node = testing::Node::new(Version::Today.server(), data);
        node.set_cores(&format!("anywhere:{shards}"));
        node.add_setting(SETTING);
        if let Some(address) = address {
            node.set_address(address);
        }
        Self(node)
    }

    /// Makes its directory.
    pub(crate) fn format(&self, version: Version) {
        testing::Node::new(version.server(), self.data()).format();
    }

    /// Where it listens.
    pub(crate) fn address(&self) -> String {
        self.0.address()
    }

    /// From now on, each start copies its files to a disk in memory, which only its process sees. `spaces` are the
    /// words that give it a mount namespace.
    pub(crate) fn use_small_disk(&mut self, spaces: Vec<String>, mebibytes: usize) {
        let mount = format!(
            r#"mkdir -p "$0.disk" && mount -t tmpfs -o size={mebibytes}m,mode=700 none "$0.disk" \
               && cp -R --sparse=never "$0/." "$0.disk" && mount --bind "$0.disk" "$0""#
        );
        self.0
            .start_through([spaces, after(&mount, text(self.data()))].concat());
    }

    /// Its directory.
    pub(crate) fn data(&self) -> &Path {
        self.0.data()
    }

    /// Runs `margay upgrade directory`, and returns what that prints.
    pub(crate) fn upgrade_directory(&self) -> String {
        let words = ["upgrade", "directory", "--data", text(self.data())];
        let output = Version::Today
            .margay(&words)
            .output()
            .expect("it was built");
        demand_done("the upgrade of the directory", &output);
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Starts today's version, and does not wait for it.
    pub(crate) fn spawn(&mut self) {
        self.0.set_binary(Version::Today.server());
        self.0.spawn();
    }

    /// What it has logged.
    pub(crate) fn log(&self) -> String {
        self.0.log()
    }

    /// Starts it, and waits until it answers.
    pub(crate) fn start(&mut self, version: Version) {
        self.0.set_binary(version.server());
        self.0.start();
    }

    /// This version must not start on its directory.
    pub(crate) fn demand_refusal(&mut self, version: Version) {
        self.0.set_binary(version.server());
        self.0.spawn();
        assert_eq!(self.0.wait().code(), Some(3), "{version:?} is not refused");
    }

    /// Ends it in good order.
    pub(crate) fn stop(&mut self) {
        let ended = self.0.stop();
        assert!(ended.success(), "{} ended {ended}", self.address());
    }

    /// Ends it as a power cut would.
    pub(crate) fn kill(&mut self) {
        self.0.kill();
    }

    /// What it says about itself.
    pub(crate) fn status(&self) -> Result<Status, String> {
        self.0.status()
    }

    /// All its replicas.
    pub(crate) fn replicas(&self) -> Result<Vec<GroupStatus>, String> {
        Ok(self.0.status()?.groups)
    }
}

/// A path as an argument.
pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("temporary paths are text")
}
