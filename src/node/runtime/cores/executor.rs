//! Starts the shards of a server, each on a thread and an executor of its own, and waits for them.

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
use crate::runtime::host::placement::{ShardPlacement, avoid_shard_cores};
use crate::runtime::host::resource_limits;
use crate::runtime::host::signal::Signals;
use crate::runtime::kernel::buffers::ReceiveBufferSizes;
use crate::runtime::kernel::files::FileOptions;
use crate::runtime::kernel::listener;
use crate::runtime::limits::{
    CLIENT_BACKLOG_BYTES_MAX, CLIENT_BACKLOGS_BYTES_MAX, FRAME_PAUSE_MAX, HANDSHAKE_TIMEOUT,
    MAILBOX_MESSAGES_MAX, PARTIAL_FRAMES_BYTES_MAX,
};
use crate::runtime::loop_counters::LoopCounters;
use crate::runtime::mailbox::{Mailbox, MailboxSender};
use crate::runtime::security::Security;
use crate::runtime::sockets::network::{Network, NetworkLimits};
use crate::runtime::sockets::outbox::{BacklogLimits, RingOutbox, SendQueues};
use crate::runtime::sockets::tls::TlsContext;
use margay_engine::codes::Code;
use margay_engine::shard::Clock;
use margay_engine::storage::{BackgroundIoBudgets, DiskBudget, FileAccess};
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
    /// One shard for each.
    pub shards: Vec<ShardPlacement>,
    /// The address of the node. With port 0 the kernel chooses the port.
    pub listen: SocketAddr,
    /// The I/O driver that is wanted.
    pub driver: Driver,
    /// Whether files go through the page cache.
    pub access: FileAccess,
    /// Batches that each log writes at once.
    pub writes_in_flight: usize,
    /// The limits of the disk.
    pub disk_budget: Option<Arc<DiskBudget>>,
    /// For how long a shard polls after its last work.
    pub poll: Duration,
    /// Receive buffers of each shard.
    pub receive_buffers: ReceiveBufferSizes,
    /// Clients of each shard at most; the descriptor limit may allow fewer.
    pub clients_max: usize,
    /// Bytes that may wait for one client before large answers wait in the shard.
    pub client_backlog_bytes_max: u64,
    /// Bytes that may wait for all clients of a shard.
    pub client_backlogs_bytes_max: u64,
    /// Bytes of frames of clients that have begun and not ended, for each shard.
    pub partial_frames_bytes_max: usize,
    /// The longest pause within an unfinished frame.
    pub frame_pause: Duration,
    /// Time for a hello.
    pub handshake_timeout: Duration,
    /// The lock of the data directory. The kernel keeps it until the I/O of all shards has completed.
    pub directory_lock: Option<Arc<OwnedFd>>,
    /// `None` without TLS.
    pub security: Option<Arc<Security>>,
}

impl ExecutorConfig {
    /// The usual numbers for shards placed so.
    #[must_use]
    pub fn new(shards: Vec<ShardPlacement>, listen: SocketAddr) -> Self {
        Self {
            shards,
            listen,
            driver: Driver::Auto,
            access: FileAccess::Direct,
            writes_in_flight: margay_engine::limits::WRITES_IN_FLIGHT,
            disk_budget: None,
            poll: Duration::ZERO,
            receive_buffers: ReceiveBufferSizes::DEFAULT,
            clients_max: crate::runtime::limits::CLIENTS_MAX,
            client_backlog_bytes_max: CLIENT_BACKLOG_BYTES_MAX,
            client_backlogs_bytes_max: CLIENT_BACKLOGS_BYTES_MAX,
            partial_frames_bytes_max: PARTIAL_FRAMES_BYTES_MAX,
            frame_pause: FRAME_PAUSE_MAX,
            handshake_timeout: HANDSHAKE_TIMEOUT,
            directory_lock: None,
            security: None,
        }
    }
}

