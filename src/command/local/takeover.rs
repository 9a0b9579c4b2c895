//! Keeps a door from serving other data to the clients of an etcd that had its port.
//!
//! While the door is shut, the node looks at its ports. Once one was taken, no node creates an empty store, and the
//! door stays shut for the store that was there at the time. A file for each such port names that store.

use super::data_directory::{AWAITS_IMPORT_FILE, PORT_TAKEN_PREFIX};
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Failure};
use margay_node::config::Config;
use margay_node::runtime::host::awaited_import;
use margay_node::runtime::is_taken;
use margay_types::GroupId;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The door of a killed node keeps its ports until the kernel has freed its memory.
const RELEASE_TIME: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(50);
/// Lower than the group of any store.
const NO_STORE: GroupId = GroupId::new(0);

#[derive(Clone)]
pub(crate) struct Takeover {
    data: PathBuf,
    ports: Vec<Port>,
}

#[derive(Clone)]
struct Port {
    address: SocketAddr,
    file: PathBuf,
    /// If the port was taken: the group of the newest store at that time.
    refused_group: Option<GroupId>,
    /// The port was found taken since the node last learnt which store there is. An empty file says the same.
    is_newly_taken: bool,
}

impl Takeover {
    /// Call it with the directory locked, and before other nodes can ask this one.
    pub(crate) fn begin(config: &Config) -> Self {
        let data = config.data.clone();
        if !config.services.creates_store || data.join(AWAITS_IMPORT_FILE).exists() {
            awaited_import::note();
        }
        let release = Deadline::after(RELEASE_TIME);
        let mut ports: Vec<Port> = Vec::new();
        for &address in config.services.etcd.iter().flat_map(|it| &it.listen) {
            let file = data.join(format!("{PORT_TAKEN_PREFIX}{}", address.port()));
            let text = fs::read_to_string(&file).ok();
            while text.is_none() && is_taken(address) && release.pause(LOOK) {}
            let group: Option<Option<u32>> = text.map(|it| it.trim().parse().ok());
            ports.push(Port {
                address,
                file,
                is_newly_taken: group == Some(None),
                refused_group: group.map(|it| it.map_or(NO_STORE, GroupId::new)),
            });
        }
        let mut takeover = Self { data, ports };
        takeover.look_at_ports();
        takeover
    }

    /// Call it only while the node has no door.
    pub(crate) fn look_at_ports(&mut self) {
        for port in self.ports.iter_mut().filter(|it| is_taken(it.address)) {
            port.is_newly_taken = true;
            if port.refused_group.is_none() {
                awaited_import::note();
                remember(&self.data.join(AWAITS_IMPORT_FILE), "");
                remember(&port.file, "");
                port.refused_group = Some(NO_STORE);
                let (code, address) = (Code::DoorDown, port.address);
                tracing::warn!(%code, "another program has {address}, perhaps an etcd: the door waits for its data");
            }
        }
    }

    /// Another node awaits an import. This one remembers it too, because the other may lose its disk.
    pub(crate) fn await_import(&self) {
        if !awaited_import::is_noted() {
            awaited_import::note();
            remember(&self.data.join(AWAITS_IMPORT_FILE), "");
        }
    }

    /// The store is missing, or being restored.
    pub(crate) fn note_no_store(&mut self) {
        self.note_store(NO_STORE);
    }

    fn note_store(&mut self, group: GroupId) {
        for port in self.ports.iter_mut().filter(|it| it.is_newly_taken) {
            port.is_newly_taken = false;
            let newest = port.refused_group.unwrap_or(NO_STORE).max(group);
            port.refused_group = Some(newest);
            let text = format!("{newest}\n");
            if fs::read_to_string(&port.file).is_ok_and(|it| it != text) {
                remember(&port.file, &text);
            }
        }
    }

    /// The store serves, and the door is about to open. A later store has a higher group.
    ///
    /// # Errors
    /// This store may have been there while a port was taken.
    pub(crate) fn demand_allowed(&mut self, keyspace: &str, group: GroupId) -> Result<(), Failure> {
        self.note_store(group);
        let refuses = |port: &&Port| port.refused_group >= Some(group);
        if let Some(port) = self.ports.iter().find(refuses) {
            let (address, file) = (port.address, port.file.display());
            let reason = format!(
                "{address} was taken, perhaps by an etcd, and this store may not have its data"
            );
            return Err(Failure::new(Code::DoorWithoutStore)
                .with("keyspace", keyspace)
                .with("reason", reason)
                .remedy("free the port")
                .remedy(format!(
                    "to serve this store, remove {file} and restart the node"
                ))
                .remedy("to replace it, back it up, delete it, then: margay restore --from PATH"));
        }
        for port in &mut self.ports {
            if port.refused_group.take().is_some() {
                // If the file stays, it names an earlier store.
                let _ = fs::remove_file(&port.file);
            }
        }
        Ok(())
    }
}

/// A full disk must not keep the replicas from starting.
fn remember(file: &Path, text: &str) {
    let sync = |path: &Path| File::open(path)?.sync_all();
    let written = fs::write(file, text).and_then(|()| file.ancestors().take(2).try_for_each(sync));
    if let Err(error) = written {
        tracing::warn!(code = %Code::DirectoryFailed, %error, "cannot create {}", file.display());
    }
}
