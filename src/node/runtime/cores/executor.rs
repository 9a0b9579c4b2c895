//! Starts the shards of a node, and waits for them to stop. A *shard* is the part of a node that runs on one CPU core,
//! with its own log. A shard implements the trait `Core`, so the code also calls it `core`.
//!
//! `Executor::start` binds the node's port and spawns one thread for each shard. Each thread creates its I/O driver,
//! and runs an event loop (`CoreLoop`). The shard itself is created by an async task on that loop, because recovering
//! its log needs disk I/O.

use super::core_loop::{CoreLoop, LoopParts, StartupResult};
use super::driver::DriverChoice;
use super::mailbox_message::MailboxMessage;
use super::shards::Shards;
use super::shutdown_watch::{ShardGuard, ShutdownWatch};
use super::tasks;
use crate::config::Driver;
use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::cold::blocking_threads::BlockingThreads;
use crate::runtime::cold::disk::RingDisk;
use crate::runtime::cold::io::ColdIo;
use crate::runtime::core_trait::Core;
use crate::runtime::error::RuntimeError;
use crate::runtime::host::helper_cores::HelperCores;
use crate::runtime::host::placement::{ShardPlacement, allowed_cores, cpu_set};
use crate::runtime::host::resource_limits;
use crate::runtime::host::signal::Signals;
use crate::runtime::kernel::buffers::ReceiveBufferSizes;
use crate::runtime::kernel::files::FileOptions;
use crate::runtime::kernel::listener;
use crate::runtime::limits::{
    CLIENT_BACKLOG_BYTES_MAX, FRAME_PAUSE_MAX, HANDSHAKE_TIMEOUT, MAILBOX_MESSAGES_MAX,
    PARTIAL_FRAMES_BYTES_MAX, TOTAL_BACKLOG_BYTES_MAX,
};
use crate::runtime::loop_counters::LoopCounters;
use crate::runtime::mailbox::{Mailbox, MailboxSender};
use crate::runtime::security::Security;
use crate::runtime::sockets::network::{Network, NetworkLimits};
use crate::runtime::sockets::outbox::{BacklogLimits, RingOutbox, SendQueues};
use crate::runtime::sockets::socket_budget::SocketBudget;
use crate::runtime::sockets::tls::TlsContext;
use margay_engine::codes::Code;
use margay_engine::shard::Clock;
use margay_engine::storage::{BackgroundScheduler, DiskBudget, FileAccess};
use margay_types::ShardId;
use std::any::Any;
use std::cell::RefCell;
use std::future::Future;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The configuration of the runtime.
#[derive(Clone, Debug)]
pub struct ExecutorConfig {
    /// The CPU placement of each shard. One shard is started for each element.
    pub shards: Vec<ShardPlacement>,
    /// The address to listen on. With port 0, the kernel chooses the port.
    pub listen: SocketAddr,
    /// The requested I/O driver.
    pub driver: Driver,
    /// Whether files use direct I/O or the page cache.
    pub access: FileAccess,
    /// The maximum number of durable writes that each shard's log has in flight. A log may add one more write, which
    /// has no records and only confirms that earlier writes are durable.
    pub writes_in_flight: usize,
    /// The IOPS and bandwidth limits of the disk, or `None` if it has no configured limits.
    pub disk_budget: Option<Arc<DiskBudget>>,
    /// The cap on the rate of background I/O that is not urgent, if any.
    pub background_bytes_per_second: Option<u64>,
    /// How long a shard busy-polls after its last work, before it sleeps.
    pub poll: Duration,
    /// The number and size of each shard's receive buffers.
    pub receive_buffers: ReceiveBufferSizes,
    /// The maximum number of clients per shard. The limit on open files may reduce it.
    pub clients_max: usize,
    /// An upper limit on the node's sockets beyond those of its clients. The limit on open files determines the number,
    /// and this field lowers it if other threads need descriptors, too.
    pub reserved_sockets_max: usize,
    /// The limit on unsent bytes for one client. If a large response would exceed the limit, the shard tells the client
    /// to retry later. A client with no unsent bytes always gets its response.
    ///
    /// A lower limit applies while the total for all clients exceeds half of `total_backlog_bytes_max`.
    pub client_backlog_bytes_max: u64,
    /// The limit on unsent bytes for all clients of a shard together. When it is exceeded, the slowest reader is
    /// disconnected.
    pub total_backlog_bytes_max: u64,
    /// The maximum number of bytes that a shard buffers for partly received frames of clients.
    pub partial_frames_bytes_max: usize,
    /// The longest pause that a client may make in the middle of sending a frame.
    pub frame_pause_max: Duration,
    /// The time within which a new connection must complete its hello (its first message).
    pub handshake_timeout: Duration,
    /// The descriptor that holds the lock on the data directory. It is kept open until the I/O of all shards has
    /// completed.
    pub directory_lock: Option<Arc<OwnedFd>>,
    /// The node's TLS state, or `None` if the node does not use TLS.
    pub security: Option<Arc<Security>>,
}

