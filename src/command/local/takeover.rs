//! Prevents a node's *door* (etcd proxy) from serving the wrong data when it takes over the port of a real etcd.
//!
//! The door serves a *store*, which is a keyspace, identified by the number of its Raft group. If a door began to serve
//! while an etcd still runs, clients would write to two different databases without noticing. So a node polls the
//! door's ports while the door is not running. A port is *taken* if another program listens on it. A taken port has two
//! consequences:
//!
//! * The nodes do not create an empty store, but wait for the etcd's data to be imported.
//! * The door *refuses* any store that existed while the port was taken, because that store may lack some of the etcd's
//!   writes. A file for each taken port names the newest such store. An operator can delete the file to have the store
//!   served anyway.
//!
//! This file checks the ports of this host. [`FirstOpening`] checks those of the other hosts.

use super::data_directory::{AWAITS_IMPORT_FILE, PORT_TAKEN_PREFIX};
use super::first_opening::{FirstOpening, ServiceAnswer};
use super::marker::Marker;
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use margay_node::config::Config;
use margay_node::runtime::is_address_in_use;
use margay_node::runtime::service_state;
use margay_types::GroupId;
use std::net::SocketAddr;
use std::time::Duration;

/// How long a starting node waits for a port to become free. After a node was killed, its door keeps the ports until
/// the kernel has freed the door's memory.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// The group number that stands for "no store". It is lower than the group number of any store. Newer stores have
/// higher numbers, so comparing two numbers shows which store is newer.
const NO_STORE: GroupId = GroupId::new(0);

/// Tracks whether other programs use, or have used, the ports of this node's door.
#[derive(Clone)]
pub(crate) struct PortConflicts {
    /// The file that records that an etcd's data may still have to be imported.
    awaits_import: Marker,
    first_opening: FirstOpening,
    ports: Vec<Port>,
}

/// The state of one port of the door.
#[derive(Clone)]
struct Port {
    address: SocketAddr,
    /// The file that records that the port was taken, and names the refused store.
    file: Marker,
    /// Whether `file` is known to have existed. This distinguishes a file that an operator has deleted from one that
    /// could not be written.
    has_file: bool,
    /// The newest store that existed while the port was taken. It is `Some(NO_STORE)` if no such store is known, and
    /// `None` if the port was not taken.
    refused_group: Option<GroupId>,
    /// Whether the port was found taken since the last call of `note_store`, so that the current store must still be
    /// marked as refused. After a restart, this is set if `file` names no store.
    is_newly_taken: bool,
    /// Whether the port was taken at the last poll.
    is_taken_now: bool,
}

impl PortConflicts {
    /// Loads the recorded state from the data directory, and polls the ports once. Call this with the directory locked,
    /// and before other nodes can send requests to this node.
    pub(crate) fn load(config: &Config) -> Self {
        let awaits_import = Marker::new(&config.data, AWAITS_IMPORT_FILE);
        let first_opening = FirstOpening::load(&config.data);
        let is_awaiting = !config.services.creates_keyspace || !awaits_import.is_absent();
        service_state::update(|it| it.services.awaits_import = is_awaiting);
        let release_deadline = Deadline::after(RELEASE_TIMEOUT);
        let mut ports: Vec<Port> = Vec::new();
        for &address in config.services.etcd.iter().flat_map(|it| &it.listen) {
            let file = Marker::new(
                &config.data,
                &format!("{PORT_TAKEN_PREFIX}{}", address.port()),
            );
            // `None` means that there is no file. `Some(None)` means that the file names no store yet.
            let group: Option<Option<GroupId>> = file.read().as_deref().map(parse_group);
            while group.is_none()
                && is_address_in_use(address)
                && release_deadline.pause(POLL_PAUSE)
            {}
            ports.push(Port {
                address,
                file,
                has_file: group.is_some(),
                refused_group: group.map(|it| it.unwrap_or(NO_STORE)),
                is_newly_taken: group == Some(None),
                is_taken_now: false,
            });
        }
        let mut conflicts = Self {
            awaits_import,
            first_opening,
            ports,
        };
        conflicts.poll_ports();
        conflicts
    }

