//! Keeps a door from serving other data to the clients of an etcd that had its port.
//!
//! While the door is shut, the node looks at its ports. Once one was taken, no node creates an empty store, and the
//! door opens only on a store that has come after the port was last taken. Two files keep this through restarts. They
//! name the ports, because a door that was tried on other ports is new on those of the etcd.

use super::data_directory::{AWAITS_IMPORT_FILE, DOOR_MAY_OPEN_FILE};
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use margay_node::config::Config;
use margay_node::runtime::host::awaited_import;
use margay_node::runtime::is_taken;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The door of a killed node keeps its ports until the kernel has freed its memory.
const RELEASE_TIME: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(50);

pub(crate) struct Takeover {
    data: PathBuf,
    addresses: Vec<SocketAddr>,
    ports: String,
    was_taken: AtomicBool,
    may_open: AtomicBool,
}

impl Takeover {
    /// Call it with the directory locked, and before other nodes can ask this one.
    pub(crate) fn begin(config: &Config) -> Self {
        // With `etcd.create = false`, the operator has said who provides the store.
        let is_provided = !config.services.creates_store;
        if is_provided || config.data.join(AWAITS_IMPORT_FILE).exists() {
            awaited_import::note();
        }
        let doors = config.services.etcd.iter();
        let addresses: Vec<SocketAddr> = doors.flat_map(|it| &it.listen).copied().collect();
        let ports = BTreeSet::from_iter(addresses.iter().map(|it| format!("{}\n", it.port())));
        let ports = String::from_iter(ports);
        let has =
            |file: &str| fs::read_to_string(config.data.join(file)).is_ok_and(|it| it == ports);
        let takeover = Self {
            data: config.data.clone(),
            addresses,
            was_taken: has(AWAITS_IMPORT_FILE).into(),
            may_open: has(DOOR_MAY_OPEN_FILE).into(),
            ports,
        };
        if is_provided && takeover.taken_address().is_none() {
            takeover.allow();
        }
        takeover.look_at_ports();
        takeover
    }

    fn taken_address(&self) -> Option<SocketAddr> {
        self.addresses.iter().copied().find(|it| is_taken(*it))
    }

    pub(crate) fn look_at_ports(&self) {
        if !self.may_open.load(Relaxed)
            && !self.was_taken.load(Relaxed)
            && let Some(address) = self.taken_address()
        {
            self.hold(address);
        }
    }

    fn hold(&self, address: SocketAddr) {
        self.was_taken.store(true, Relaxed);
        awaited_import::note();
        self.remember(AWAITS_IMPORT_FILE, &self.ports);
        if self.may_open.swap(false, Relaxed) {
            self.remember(DOOR_MAY_OPEN_FILE, "");
        }
        let code = Code::DoorDown;
        tracing::warn!(%code, "another program has {address}, perhaps an etcd: the door waits for its data");
    }

    /// Another node awaits an import. This one remembers it too, because the other may lose its disk.
    pub(crate) fn await_import(&self) {
        if !awaited_import::is_noted() {
            awaited_import::note();
            self.remember(AWAITS_IMPORT_FILE, &self.ports);
        }
    }

    /// The store is missing, or being restored. If an import is awaited, only the operator makes the next one.
    pub(crate) fn note_no_store(&self) {
        if awaited_import::is_noted() {
            self.allow();
        }
    }

    /// The store serves, and the door is about to open.
    ///
    /// # Errors
    /// This store may have been there while the port was taken.
    pub(crate) fn demand_allowed(&self, keyspace: &str) -> Result<(), Failure> {
        let release = Deadline::after(RELEASE_TIME);
        while self.may_open.load(Relaxed)
            && let Some(address) = self.taken_address()
        {
            if !release.pause(LOOK) {
                self.hold(address);
            }
        }
        if self.was_taken.load(Relaxed) && !self.may_open.load(Relaxed) {
            let reason = "the door's port was taken, perhaps by an etcd, and this store may not have its data";
            return Err(Failure::new(Code::DoorWithoutStore)
                .with("keyspace", keyspace)
                .with("reason", reason)
                .remedy("first stop that program; if the store is the right one,")
                .remedy("restart this node with `etcd.create = false`;")
                .remedy("otherwise delete the keyspace, then: margay restore --from PATH"));
        }
        self.allow();
        Ok(())
    }

    fn allow(&self) {
        if !self.may_open.swap(true, Relaxed) {
            self.remember(DOOR_MAY_OPEN_FILE, &self.ports);
        }
    }

    /// A full disk must not keep the replicas from starting.
    fn remember(&self, name: &str, ports: &str) {
        let file = self.data.join(name);
        let sync = |path: &PathBuf| File::open(path)?.sync_all();
        let written = fs::write(&file, ports);
        if let Err(error) = written.and_then(|()| sync(&file).and(sync(&self.data))) {
            tracing::warn!(code = %Code::DirectoryFailed, %error, "cannot create {}", file.display());
        }
    }
}