impl ExecutorConfig {
    /// Returns the default configuration for the given shards and listening address.
    #[must_use]
    pub fn new(shards: Vec<ShardPlacement>, listen: SocketAddr) -> Self {
        Self {
            shards,
            listen,
            driver: Driver::Auto,
            access: FileAccess::Direct,
            writes_in_flight: margay_engine::limits::WRITES_IN_FLIGHT,
            disk_budget: None,
            background_bytes_per_second: None,
            poll: Duration::ZERO,
            receive_buffers: ReceiveBufferSizes::DEFAULT,
            clients_max: crate::runtime::limits::CLIENTS_MAX,
            reserved_sockets_max: usize::MAX,
            client_backlog_bytes_max: CLIENT_BACKLOG_BYTES_MAX,
            total_backlog_bytes_max: TOTAL_BACKLOG_BYTES_MAX,
            partial_frames_bytes_max: PARTIAL_FRAMES_BYTES_MAX,
            frame_pause_max: FRAME_PAUSE_MAX,
            handshake_timeout: HANDSHAKE_TIMEOUT,
            directory_lock: None,
            security: None,
        }
    }
}

/// The resources that the runtime provides to a shard, and the shard's position in the node.
#[derive(Clone)]
pub struct CoreEnvironment {
    /// The shard's number.
    pub shard: ShardId,
    /// The number of shards on the node.
    pub shard_count: u16,
    /// The address that the node listens on.
    pub address: SocketAddr,
    /// The shard's disk. It can be used while the shard is being created, to recover the log.
    pub disk: RingDisk,
    /// The queue for messages to clients, to other nodes, and to the other shards of this node.
    pub outbox: RingOutbox,
    /// The host's clock.
    pub clock: BootClock,
    /// The reason why the node uses epoll, or `None` if it uses io_uring.
    pub epoll_reason: Option<String>,
    /// The counters of the shard's event loop.
    pub counters: Arc<LoopCounters>,
}

/// How a node ended, if the runtime itself did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit {
    /// The failure that a shard has reported, for example because its disk has failed or the node has left its cluster.
    /// `None` if no shard has reported a failure. A shard that hangs reports none.
    pub failure: Option<Code>,
}

/// A handle to a running node. It owns the threads of the shards.
pub struct Executor<C> {
    address: SocketAddr,
    senders: Vec<MailboxSender<MailboxMessage<C>>>,
    counters: Vec<Arc<LoopCounters>>,
    threads: Vec<JoinHandle<Result<Option<Code>, RuntimeError>>>,
    /// The helper thread, which makes blocking file system calls for the shards.
    helper_thread: JoinHandle<()>,
    shutdown: ShutdownWatch,
}

