//! Runs one simulated node. The node has a virtual disk that persists, and a series of processes that each boot from
//! that disk. A process runs the server's real shards (per-core event loops).
//!
//! ```text
//!   Down ──start──> Booting (a background task recovers the logs) ──> Running ──crash──> Down
//! ```
//!
//! A *turn* is one iteration of a shard's event loop. As in the real server, it consists of `begin_turn`, all inputs,
//! and `end_turn`. The shard's output is sent afterwards.

use crate::disk::fault::CrashLoss;
use crate::disk::in_flight_write::Completion;
use crate::disk::options::DiskOptions;
use crate::disk::virtual_disk::VirtualDisk;
use crate::faults::faulty_machine;
use crate::network::{CloseMode, ConnectionNumber, Network, NetworkSlot};
use crate::node::booting::{boot_node, format_data_directory};
use crate::node::environment::{Outgoing, VirtualClock, VirtualEnvironment, VirtualOutbox};
use crate::node::input::{Input, deliver};
use crate::node::mailboxes::Mailboxes;
use crate::node::sockets::Sockets;
use crate::node::work::WorkCounters;
use margay_engine::shard::{
    BootError, PeerId, Principal, Process, RecoveredShard, ReplicaView, Shard, ShardError,
};
use margay_engine::storage::{Disk, LogOptions, SpaceLevel};
use margay_machine::Registry;
use margay_types::{BootId, ClusterId, Incarnation, NodeId, ShardId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Virtual nanoseconds between two ticks of a shard.
const TICK_NS: u64 = 10_000_000;

/// Receives the result of the task that recovers all shards. Holds `None` until that task has finished.
type BootResult = Rc<RefCell<Option<Result<Vec<RecoveredShard<VirtualDisk>>, BootError>>>>;

/// The state of a node's process.
pub enum Phase {
    /// No process runs.
    Down,
    /// The process recovers its logs, and accepts no connections yet.
    Booting(BootResult),
    /// The process is serving. The vector has its shards, in the order of their numbers.
    Running(Vec<Core>),
}

/// A shard of a running process, with the inputs for its next turn.
pub struct Core {
    pub(super) shard: Box<Shard<VirtualEnvironment>>,
    inputs: Vec<Input>,
}

/// Describes why a node's process ended by itself, without being killed by the simulator.
#[derive(Debug)]
pub struct ProcessExit {
    /// A description of the cause.
    pub reason: String,
    /// Whether an injected disk fault or power failure can explain the exit.
    pub is_excused: bool,
    /// Whether the node has left its cluster, or has learnt that it is no longer a member.
    pub has_left_cluster: bool,
}

/// A simulated node. The value persists across the crashes and restarts of the node's process.
pub struct Node {
    /// The node's address in the virtual network. Nodes are numbered from 0.
    pub slot: NetworkSlot,
    /// The identity of the node's data directory.
    pub incarnation: Incarnation,
    /// The address under which others dial the node, as `host:port`.
    pub address: String,
    /// The disk that the node's shards share.
    pub disk: VirtualDisk,
    /// Whether the node's process is down, booting or running.
    pub phase: Phase,
    /// How many processes the node has started.
    pub start_count: u64,
    /// If set, the process uses this boot id (the identity of a process) instead of its own. This simulates a process
    /// that was resumed from a snapshot of a virtual machine, and so has the id of the original process.
    pub continued_boot_id: Option<BootId>,
    /// The node's connections to clients, operators and other nodes.
    pub sockets: Sockets,
    /// The virtual time until which the process is suspended. Its inputs wait until then.
    pub paused_until_ns: u64,
    /// The number of shards in the node's process.
    pub shard_count: u16,
    /// The options of the node's logs, such as the sizes of segments and batches.
    pub log_options: LogOptions,
    /// The inputs that have arrived since the node last ran, each with the shard that it is for.
    pub inputs: Vec<(ShardId, Input)>,
    /// How far the node's clock has jumped ahead of the virtual time, in nanoseconds.
    pub clock_ahead_ns: u64,
    /// How much too fast the node's clock runs, in parts per million.
    pub clock_fast_ppm: u64,
    /// How much too slowly the node's clock runs, in parts per million. Its ticks are slowed equally.
    pub clock_slow_ppm: u64,
    /// Whether the node believes that it runs without a hypervisor. If leader leases are set to `auto`, they are
    /// enabled only on such a node.
    pub is_bare_metal: bool,
    /// Whether the disk was full and has got its space back since the node's last crash. The process may still fail
    /// because of that episode.
    pub is_disk_faulty: bool,
    /// Whether bits have flipped on the node's disk, so that its replicas may be damaged.
    pub is_flipped: bool,
    /// Whether the node's disk may lack votes or entries that this node has acknowledged. There are two causes: the
    /// disk was replaced by an older copy, or a process on a copy of the disk has acted as this node.
    pub is_rolled_back: bool,
    /// Whether the node's disk is currently full because of an injected fault.
    pub is_disk_full: bool,
    /// Whether the invariants of the node's shards and replicas are checked when the node has run.
    pub is_checked: bool,
    /// What each shard has processed so far.
    pub(crate) work: BTreeMap<ShardId, WorkCounters>,
    /// The identity that `deliver` gives to most client connections, or `None` if clients have no certificates.
    principal: Option<Principal>,
    /// Whether the current process has not had its first turn yet.
    is_fresh: bool,
    outboxes: Vec<VirtualOutbox>,
    clock: VirtualClock,
    next_tick_ns: u64,
    /// The results of writes that completed during the boot. The shards get them in their first turn.
    early_completions: Vec<Completion>,
    /// The messages in flight between the node's shards.
    mailboxes: Mailboxes,
    pub(super) seed: u64,
}

/// Returns log options with small segments (log files), so that a run fills and reclaims segments. A batch (one write
/// to the log) is still large enough for one chunk of a checkpoint.
#[must_use]
pub fn log_options() -> LogOptions {
    LogOptions {
        segment_bytes: 1 << 20,
        batch_bytes_max: 640 << 10,
        record_bytes_max: 288 << 10,
        pool_bytes: 4 << 20,
        cached_bytes_max: 512 << 10,
        writes_in_flight: 1,
        spares: 2,
        reserves_checkpoints: false,
        write_interval_ns: 0,
        segments_max: 64,
        witness_idle: Duration::from_millis(5),
        removal_pause: Duration::from_millis(4),
    }
}

/// Returns the options of `log_options`, but with smaller batches, and segments of half the size. Logs then use more
/// segments, and reclaim them more often.
#[must_use]
pub fn small_log_options() -> LogOptions {
    LogOptions {
        segment_bytes: 512 << 10,
        batch_bytes_max: 448 << 10,
        segments_max: 128,
        ..log_options()
    }
}

impl Node {
    /// Creates a node with a formatted disk. Its process is not started yet.
    ///
    /// # Panics
    /// Panics if the empty disk cannot be formatted.
    #[must_use]
    pub fn format(slot: NetworkSlot, seed: u64, shard_count: u16, options: DiskOptions) -> Self {
        let disk = VirtualDisk::new(options);
        let mut bytes = [0_u8; 16];
        let (low, high) = bytes.split_at_mut(8);
        low.copy_from_slice(
            &(seed ^ slot as u64)
                .wrapping_mul(0x9E37_79B9_7F4A_7C15)
                .to_be_bytes(),
        );
        high.copy_from_slice(&(slot as u64 + 1).to_be_bytes());
        let incarnation = Incarnation::new(bytes);
        disk.run(format_data_directory(disk.clone(), incarnation))
            .expect("a blank disk takes a manifest");
        Self {
            slot,
            incarnation,
            address: format!("node-{slot}:7400"),
            disk,
            phase: Phase::Down,
            start_count: 0,
            continued_boot_id: None,
            sockets: Sockets::default(),
            paused_until_ns: 0,
            shard_count,
            log_options: log_options(),
            inputs: Vec::new(),
            clock_ahead_ns: 0,
            clock_fast_ppm: 0,
            clock_slow_ppm: 0,
            is_bare_metal: false,
            is_disk_faulty: false,
            is_flipped: false,
            is_rolled_back: false,
            is_disk_full: false,
            is_checked: true,
            work: BTreeMap::new(),
            principal: None,
            is_fresh: false,
            outboxes: Vec::new(),
            clock: VirtualClock::default(),
            next_tick_ns: 0,
            early_completions: Vec::new(),
            mailboxes: Mailboxes::new(seed),
            seed,
        }
    }

    /// Makes the node authenticate most client connections as one principal, as if the clients shared a certificate.
    /// Also makes its clock report wall-clock time. Call this before the first start.
    pub(crate) fn use_principals(&mut self) {
        let mut principal = Principal::new("client".to_owned(), margay_types::PrincipalId::new(1));
        principal.skips_role_checks = true;
        (self.principal, self.clock.1) = (Some(principal), true);
    }

    /// Starts a process, which begins to recover its logs.
    pub fn start(&mut self, now_ns: u64) {
        assert!(
            matches!(self.phase, Phase::Down),
            "a node has one process at a time"
        );
        self.start_count += 1;
        self.is_fresh = true;
        self.outboxes = self.shard_ids().map(|_| VirtualOutbox::default()).collect();
        self.mailboxes.clear();
        self.next_tick_ns = now_ns + TICK_NS;
        self.disk
            .advance(Duration::from_nanos(now_ns).max(self.disk.now()));
        let boot_result: BootResult = Rc::default();
        let (disk, result) = (self.disk.clone(), Rc::clone(&boot_result));
        let log_options = self.log_options;
        let boot_id = self.current_boot_id();
        let process = Process {
            boot_id,
            shard_count: self.shard_count,
            secret: boot_id.number(),
        };
        self.disk.spawn(Box::pin(async move {
            let recovered = Box::pin(boot_node(&disk, process, log_options)).await;
            *result.borrow_mut() = Some(recovered);
        }));
        self.phase = Phase::Booting(boot_result);
    }

    /// Ends the process, and closes all its connections. `loss` decides what happens to the writes that were not yet
    /// durable.
    pub fn crash(&mut self, now_ns: u64, loss: &CrashLoss, network: &mut Network) {
        self.phase = Phase::Down;
        self.disk = self.disk.crash(loss);
        self.inputs.clear();
        self.early_completions.clear();
        self.paused_until_ns = 0;
        self.is_disk_faulty = false;
        for connection in self.sockets.take_all() {
            network.close(now_ns, connection, self.slot, CloseMode::SomeBytes);
        }
    }

    /// Returns the node's shards in the order of their numbers. Returns none while the process is down or booting.
    pub fn shards(&self) -> impl Iterator<Item = &Shard<VirtualEnvironment>> {
        let cores: &[Core] = match &self.phase {
            Phase::Running(cores) => cores,
            Phase::Down | Phase::Booting(_) => &[],
        };
        cores.iter().map(|core| &*core.shard)
    }

    /// Returns all replicas on the node. Returns none while the process is down or booting.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.shards().flat_map(Shard::replicas)
    }

    /// Returns whether the log of one of the node's shards is short of disk space.
    #[must_use]
    pub fn is_short_of_space(&self) -> bool {
        self.shards()
            .any(|shard| shard.space_level() > SpaceLevel::Free)
    }

    /// Returns whether the node's process has booted and accepts connections.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        matches!(self.phase, Phase::Running(_))
    }

    /// Returns the ids of the node's cluster and of the node. Returns `None` if the node has not joined a cluster, or
    /// if its process is down or booting.
    #[must_use]
    pub fn membership(&self) -> Option<(ClusterId, NodeId)> {
        self.shards().next()?.cluster_and_node()
    }

    /// Returns the numbers of the node's shards, whether or not the process is running.
    pub fn shard_ids(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shard_count).map(ShardId::new)
    }

    /// Returns, for each local shard, the shards of other nodes that it wants to be connected to.
    #[must_use]
    pub fn wanted_peers(&self) -> Vec<Rc<[margay_engine::shard::PeerAddress]>> {
        self.outboxes.iter().map(VirtualOutbox::wanted).collect()
    }

    /// Returns the virtual time at which the node must run next even without input from the network. Returns `None` if
    /// nothing is scheduled.
    #[must_use]
    pub fn next_event_ns(&self) -> Option<u64> {
        let disk_ns = self.disk.next_event().map(nanoseconds);
        let next_ns = match &self.phase {
            Phase::Down => return None,
            // Run a new process at once. Do the same if the log recovery has finished: a fault that inspects the disk
            // also runs the disk's tasks, so the recovery can finish while the node is not being run.
            Phase::Booting(boot_result) if self.is_fresh || boot_result.borrow().is_some() => {
                Some(0)
            }
            Phase::Booting(_) => disk_ns,
            Phase::Running(_) => [
                disk_ns,
                self.mailboxes.next_event_ns(),
                Some(self.next_tick_ns),
            ]
            .into_iter()
            .flatten()
            .min(),
        };
        next_ns.map(|at_ns| at_ns.max(self.paused_until_ns))
    }

    /// Runs turns of the node's shards at the virtual time `now_ns`, until they have no work left for that time.
    /// Returns what the shards have sent. Does nothing if the process is down or suspended.
    ///
    /// A shard may be left with work if one of its state machines has paused partway through a log entry.
    ///
    /// # Errors
    /// Fails if the process ends by itself: it cannot boot, a shard stops, or a planned power failure occurs.
    pub fn run_turns(
        &mut self,
        now_ns: u64,
        registry: fn() -> Registry,
    ) -> Result<Vec<(ShardId, Outgoing)>, ProcessExit> {
        if now_ns < self.paused_until_ns || matches!(self.phase, Phase::Down) {
            return Ok(Vec::new());
        }
        self.is_fresh = false;
        faulty_machine::set_current_node(self.slot);
        self.disk
            .advance(Duration::from_nanos(now_ns).max(self.disk.now()));
        let fast_ns = now_ns / 1_000_000 * self.clock_fast_ppm;
        let slow_ns = now_ns / 1_000 * self.clock_slow_ppm / 1_000;
        let node_ns = now_ns + fast_ns - slow_ns + self.clock_ahead_ns;
        self.clock.set(node_ns);
        self.disk.set_node_clock(node_ns);
        self.disk.turn();
        self.finish_boot(registry)?;
        if self.disk.is_crashed() {
            return Err(self.process_exit("the power went off".to_owned()));
        }
        let mut outputs = Vec::new();
        let mut completions = std::mem::take(&mut self.early_completions);
        let mut is_tick = now_ns >= self.next_tick_ns;
        loop {
            completions.extend(self.disk.take_completions());
            if !self.is_listening() {
                self.early_completions = completions;
                return Ok(outputs);
            }
            if is_tick {
                let tick_ns = TICK_NS * 1_000_000 / (1_000_000 - self.clock_slow_ppm);
                self.next_tick_ns = (self.next_tick_ns + tick_ns).max(now_ns);
            }
            let finished_writes = std::mem::take(&mut completions);
            let has_more = self.turn_all_shards(now_ns, is_tick, finished_writes, &mut outputs)?;
            is_tick = false;
            let has_disk_run = self.disk.turn();
            if !has_disk_run && !has_more {
                return Ok(outputs);
            }
        }
    }

    /// Runs one turn of every shard. Returns whether another turn should follow at once.
    fn turn_all_shards(
        &mut self,
        now_ns: u64,
        is_tick: bool,
        mut completions: Vec<Completion>,
        outputs: &mut Vec<(ShardId, Outgoing)>,
    ) -> Result<bool, ProcessExit> {
        let Phase::Running(cores) = &mut self.phase else {
            return Ok(false);
        };
        for (shard, input) in std::mem::take(&mut self.inputs) {
            if let Some(core) = cores.get_mut(usize::from(shard.number())) {
                core.inputs.push(input);
            }
        }
        let mut has_more = false;
        let mut failed = None;
        for (number, core) in (0..).map(ShardId::new).zip(cores) {
            let shard = &mut core.shard;
            let work = self.work.entry(number).or_default();
            let before = *work;
            let is_woken = is_tick || shard.has_pending_work() || !core.inputs.is_empty();
            shard.begin_turn();
            for completion in completions.extract_if(.., |it| it.shard == number) {
                work.on_written(&completion.result);
                shard.on_written(completion.token, completion.result);
            }
            if is_tick {
                shard.on_tick();
            }
            while let Some((from, message)) = self.mailboxes.take(number, now_ns) {
                work.sibling_messages += 1;
                shard.on_sibling_message(from, message);
            }
            for input in core.inputs.drain(..) {
                work.on_input(&input);
                deliver(shard, input, self.principal.as_ref());
            }
            shard.end_turn();
            let has_worked = is_woken || *work != before;
            work.turns += u64::from(has_worked);
            // Check the shard's invariants only if it did some work. Most turns are empty, because all shards of a node
            // get their turns together.
            if self.is_checked && has_worked {
                shard.check();
            }
            // A shard asks for no further turn while one of its state machines has paused partway through a log entry.
            // That leaves time for faults to occur during the pause.
            has_more |= shard.has_pending_work() && !shard.replicas().any(|it| it.host.is_paused());
            failed = failed.or_else(|| shard.take_failure());
            let mut outgoing = self.outboxes[usize::from(number.number())].take();
            for (to, message) in outgoing.siblings.drain(..) {
                self.mailboxes.post(now_ns, (number, to), message);
            }
            outgoing.notices = shard.take_notices();
            outputs.push((number, outgoing));
        }
        if self.disk.is_crashed() {
            return Err(self.process_exit("the power went off".to_owned()));
        }
        if let Some(failure) = failed {
            let has_left_cluster = matches!(failure, ShardError::Left | ShardError::Gone(_));
            let process_exit = self.process_exit(format!("the shard stops: {failure}"));
            return Err(ProcessExit {
                has_left_cluster,
                ..process_exit
            });
        }
        Ok(has_more || self.mailboxes.has_due(now_ns))
    }

    fn process_exit(&self, reason: String) -> ProcessExit {
        let is_excused = self.is_disk_faulty || self.is_disk_full || self.disk.is_crashed();
        ProcessExit {
            reason,
            is_excused,
            has_left_cluster: false,
        }
    }

    /// Creates the shards and enters `Phase::Running`, if the log recovery has finished. Fails if the recovery has
    /// failed, or has found damage although no bits were flipped.
    fn finish_boot(&mut self, registry: fn() -> Registry) -> Result<(), ProcessExit> {
        let Phase::Booting(boot_result) = &self.phase else {
            return Ok(());
        };
        let Some(result) = boot_result.borrow_mut().take() else {
            return Ok(());
        };
        let recovered =
            result.map_err(|error| self.process_exit(format!("cannot boot: {error}")))?;
        let mut cores = Vec::new();
        for (number, recovered) in self.shard_ids().zip(recovered) {
            if let Some(damaged) = recovered.replicas.damaged.first()
                && !self.is_flipped
            {
                let reason = format!("group {} is damaged: {}", damaged.group, damaged.reason);
                return Err(self.process_exit(reason));
            }
            let shard = Shard::<VirtualEnvironment>::new(
                self.facts(number),
                registry(),
                recovered,
                Box::new(self.outboxes[usize::from(number.number())].clone()),
                Box::new(self.clock.clone()),
            );
            cores.push(Core {
                shard: Box::new(shard),
                inputs: Vec::new(),
            });
        }
        self.phase = Phase::Running(cores);
        Ok(())
    }

    /// Tells a shard's outbox how many bytes are in flight on its connection to a peer.
    pub fn set_backlog(
        &self,
        (shard, peer): (ShardId, PeerId),
        connection: ConnectionNumber,
        network: &Network,
    ) {
        let bytes = network.backlog_bytes(connection, self.slot);
        if let Some(outbox) = self.outboxes.get(usize::from(shard.number())) {
            outbox.set_backlog_bytes(peer, bytes);
        }
    }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).expect("virtual time has 64 bits")
}