/// What a shard gets from the runtime: its disk, its sockets, its clock and its place in the node.
#[derive(Clone)]
pub struct CoreEnvironment {
    /// The shard's number.
    pub shard: ShardId,
    /// Number of shards on the node.
    pub shard_count: u16,
    /// The address that the node listens on.
    pub address: SocketAddr,
    /// Its disk; recovery may use it at once.
    pub disk: RingDisk,
    /// Sends to clients, peers and other shards.
    pub outbox: RingOutbox,
    /// The clock of the machine.
    pub clock: BootClock,
    /// Why the node does not use io_uring; `None` if it does.
    pub epoll_because: Option<String>,
    /// Counters of the loop.
    pub counters: Arc<LoopCounters>,
}

/// How a server ended, if the runtime itself did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit {
    /// The reason if a shard stopped by itself; `None` if all were told to stop.
    pub failure: Option<Code>,
}

/// A running server.
pub struct Executor<C> {
    address: SocketAddr,
    senders: Vec<MailboxSender<MailboxMessage<C>>>,
    counters: Vec<Arc<LoopCounters>>,
    threads: Vec<JoinHandle<Result<Option<Code>, RuntimeError>>>,
    files_thread: JoinHandle<()>,
    shutdown: ShutdownWatch,
}

/// Everything that is moved to the thread of a shard.
struct ShardLaunch<C> {
    config: ExecutorConfig,
    shard: ShardId,
    address: SocketAddr,
    listener: OwnedFd,
    budgets: Option<Arc<BackgroundIoBudgets>>,
    mailbox: Mailbox<MailboxMessage<C>>,
    blocking_threads: BlockingThreads<MailboxMessage<C>>,
}

impl<C: Core + 'static> Executor<C> {
    /// Binds the port and starts the threads. `make_core` creates each shard on its own thread. Returns when the
    /// threads run; recovery may take longer, and connections are accepted only after it.
    ///
    /// # Errors
    /// If the operating system refuses something that a server needs: see [`RuntimeError`].
    pub fn start<F, M>(
        config: ExecutorConfig,
        signals: Option<&Signals>,
        make_core: F,
    ) -> Result<Self, RuntimeError>
    where
        F: Fn(CoreEnvironment) -> M + Clone + Send + 'static,
        M: Future<Output = Result<C, RuntimeError>> + 'static,
    {
        assert!(!config.shards.is_empty(), "a server has at least one shard");
        let limits = resource_limits::process_limits();
        let shares = resource_limits::descriptor_shares(limits, config.shards.len())?;
        let clients_max = shares.clients_max.min(config.clients_max);
        let config = ExecutorConfig {
            clients_max,
            ..config
        };
        let listener = listener::bind(config.listen)?;
        let address = listener::local_address(&listener).map_err(kernel_error("read the port"))?;
        let (blocking_threads, files_thread) =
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
            files_thread,
            shutdown,
        };
        let mut launches = Vec::new();
        let budgets = (config.shards.len() > 1).then(Arc::default);
        for number in 0..u16::try_from(config.shards.len()).expect("shards are cores") {
            let start = ShardLaunch {
                config: config.clone(),
                shard: ShardId::new(number),
                address,
                listener: listener
                    .try_clone()
                    .map_err(kernel_error("share the port"))?,
                budgets: budgets.clone(),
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
                start.spawn(guard, choice.clone(), executor.shards(), make_core.clone())?;
            executor.threads.push(thread);
        }
        if let Some(reason) = choice.wait()?.filter(|_| config.driver == Driver::Auto) {
            tracing::warn!(code = %Code::IoUringUnavailable, reason, "no io_uring: using epoll and threads");
        }
        Ok(executor)
    }

    /// The address that the node listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// A way to reach the shards from other threads.
    #[must_use]
    pub fn shards(&self) -> Shards<C> {
        Shards::new(&self.senders, &self.counters)
    }

    /// Waits until all shards have stopped. A signal asks them to, and so does the end of any of them.
    ///
    /// A shard that has not ended 15 seconds later is left behind, and the caller should end the process.
    ///
    /// # Errors
    /// The first failure of a shard.
    pub fn wait(self) -> Result<Exit, RuntimeError> {
        let deadline = self.shutdown.wait_for_stop();
        self.shards().stop();
        let deadline = deadline.map_err(kernel_error("wait for signals"))?;
        let mut ended = Ok(Exit { failure: None });
        for (number, thread) in (0..).zip(self.threads) {
            if !deadline.wait_until(&self.counters, || self.shutdown.has_ended(number)) {
                tracing::error!(code = %Code::StopTooLong, "shard {number} hangs: the node ends without it");
                continue;
            }
            let result = thread
                .join()
                .unwrap_or_else(|panic| Err(panic_error(number, &*panic)));
            match (result, &ended) {
                (Ok(failure), Ok(Exit { failure: None })) => ended = Ok(Exit { failure }),
                (Err(error), Ok(_)) => ended = Err(error),
                (Ok(_), Ok(_)) | (_, Err(_)) => {}
            }
        }
        // A shard that hangs keeps the helper, too, and a disk that hangs may hold it.
        if !deadline.wait_until(&self.counters, || self.files_thread.is_finished()) {
            return ended;
        }
        self.files_thread.join().map_err(|_| RuntimeError::Kernel {
            what: "end the helper thread",
            source: std::io::Error::other("it panicked"),
        })?;
        ended
    }
}