    /// Checks which ports are taken, and which files an operator has removed. Call this only while the node's door is
    /// not running.
    pub(crate) fn poll_ports(&mut self) {
        for port in &mut self.ports {
            if port.has_file && port.file.is_absent() {
                port.clear();
            }
            port.is_taken_now = is_address_in_use(port.address);
            port.is_newly_taken |= port.is_taken_now;
            if port.is_taken_now && port.refused_group.is_none() {
                note_awaited_import(&self.awaits_import);
                port.file.write("");
                port.has_file = !port.file.is_absent();
                port.refused_group = Some(NO_STORE);
                let (code, address) = (Code::DoorDown, port.address);
                tracing::warn!(%code, "another program has {address}, perhaps an etcd: the door waits for its data");
            }
        }
        // A node without a door has no ports, and polls only once. It would never notice that another node has
        // withdrawn its objection to a store, so it must not publish the objections that it has recorded.
        if !self.ports.is_empty() {
            self.first_opening.publish_record();
        }
        self.publish();
    }

    /// Records that another node awaits the import of an etcd's data. This node writes its own file, because the other
    /// node may lose its disk.
    pub(crate) fn note_awaited_import(&self) {
        if !service_state::current().services.awaits_import {
            note_awaited_import(&self.awaits_import);
        }
    }

    /// Records that the store is missing, or being restored.
    pub(crate) fn note_no_store(&mut self) {
        self.first_opening.note_no_store();
        self.note_store(NO_STORE);
    }

    /// Marks `group`, the current store, as refused for each port that was found taken since the last call.
    fn note_store(&mut self, group: GroupId) {
        for port in self.ports.iter_mut().filter(|it| it.is_newly_taken) {
            port.is_newly_taken = false;
            let newest = port.refused_group.unwrap_or(NO_STORE).max(group);
            port.refused_group = Some(newest);
            if port
                .file
                .read()
                .is_some_and(|it| parse_group(&it) != Some(newest))
            {
                port.file.write(&newest.to_string());
            }
        }
        self.publish();
    }

    /// Checks that the door may serve the store with this group, and records that it does. `ask_nodes` fetches the
    /// state of all nodes. It is not called if this is the store that the node last served.
    ///
    /// # Errors
    /// Fails if the store may have existed while a port of this node was taken. If no door has served the store yet,
    /// also fails if `FirstOpening` does not allow it.
    pub(crate) fn open_store(
        &mut self,
        keyspace: &str,
        group: GroupId,
        ask_nodes: impl FnOnce() -> Vec<ServiceAnswer>,
    ) -> Result<(), Failure> {
        self.note_store(group);
        let refusal = Failure::new(Code::DoorWithoutStore).with("keyspace", keyspace);
        let replace = "to replace it, back it up, delete it, then: margay restore --from PATH";
        if let Some(port) = self.ports.iter().find(|it| it.refused_group >= Some(group)) {
            let (address, file) = (port.address, port.file.path().display());
            let reason = format!(
                "{address} was taken, perhaps by an etcd, and this store may not have its data"
            );
            return Err(refusal
                .with("reason", reason)
                .remedy("free the port")
                .remedy(format!("to serve this store, remove {file}"))
                .remedy(replace));
        }
        self.first_opening
            .open(keyspace, group, ask_nodes)
            .map_err(|objection| {
                refusal
                    .with("reason", objection.reason)
                    .remedy("free the port on all hosts")
                    .remedy(objection.remedy)
                    .remedy(replace)
            })?;
        for port in self
            .ports
            .iter_mut()
            .filter(|it| it.refused_group.is_some())
        {
            // The file names an older store than `group`, so it is harmless if the removal fails.
            port.file.remove();
            port.clear();
        }
        self.publish();
        Ok(())
    }

    /// Makes the state of the ports visible to the other nodes.
    fn publish(&self) {
        let taken = self
            .ports
            .iter()
            .find(|it| it.is_taken_now || it.is_newly_taken);
        service_state::update(|it| {
            it.taken_address = taken.map(|port| port.address.to_string());
            it.refused_store = self
                .ports
                .iter()
                .filter_map(|port| port.refused_group)
                .max();
        });
    }
}

impl Port {
    /// Forgets that the port was ever taken.
    const fn clear(&mut self) {
        self.has_file = false;
        self.refused_group = None;
        self.is_newly_taken = false;
    }
}

fn parse_group(text: &str) -> Option<GroupId> {
    text.parse().ok().map(GroupId::new)
}

/// Records in `file`, and publishes to the other nodes, that an etcd's data must be imported.
fn note_awaited_import(file: &Marker) {
    service_state::update(|it| it.services.awaits_import = true);
    file.write("");
}
