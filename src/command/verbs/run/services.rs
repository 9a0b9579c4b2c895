//! Checks and starts the services that a node runs in addition to its replicas:
//!
//! * *Founding* forms the cluster from the node's settings while the node is *blank* (belongs to no cluster).
//! * The *door* is a child process that serves etcd's API. The keyspace that holds its data is called the *store*.
//! * The *gateway* is a child process that serves a JSON API.
//!
//! In the configuration, `proxies()` returns both kinds of children.

use super::child::Supervisor;
use super::child_command::ChildCommand;
use super::cluster_name;
use super::departed_founders;
use super::founding::Founding;
use super::store_permit::StorePermit;
use crate::cluster::read_map;
use crate::local::identity::Membership;
use crate::local::parent_node::ParentNode;
use crate::local::takeover::PortConflicts;
use crate::local::{identity, runtime_failure};
use crate::terminal::{Globals, rough_size};
use margay_engine::codes::{Code, Failure};
use margay_node::config::{Config, Layers};
use margay_node::runtime::host::memory;
use margay_node::runtime::{Signals, service_state};
use margay_wire::admin;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

/// By default, the door and the gateway together get the node's memory limit divided by this number. Each child's
/// budget is then clamped to a minimum and a maximum (see `ChildCommand::new`).
const MEMORY_DIVISOR: u64 = 4;
/// The least memory that the child processes must leave to the node. A node needs most of this even without any data.
const NODE_BYTES_MIN: u64 = 128 << 20;

/// The services of a node, after their settings have been checked.
pub(in crate::verbs) struct Services {
    data: PathBuf,
    listen: SocketAddr,
    founding: Option<Founding>,
    commands: Vec<ChildCommand>,
    node_memory_bytes: Option<u64>,
}

/// A guard that stops the child processes when it is dropped.
pub(super) struct RunningChildren(Arc<[Supervisor]>);

impl Drop for RunningChildren {
    fn drop(&mut self) {
        Supervisor::stop_all(&self.0);
    }
}