impl<C: Core + 'static> ShardLaunch<C> {
    fn spawn<F, M>(
        self,
        guard: ShardGuard<C>,
        choice: DriverChoice,
        shards: Shards<C>,
        make_core: F,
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
                self.run(choice, shards, make_core)
            })
            .map_err(|error| RuntimeError::Executor {
                shard,
                reason: error.to_string(),
            })
    }

    fn file_options(&self) -> FileOptions {
        FileOptions {
            access: self.config.access,
            // The witness of an idle log is written beside the batches.
            writes_max: self.config.writes_in_flight + 1,
            directory_lock: self.config.directory_lock.clone(),
            unpin: || avoid_shard_cores(&[]),
        }
    }

    fn network(&self, outgoing: Rc<RefCell<SendQueues>>) -> Network {
        let limits = NetworkLimits {
            clients_max: self.config.clients_max,
            handshake_timeout_ns: nanoseconds(self.config.handshake_timeout),
            partial_bytes_max: self.config.partial_frames_bytes_max,
            frame_pause_ns: nanoseconds(self.config.frame_pause),
        };
        let mut network = Network::new(self.shard, outgoing, limits, BootClock.now_ns());
        let sender = self.mailbox.sender();
        let reply =
            Arc::new(move |result| sender.force_send(MailboxMessage::HandshakeStep(result)));
        let security = self.config.security.clone();
        network.tls_context = security.map(|it| TlsContext::new(it, reply));
        network
    }

    fn run<F, M>(
        self,
        choice: DriverChoice,
        shards: Shards<C>,
        make_core: F,
    ) -> Result<Option<Code>, RuntimeError>
    where
        F: FnOnce(CoreEnvironment) -> M,
        M: Future<Output = Result<C, RuntimeError>> + 'static,
    {
        let shard = self.shard.number();
        if let Some(placement) = self.config.shards.get(usize::from(shard)) {
            placement
                .pin_this_thread()
                .map_err(|error| RuntimeError::Executor {
                    shard,
                    reason: format!("{placement:?}: {error}"),
                })?;
        }
        let (ring, epoll_because) =
            choice.ring(self.config.receive_buffers, &self.file_options())?;
        let counters = shards.counters_of(self.shard);
        let io = ColdIo::new();
        let _tasks = SpawnedTasksGuard(Rc::clone(&io));
        let (budgets, budget) = (self.budgets.clone(), self.config.disk_budget.clone());
        let disk = RingDisk::new(Rc::clone(&io), budgets, budget, self.config.access);
        let outgoing = SendQueues::new(BacklogLimits {
            client_bytes_max: self.config.client_backlog_bytes_max,
            clients_bytes_max: self.config.client_backlogs_bytes_max,
        });
        let startup: StartupResult<C> = Rc::new(RefCell::new(None));
        let core = make_core(CoreEnvironment {
            shard: self.shard,
            shard_count: u16::try_from(self.config.shards.len()).expect("shards are cores"),
            address: self.address,
            disk: disk.clone(),
            outbox: RingOutbox::new(Rc::clone(&outgoing)),
            clock: BootClock,
            epoll_because,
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

/// The cold work of a core, which ends with its thread.
struct SpawnedTasksGuard(Rc<ColdIo>);

impl Drop for SpawnedTasksGuard {
    fn drop(&mut self) {
        self.0.abandon_spawned();
    }
}

/// Why the thread of a shard failed.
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