/// Everything that is moved to the thread of a shard.
struct ShardLaunch<C> {
    config: ExecutorConfig,
    shard: ShardId,
    address: SocketAddr,
    listener: OwnedFd,
    /// The scheduler for the background I/O of all shards.
    scheduler: Arc<BackgroundScheduler>,
    helper_cores: HelperCores,
    sockets: Arc<SocketBudget>,
    mailbox: Mailbox<MailboxMessage<C>>,
    blocking_threads: BlockingThreads<MailboxMessage<C>>,
}

impl<C: Core + 'static> Executor<C> {
    /// Binds the port and starts one thread for each shard. `make_shard` is called on each of these threads to create
    /// the shard. If `signals` is given, a stop signal ends `wait`.
    ///
    /// Returns as soon as the threads are running and have chosen their I/O driver. The shards may still be recovering
    /// their logs at that point, and accept connections only afterwards.
    ///
    /// # Errors
    /// Fails if the operating system refuses a resource that the node needs. See [`RuntimeError`].
    pub fn start<F, M>(
        config: ExecutorConfig,
        signals: Option<&Signals>,
        make_shard: F,
    ) -> Result<Self, RuntimeError>
    where
        F: Fn(CoreEnvironment) -> M + Clone + Send + 'static,
        M: Future<Output = Result<C, RuntimeError>> + 'static,
    {
        assert!(!config.shards.is_empty(), "a server has at least one shard");
        let limits = resource_limits::raise_limits();
        let shares = resource_limits::descriptor_shares(limits, config.shards.len())?;
        let clients_max = shares.clients_max.min(config.clients_max);
        let reserved_sockets = shares.reserved_sockets.min(config.reserved_sockets_max);
        let sockets = SocketBudget::new(config.shards.len(), clients_max, reserved_sockets);
        let config = ExecutorConfig {
            clients_max,
            ..config
        };
        let listener = listener::bind(config.listen)?;
        let address = listener::local_address(&listener).map_err(kernel_error("read the port"))?;
        let (blocking_threads, helper_thread) =
            BlockingThreads::start().map_err(kernel_error("start the helper thread"))?;
        let signals = signals.map(Signals::descriptor).transpose();
        let signals = signals.map_err(kernel_error("read signals"))?;
        let shutdown = ShutdownWatch::new(signals, config.shards.len())
            .map_err(kernel_error("make an eventfd"))?;
        let mut executor = Self {
            address,
            senders: Vec::new(),
            counters: Vec::new(),
            threads: Vec::new(),
            helper_thread,
            shutdown,
        };
        let mut launches = Vec::new();
        let scheduler = Arc::new(BackgroundScheduler::new(
            config.disk_budget.as_deref(),
            config.background_bytes_per_second,
        ));
        let helper_cores = HelperCores::beside(&config.shards);
        for number in 0..u16::try_from(config.shards.len()).expect("shards are cores") {
            let start = ShardLaunch {
                config: config.clone(),
                shard: ShardId::new(number),
                address,
                listener: listener
                    .try_clone()
                    .map_err(kernel_error("share the port"))?,
                scheduler: Arc::clone(&scheduler),
                helper_cores: helper_cores.clone(),
                sockets: Arc::clone(&sockets),
                mailbox: Mailbox::new(MAILBOX_MESSAGES_MAX)
                    .map_err(kernel_error("make a mailbox"))?,
                blocking_threads: blocking_threads.clone(),
            };
            executor.senders.push(start.mailbox.sender());
            executor.counters.push(Arc::default());
            launches.push(start);
        }
        drop(blocking_threads);
        let choice = DriverChoice::new(config.driver);
        for start in launches {
            let guard = executor
                .shutdown
                .shard_guard(start.shard, executor.shards());
            let thread =
                start.spawn(guard, choice.clone(), executor.shards(), make_shard.clone())?;
            executor.threads.push(thread);
        }
        if let Some(reason) = choice.wait()?.filter(|_| config.driver == Driver::Auto) {
            tracing::warn!(code = %Code::IoUringUnavailable, reason, "no io_uring: using epoll and threads");
        }
        Ok(executor)
    }

    /// Returns the address that the node listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns a handle through which other threads can reach the shards.
    #[must_use]
    pub fn shards(&self) -> Shards<C> {
        Shards::new(&self.senders, &self.counters)
    }

    /// Blocks until a stop signal arrives or any shard ends. Then asks all shards to stop, and waits for their threads.
    ///
    /// The threads get 15 seconds to end, plus any extra time that a shard has requested. Threads that take longer are
    /// abandoned, so the caller should exit the process after this call.
    ///
    /// # Errors
    /// Fails if the thread of a shard returned an error or panicked. If several did, returns the error of the shard
    /// with the lowest number. Also fails if waiting for signals fails, or if the helper thread panicked.
    pub fn wait(self) -> Result<Exit, RuntimeError> {
        let deadline = self.shutdown.wait_for_stop();
        self.shards().stop();
        let deadline = deadline.map_err(kernel_error("wait for signals"))?;
        let mut outcome = Ok(Exit { failure: None });
        for (number, thread) in (0..).zip(self.threads) {
            if !deadline.wait_until(&self.counters, || self.shutdown.has_ended(number)) {
                tracing::error!(code = %Code::StopTooLong, "shard {number} hangs: the node ends without it");
                continue;
            }
            let result = thread
                .join()
                .unwrap_or_else(|panic| Err(panic_error(number, &*panic)));
            match (result, &outcome) {
                (Ok(failure), Ok(Exit { failure: None })) => outcome = Ok(Exit { failure }),
                (Err(error), Ok(_)) => outcome = Err(error),
                (Ok(_), Ok(_)) | (_, Err(_)) => {}
            }
        }
        // The deadline applies to the helper thread too, because that thread may never exit. A hung shard keeps the
        // thread's job queue open, and a hung disk blocks its system calls.
        if !deadline.wait_until(&self.counters, || self.helper_thread.is_finished()) {
            return outcome;
        }
        self.helper_thread
            .join()
            .map_err(|_| RuntimeError::Kernel {
                what: "end the helper thread",
                source: std::io::Error::other("it panicked"),
            })?;
        outcome
    }
}

