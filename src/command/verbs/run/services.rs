//! What a node does besides running its replicas: it founds its cluster, and runs a door and a gateway.

use super::child::Child;
use super::door_line::DoorLine;
use super::founding::Founding;
use crate::cluster::read_map;
use crate::local::takeover::Takeover;
use crate::local::{identity, runtime_failure};
use crate::terminal::{Globals, rough_size};
use margay_engine::codes::{Code, Failure};
use margay_node::config::Config;
use margay_node::runtime::host::memory;
use margay_node::runtime::{ShardPlacement, Signals, keep_off};
use margay_wire::admin;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

/// Door and gateway together get this part of the memory, as far as they need it.
const MEMORY_SHARE: u64 = 4;
/// A node needs most of this without any state.
const NODE_BYTES_MIN: u64 = 128 << 20;

/// The services of a node, whose settings were checked.
pub(in crate::verbs) struct Services {
    data: PathBuf,
    founding: Option<Founding>,
    lines: Vec<DoorLine>,
    node_memory_bytes: Option<u64>,
}

/// The child processes, which are stopped when this is dropped.
pub(super) struct Running(Arc<[Child]>);

impl Drop for Running {
    fn drop(&mut self) {
        Child::stop_all(&self.0);
    }
}

impl Services {
    /// Changes nothing.
    ///
    /// # Errors
    /// The cluster could never be founded, or a child could never start.
    pub(in crate::verbs) fn plan(config: &Config) -> Result<Self, Failure> {
        let limits = config
            .memory_limit_bytes
            .into_iter()
            .chain(memory::limit_bytes());
        let limit_bytes = limits.min().unwrap_or(u64::MAX);
        let share_bytes =
            limit_bytes / MEMORY_SHARE / config.services.doors().count().max(1) as u64;
        let lines = config
            .services
            .doors()
            .map(|it| DoorLine::new(it, config.security.as_ref(), share_bytes));
        let lines: Vec<DoorLine> = lines.collect::<Result<_, _>>()?;
        let left_bytes = lines
            .iter()
            .fold(limit_bytes, |left, it| left.saturating_sub(it.memory_bytes));
        if !lines.is_empty() && left_bytes < NODE_BYTES_MIN {
            let (all, left) = (rough_size(limit_bytes), rough_size(left_bytes));
            return Err(Failure::new(Code::ValueRefused)
                .with("setting", "memory.limit")
                .with(
                    "reason",
                    format!("door and gateway leave the node {left} of {all}"),
                )
                .remedy("give the node more memory, or them a lower --memory-budget"));
        }
        Ok(Self {
            data: config.data.clone(),
            founding: Founding::of(config)?,
            node_memory_bytes: lines
                .first()
                .map(|_| left_bytes)
                .or(config.memory_limit_bytes),
            lines,
        })
    }

    /// The limit of the node's own memory.
    pub(super) const fn node_memory_bytes(&self) -> Option<u64> {
        self.node_memory_bytes
    }

    pub(super) fn format_if_new(&self) -> Result<(), Failure> {
        (self.founding.as_ref()).map_or(Ok(()), |it| it.format_if_new(&self.data))
    }

    /// What the node tells others of them.
    pub(super) fn report(&self, config: &Config) -> admin::Services {
        let mut report = admin::Services::default();
        if let Some(founding) = config.services.founding.clone() {
            (report.cluster_name, report.founders) = (founding.name, founding.nodes);
            report.found_until_seconds = founding.until_seconds;
        }
        report.door_url = self.lines.iter().find_map(|it| Some(it.etcd.clone()?.1));
        report
    }

    /// Starts a thread for each. The signals that it returns come when the children have stopped.
    pub(super) fn start(
        self,
        globals: &Globals,
        config: &Config,
        shards: &[ShardPlacement],
        signals: Signals,
    ) -> Result<(Running, Signals), Failure> {
        let takeover = Takeover::begin(config);
        let children: Arc<[Child]> = self.lines.iter().map(|it| Child::new(it.verb())).collect();
        let (services, running) = (Arc::new(self), Running(Arc::clone(&children)));
        if services.founding.is_some() {
            let (services, globals) = (Arc::clone(&services), globals.clone());
            spawn("founding", shards, move || {
                services
                    .founding
                    .iter()
                    .for_each(|it| it.found(&services.data, &globals));
            })?;
        }
        for at in 0..children.len() {
            let (services, children, globals) = (
                Arc::clone(&services),
                Arc::clone(&children),
                globals.clone(),
            );
            let mut takeover = takeover.clone();
            spawn("child", shards, move || {
                let line = &services.lines[at];
                children[at].keep(|| services.words_when_ready(line, &mut takeover, &globals));
            })?;
        }
        let signals = match children.is_empty() {
            true => signals,
            false => signals
                .after(move || Child::stop_all(&children))
                .map_err(runtime_failure)?,
        };
        Ok((running, signals))
    }

    /// `None` while the node is blank.
    fn words_when_ready(
        &self,
        line: &DoorLine,
        takeover: &mut Takeover,
        globals: &Globals,
    ) -> Result<Option<Vec<String>>, Failure> {
        if line.etcd.is_some() {
            takeover.look_at_ports();
        }
        let node = identity::read(&self.data)?;
        let Some(address) = identity::known_address(&self.data).filter(|_| !node.cluster.is_zero())
        else {
            return Ok(None);
        };
        let globals = globals.for_own_nodes(std::slice::from_ref(&address));
        let map = read_map(&globals)?;
        #[cfg(feature = "etcd")]
        if let Some((keyspace, _)) = &line.etcd {
            let may_create = self.founding.as_ref().is_some_and(Founding::is_recent);
            crate::verbs::etcd::store::provide_for_node(
                &globals, &map, keyspace, may_create, takeover,
            )?;
        }
        Ok((map.cluster == node.cluster)
            .then(|| line.words(node.node, &address, &node.cluster_name)))
    }
}

/// Starts a thread off the cores of the shards. Its child processes stay off them, too.
fn spawn(
    name: &str,
    shards: &[ShardPlacement],
    work: impl FnOnce() + Send + 'static,
) -> Result<(), Failure> {
    let shards = shards.to_vec();
    let started = thread::Builder::new().name(name.to_owned()).spawn(move || {
        keep_off(&shards);
        work();
    });
    started.map(drop).map_err(|error| {
        let failure = Failure::new(Code::KernelRefused).with("call", "start a thread");
        failure.with("reason", error)
    })
}