impl Services {
    /// Checks the settings of the services, and divides the memory between the node and its children. Starts and writes
    /// nothing.
    ///
    /// # Errors
    /// Fails if the settings for founding are invalid, if a child would refuse its options, or if the children would
    /// leave too little memory for the node.
    pub(in crate::verbs) fn plan(config: &Config) -> Result<Self, Failure> {
        let limits = config
            .memory_limit_bytes
            .into_iter()
            .chain(memory::limit_bytes());
        let limit_bytes = limits.min().unwrap_or(u64::MAX);
        let share_bytes =
            limit_bytes / MEMORY_DIVISOR / config.services.proxies().count().max(1) as u64;
        let commands = config
            .services
            .proxies()
            .map(|it| ChildCommand::new(it, config.security.as_ref(), share_bytes));
        let commands: Vec<ChildCommand> = commands.collect::<Result<_, _>>()?;
        let left_bytes = commands
            .iter()
            .fold(limit_bytes, |left, it| left.saturating_sub(it.memory_bytes));
        if !commands.is_empty() && left_bytes < NODE_BYTES_MIN {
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
            listen: config.listen,
            founding: Founding::of(config)?,
            node_memory_bytes: commands
                .first()
                .map(|_| left_bytes)
                .or(config.memory_limit_bytes),
            commands,
        })
    }

    /// Reads and checks the certificates of the door and the gateway.
    ///
    /// # Errors
    /// Fails if a child could not start with these files.
    pub(in crate::verbs) fn check_certificates(&self) -> Result<(), Failure> {
        self.commands
            .iter()
            .try_for_each(|it| it.with_certificates().map(drop))
    }

    /// Checks the certificates of the children when the node starts.
    ///
    /// A bad certificate is an error on a blank node. A member of a cluster starts anyway, so that its replicas stay
    /// available. Only the child then waits until the files are corrected.
    pub(super) fn check_certificates_at_start(&self) -> Result<(), Failure> {
        let is_member = identity::read(&self.data).is_ok_and(|it| !it.cluster.is_zero());
        match self.check_certificates() {
            Err(failure) if is_member && failure.code() == Code::CertificateUnfit => Ok(()),
            checked => checked,
        }
    }

    /// Returns the memory limit for the node's own process, which excludes the memory of its children. Returns `None`
    /// if the node has neither children nor a configured limit.
    pub(super) const fn node_memory_bytes(&self) -> Option<u64> {
        self.node_memory_bytes
    }

    pub(super) fn format_if_new(&self) -> Result<(), Failure> {
        (self.founding.as_ref()).map_or(Ok(()), |it| it.format_if_new(&self.data))
    }

    /// Returns the information about these services that the node reports to other nodes.
    pub(super) fn report(&self, config: &Config, layers: &Layers) -> admin::Services {
        let mut report = admin::Services::default();
        cluster_name::configured(layers).clone_into(&mut report.cluster_name);
        if let Some(founding) = config.services.founding.clone() {
            report.founders = founding.nodes;
            report.found_until_seconds = founding.until_seconds;
        }
        report.door_url = self.commands.iter().find_map(|it| Some(it.etcd.clone()?.1));
        report
    }

    /// Starts one supervisor thread for each child. Starts one more thread, which founds the cluster if configured to,
    /// and then runs `departed_founders::poll`.
    ///
    /// Returns a guard for the children, and a replacement for `signals`. The replacement stops the children before it
    /// delivers a signal.
    pub(super) fn start(
        self,
        globals: &Globals,
        config: &Config,
        is_blank: bool,
        signals: Signals,
    ) -> Result<(RunningChildren, Signals), Failure> {
        let (conflicts, permit) = (
            PortConflicts::load(config),
            StorePermit::at_startup(config, is_blank),
        );
        let door_keyspace = self.commands.iter().find_map(|it| Some(it.etcd.clone()?.0));
        service_state::update(|it| it.door_keyspace = door_keyspace);
        self.founding.iter().for_each(Founding::load_contact);
        let children: Arc<[Supervisor]> = self
            .commands
            .iter()
            .map(|it| Supervisor::new(it.verb()))
            .collect();
        let (services, running) = (Arc::new(self), RunningChildren(Arc::clone(&children)));
        let (shared, own_globals) = (Arc::clone(&services), globals.clone());
        spawn("founding", move || {
            if let Some(founding) = &shared.founding {
                founding.run(&shared.data, &own_globals);
            }
            departed_founders::poll(&shared.data);
        })?;
        for index in 0..children.len() {
            let (services, children, globals) = (
                Arc::clone(&services),
                Arc::clone(&children),
                globals.clone(),
            );
            let (mut conflicts, permit) = (conflicts.clone(), permit.clone());
            spawn("child", move || {
                let command = &services.commands[index];
                children[index].supervise(
                    || services.prepare_start(command, &mut conflicts, &permit, &globals),
                    |arguments| services.has_new_address(arguments),
                );
            })?;
        }
        let signals = match children.is_empty() {
            true => signals,
            false => signals
                .with_hook(move || Supervisor::stop_all(&children))
                .map_err(runtime_failure)?,
        };
        Ok((running, signals))
    }

    /// Returns the node's membership, and the addresses through which its children reach it. Returns `None` while the
    /// node is blank.
    fn member(&self) -> Result<Option<(Membership, ParentNode)>, Failure> {
        Ok(identity::membership(&self.data)?.map(|member| {
            let parent = ParentNode::new(member.cluster, member.address.clone(), self.listen);
            (member, parent)
        }))
    }

    /// Returns whether the node's address has changed since a child was started with the command line `arguments`. Such
    /// a child must be restarted. It treats the old address as local, although another node may have that address by
    /// now.
    fn has_new_address(&self, arguments: &[String]) -> bool {
        matches!(self.member(), Ok(Some((_, parent))) if !arguments.contains(&parent.argument()))
    }

    /// Returns the command line of a child if the child can start now. For a door, first creates the store if it is
    /// missing and may be created.
    ///
    /// Returns `None` if the caller should try again, for example while the node is blank, or after creating the store.
    fn prepare_start(
        &self,
        command: &ChildCommand,
        conflicts: &mut PortConflicts,
        permit: &StorePermit,
        globals: &Globals,
    ) -> Result<Option<Vec<String>>, Failure> {
        if command.etcd.is_some() {
            conflicts.poll_ports();
        }
        let Some((node, parent)) = self.member()? else {
            return Ok(None);
        };
        parent.route_locally();
        let globals = globals.for_own_nodes(&[parent.address().to_owned()]);
        let map = read_map(&globals)?;
        parent.require_cluster(map.cluster)?;
        if command
            .etcd
            .as_ref()
            .is_some_and(|(keyspace, _)| map.keyspace(keyspace).is_some())
        {
            permit.revoke();
        }
        #[cfg(feature = "etcd")]
        if let Some((keyspace, _)) = &command.etcd
            && !crate::verbs::etcd::store::ensure_for_node(
                &globals,
                &map,
                keyspace,
                permit.is_valid(&node),
                conflicts,
            )?
        {
            return Ok(None);
        }
        command.arguments(&node, &parent).map(Some)
    }
}

/// Starts a thread. The thread, and the processes that it spawns, inherit the cores for helpers from the main thread.
fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), Failure> {
    let started = thread::Builder::new().name(name.to_owned()).spawn(work);
    started.map(drop).map_err(|error| {
        let failure = Failure::new(Code::KernelRefused).with("call", "start a thread");
        failure.with("reason", error)
    })
}