impl<C: Core + 'static> ShardLaunch<C> {
    /// Starts the shard's thread. The thread holds `guard` and the directory lock until it ends.
    fn spawn<F, M>(
        self,
        guard: ShardGuard<C>,
        choice: DriverChoice,
        shards: Shards<C>,
        make_shard: F,
    ) -> Result<JoinHandle<Result<Option<Code>, RuntimeError>>, RuntimeError>
    where
        F: FnOnce(CoreEnvironment) -> M + Send + 'static,
        M: Future<Output = Result<C, RuntimeError>> + 'static,
    {
        let shard = self.shard.number();
        thread::Builder::new()
            .name(format!("shard-{shard}"))
            .spawn(move || {
                let _guard = (guard, self.config.directory_lock.clone());
                self.run(choice, shards, make_shard)
            })
            .map_err(|error| RuntimeError::ShardThread {
                shard,
                reason: error.to_string(),
            })
    }

    fn file_options(&self) -> FileOptions {
        let cores = self.helper_cores.for_files().map(<[usize]>::to_vec);
        FileOptions {
            access: self.config.access,
            // A log may have one additional write in flight, which only records that its earlier writes are durable.
            writes_max: self.config.writes_in_flight + 1,
            directory_lock: self.config.directory_lock.clone(),
            thread_cores: cpu_set(&cores.clone().unwrap_or_else(allowed_cores)),
            uring_worker_cores: cores,
        }
    }

    fn network(&self, outgoing: Rc<RefCell<SendQueues>>) -> Network {
        let limits = NetworkLimits {
            clients_max: self.config.clients_max,
            handshake_timeout_ns: nanoseconds(self.config.handshake_timeout),
            partial_bytes_max: self.config.partial_frames_bytes_max,
            frame_pause_ns: nanoseconds(self.config.frame_pause_max),
        };
        let budget = Arc::clone(&self.sockets);
        let mut network = Network::new(self.shard, outgoing, limits, budget, BootClock.now_ns());
        let sender = self.mailbox.sender();
        let reply =
            Arc::new(move |result| sender.force_send(MailboxMessage::HandshakeStep(result)));
        let security = self.config.security.clone();
        network.tls_context = security.map(|it| TlsContext::new(it, reply));
        network
    }

    /// Runs the shard on the calling thread until it has stopped. Returns the failure that the shard has reported, if
    /// any.
    fn run<F, M>(
        self,
        choice: DriverChoice,
        shards: Shards<C>,
        make_shard: F,
    ) -> Result<Option<Code>, RuntimeError>
    where
        F: FnOnce(CoreEnvironment) -> M,
        M: Future<Output = Result<C, RuntimeError>> + 'static,
    {
        let shard = self.shard.number();
        if let Some(placement) = self.config.shards.get(usize::from(shard)) {
            placement
                .pin_this_thread()
                .map_err(|error| RuntimeError::ShardThread {
                    shard,
                    reason: format!("{placement:?}: {error}"),
                })?;
        }
        let (ring, epoll_reason) =
            choice.ring(self.config.receive_buffers, &self.file_options())?;
        let counters = shards.counters_of(self.shard);
        let io = ColdIo::new();
        let _tasks = SpawnedTasksGuard(Rc::clone(&io));
        let (scheduler, budget) = (Arc::clone(&self.scheduler), self.config.disk_budget.clone());
        let disk = RingDisk::new(Rc::clone(&io), scheduler, budget, self.config.access);
        let outgoing = SendQueues::new(BacklogLimits {
            client_bytes_max: self.config.client_backlog_bytes_max,
            clients_bytes_max: self.config.total_backlog_bytes_max,
        });
        let startup: StartupResult<C> = Rc::new(RefCell::new(None));
        let core = make_shard(CoreEnvironment {
            shard: self.shard,
            shard_count: u16::try_from(self.config.shards.len()).expect("shards are cores"),
            address: self.address,
            disk: disk.clone(),
            outbox: RingOutbox::new(Rc::clone(&outgoing)),
            clock: BootClock,
            epoll_reason,
            counters: Arc::clone(&counters),
        });
        let startup_slot = Rc::clone(&startup);
        io.spawn(Box::pin(async move {
            let result = core.await;
            *startup_slot.borrow_mut() = Some(result);
        }));
        let network = self.network(outgoing);
        let parts = LoopParts {
            ring,
            io,
            disk,
            network,
            shard: self.shard,
            listener: Rc::new(self.listener),
            mailbox: self.mailbox,
            blocking_threads: self.blocking_threads,
            startup,
            counters,
            shards,
        };
        let core = tasks::run(CoreLoop::new(parts, self.config.poll))?;
        Ok(core.and_then(|core| core.failure()))
    }
}

/// A guard that the shard's thread holds until it ends. Dropping the guard drops the background tasks that were spawned
/// but never started.
struct SpawnedTasksGuard(Rc<ColdIo>);

impl Drop for SpawnedTasksGuard {
    fn drop(&mut self) {
        self.0.abandon_spawned();
    }
}

/// Converts the panic payload of a shard's thread into an error.
fn panic_error(shard: u16, panic: &(dyn Any + Send)) -> RuntimeError {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    RuntimeError::Panicked {
        shard,
        message: text.unwrap_or_else(|| "no message".to_owned()),
    }
}

fn kernel_error(what: &'static str) -> impl Fn(std::io::Error) -> RuntimeError {
    move |source| RuntimeError::Kernel { what, source }
}

#[cfg(test)]
#[path = "executor_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "executor_tests.rs"]
#[allow(
    clippy::duplicate_mod,
    reason = "the same tests, with the other driver"
)]
mod epoll_tests;
