//! Runs blocking calls on background threads, so that the calls do not block the event loops of the shards (the
//! per-core threads).
//!
//! A shard sends a `Job`, and later receives a `JobAnswer` in its mailbox. The threads have these names:
//!
//! * `helper` lists directories, reads the free disk space, and starts the `aside` threads.
//! * Each `aside` thread runs one long computation.
//! * `names` passes DNS lookups on to the resolver threads.
//! * Each `name` thread is the resolver thread for one `host:port`.
//!
//! A DNS lookup may take half a minute to time out. With a separate thread for each `host:port`, a slow lookup delays
//! neither file operations nor the lookups of other peers.

use crate::runtime::clock::BootClock;
use crate::runtime::kernel::priority;
use crate::runtime::mailbox::MailboxSender;
use crate::runtime::slots::Key;
use margay_engine::shard::Clock;
use margay_engine::storage::BlockingJob;
use rustix::fs::{CWD, Dir, Mode, OFlags, openat, statvfs};
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::JoinHandle;

/// The maximum number of jobs in the queue of one thread. Further jobs fail and can be retried later.
/// Test: `a_full_queue_refuses_jobs_until_one_is_taken`.
const JOBS_MAX: usize = 1024;

/// The limit on resolver threads, which is meant to exceed the number of nodes in a cluster. If one more thread is
/// needed, the queues of all resolver threads are closed. Those threads no longer count: they finish their queued jobs
/// and exit, while new threads are started on demand.
const RESOLVER_THREADS_MAX: usize = 256;

/// A call that may block.
pub(crate) enum Job {
    /// Resolves `host:port` to a socket address.
    Resolve(String),
    /// Lists the files of a directory.
    List(PathBuf),
    /// Reads the free space of the file system that contains the path.
    FreeBytes(PathBuf),
    /// Starts a long computation on a new thread.
    Blocking(BlockingJob),
}

impl fmt::Debug for Job {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resolve(address) => write!(formatter, "resolve {address}"),
            Self::List(path) => write!(formatter, "list {}", path.display()),
            Self::FreeBytes(path) => write!(formatter, "read the free space of {}", path.display()),
            Self::Blocking(_) => formatter.write_str("compute"),
        }
    }
}

/// The result of a `Job`.
#[derive(Debug)]
pub(crate) enum JobAnswer {
    /// One of the addresses of the host.
    Resolved(io::Result<SocketAddr>),
    /// The names of the directory's entries, including subdirectories, sorted.
    Listed(io::Result<Vec<String>>),
    /// The free space in bytes.
    FreeBytes(io::Result<u64>),
    /// The result of starting the thread for a computation. The computation itself may still be running.
    Spawned(io::Result<()>),
}

/// A job in the queue of a background thread. The answer is sent to `answer_to`, together with `key`, by which the
/// shard matches the answer to the job.
struct JobRequest<T> {
    job: Job,
    requested_ns: u64,
    key: Key,
    answer_to: MailboxSender<T>,
}

/// A handle through which a shard sends jobs to the background threads. The threads exit when the last handle has been
/// dropped and they have finished their jobs. `T` is the type of the messages in a shard's mailbox.
pub(crate) struct BlockingThreads<T> {
    /// The queue of the `helper` thread, for file operations and also for computations.
    files: SyncSender<JobRequest<T>>,
    /// The queue of the thread that passes lookups on to the resolver threads.
    lookups: SyncSender<JobRequest<T>>,
}

impl<T> Clone for BlockingThreads<T> {
    fn clone(&self) -> Self {
        Self {
            files: self.files.clone(),
            lookups: self.lookups.clone(),
        }
    }
}

impl<T: From<(Key, JobAnswer)> + Send + 'static> BlockingThreads<T> {
    /// Starts the `helper` and `names` threads. Also returns the join handle of the `helper` thread, which the caller
    /// joins at shutdown.
    ///
    /// The resolver threads are not joined. A lookup cannot be interrupted and has no side effects, and a slow DNS
    /// server must not delay the shutdown.
    pub(crate) fn start() -> io::Result<(Self, JoinHandle<()>)> {
        let (files, files_thread) = thread("helper", run)?;
        let (lookups, _) = thread("names", dispatch_lookups)?;
        Ok((Self { files, lookups }, files_thread))
    }

    /// Queues a job for the thread that handles its kind.
    ///
    /// # Errors
    /// Returns the job if the thread's queue is full, or if the thread has exited.
    pub(crate) fn send(&self, job: Job, key: Key, answer_to: MailboxSender<T>) -> Result<(), Job> {
        let request = JobRequest {
            job,
            requested_ns: BootClock.now_ns(),
            key,
            answer_to,
        };
        let thread = match request.job {
            Job::Resolve(_) => &self.lookups,
            Job::List(_) | Job::FreeBytes(_) | Job::Blocking(_) => &self.files,
        };
        thread.try_send(request).map_err(|full| match full {
            TrySendError::Full(request) | TrySendError::Disconnected(request) => request.job,
        })
    }
}

impl Job {
    /// Runs the job on the calling thread. `requested_ns` is the time at which the job was sent. `names` is the calling
    /// thread's cache of DNS lookups.
    fn run(self, names: &mut LookupCache, requested_ns: u64) -> JobAnswer {
        match self {
            Self::Resolve(address) => JobAnswer::Resolved(names.resolve(&address, requested_ns)),
            Self::List(path) => JobAnswer::Listed(list(&path)),
            Self::FreeBytes(path) => JobAnswer::FreeBytes(free_bytes(&path)),
            Self::Blocking(work) => JobAnswer::Spawned(spawn_blocking(work)),
        }
    }

    /// Returns the `EAGAIN` answer for a job that could not be queued.
    pub(crate) fn busy_answer(&self) -> JobAnswer {
        let error = || io::Error::from_raw_os_error(libc::EAGAIN);
        match self {
            Self::Resolve(_) => JobAnswer::Resolved(Err(error())),
            Self::List(_) => JobAnswer::Listed(Err(error())),
            Self::FreeBytes(_) => JobAnswer::FreeBytes(Err(error())),
            Self::Blocking(_) => JobAnswer::Spawned(Err(error())),
        }
    }
}

/// Runs `work` on a new thread. Called on the `helper` thread, because a thread that a shard spawned would inherit the
/// shard's CPU affinity.
fn spawn_blocking(work: BlockingJob) -> io::Result<()> {
    let thread = std::thread::Builder::new().name("aside".to_owned());
    thread.spawn(move || {
        priority::run_as_batch();
        work();
    })?;
    Ok(())
}

/// The sender for a background thread's job queue, and the thread's join handle.
type JobThread<T> = (SyncSender<JobRequest<T>>, JoinHandle<()>);

/// Starts a thread with a new job queue. The thread calls `run` with the receiving end of the queue.
fn thread<T>(name: &str, run: fn(&Receiver<JobRequest<T>>)) -> io::Result<JobThread<T>>
where
    T: From<(Key, JobAnswer)> + Send + 'static,
{
    let (requests, receiver) = sync_channel(JOBS_MAX);
    let thread = std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || run(&receiver))?;
    Ok((requests, thread))
}

/// Forwards each lookup to the resolver thread for its `host:port`, and starts that thread if necessary.
fn dispatch_lookups<T: From<(Key, JobAnswer)> + Send + 'static>(
    requests: &Receiver<JobRequest<T>>,
) {
    let mut threads = BTreeMap::new();
    while let Ok(request) = requests.recv() {
        let Job::Resolve(name) = &request.job else {
            panic!("this thread only takes names, not: {:?}", request.job);
        };
        if !threads.contains_key(name) {
            if threads.len() >= RESOLVER_THREADS_MAX {
                threads.clear();
            }
            if let Ok((thread, _)) = thread("name", run) {
                threads.insert(name.clone(), thread);
            }
        }
        let sent = match threads.get(name) {
            Some(thread) => thread.try_send(request).map_err(|full| match full {
                TrySendError::Full(request) | TrySendError::Disconnected(request) => request,
            }),
            None => Err(request),
        };
        if let Err(request) = sent {
            let answer = request.job.busy_answer();
            request.answer_to.force_send(T::from((request.key, answer)));
        }
    }
}

/// Runs the queued jobs in order and sends their answers, until the queue is closed.
fn run<T: From<(Key, JobAnswer)>>(requests: &Receiver<JobRequest<T>>) {
    let mut names = LookupCache::default();
    while let Ok(request) = requests.recv() {
        let answer = request.job.run(&mut names, request.requested_ns);
        request.answer_to.force_send(T::from((request.key, answer)));
    }
}

/// Recent lookup results. One result also answers the requests that were queued while its lookup ran.
///
/// When a peer goes down, all shards of the node resolve its name at the same time. If the DNS server is unreachable,
/// each lookup runs into a timeout. Without this cache, the last of eight shards would wait for eight timeouts in a
/// row.
#[derive(Default)]
struct LookupCache(BTreeMap<String, CachedLookup>);

/// The result of a lookup, and the time at which the lookup finished.
struct CachedLookup {
    finished_ns: u64,
    found: Result<SocketAddr, (io::ErrorKind, String)>,
}

impl LookupCache {
    /// Returns the result of a lookup that finished at or after `requested_ns`. If there is none, performs a new
    /// lookup.
    fn resolve(&mut self, address: &str, requested_ns: u64) -> io::Result<SocketAddr> {
        self.resolve_with(resolve, address, requested_ns)
    }

    /// Implements `resolve`. Tests pass their own `look_up` function.
    fn resolve_with(
        &mut self,
        look_up: impl FnOnce(&str) -> io::Result<SocketAddr>,
        address: &str,
        requested_ns: u64,
    ) -> io::Result<SocketAddr> {
        // Results that are too old for this request are also too old for the requests queued after it.
        self.0
            .retain(|_, cached| cached.finished_ns >= requested_ns);
        if let Some(cached) = self.0.get(address) {
            let found = cached.found.clone();
            return found.map_err(|(kind, text)| io::Error::new(kind, text));
        }
        let found = look_up(address);
        let cached = CachedLookup {
            finished_ns: BootClock.now_ns(),
            found: match &found {
                Ok(address) => Ok(*address),
                Err(error) => Err((error.kind(), error.to_string())),
            },
        };
        self.0.insert(address.to_owned(), cached);
        found
    }
}

/// Resolves `host:port`. Returns the first IPv4 address, or else the first address of any kind. IPv4 is preferred
/// because `localhost` resolves to `::1` first on many hosts, but a server may listen only on `0.0.0.0`.
fn resolve(address: &str) -> io::Result<SocketAddr> {
    #[cfg(test)]
    if address == tests::SLOW_ADDRESS {
        std::thread::sleep(std::time::Duration::from_secs(3));
    }
    let found = super::look_up::look_up(address)?;
    let preferred = found
        .iter()
        .find(|address| address.is_ipv4())
        .or(found.first());
    let no_address = || io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    preferred.copied().ok_or_else(no_address)
}

fn list(path: &Path) -> io::Result<Vec<String>> {
    let directory = openat(
        CWD,
        path,
        OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    let mut names = Vec::new();
    for entry in Dir::read_from(&directory)? {
        // Skip names that are not UTF-8. Margay does not create such files.
        if let Ok(name) = entry?.file_name().to_str()
            && name != "."
            && name != ".."
        {
            names.push(name.to_owned());
        }
    }
    names.sort_unstable();
    Ok(names)
}

fn free_bytes(path: &Path) -> io::Result<u64> {
    let found = statvfs(path)?;
    // A file system without a size, such as ramfs, reports zero blocks. Only memory limits it, so report the host's
    // total RAM.
    if found.f_blocks == 0 {
        let host = rustix::system::sysinfo();
        return Ok(host.totalram.saturating_mul(host.mem_unit.into()));
    }
    Ok(found.f_bavail.saturating_mul(found.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::mailbox::Mailbox;
    use crate::runtime::slots::Slots;
    use core::assert_matches;

    #[test]
    fn a_listing_is_sorted_and_omits_dot_entries() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["b", "a"] {
            std::fs::write(directory.path().join(name), "").unwrap();
        }
        assert_eq!(list(directory.path()).unwrap(), ["a", "b"]);
        assert!(free_bytes(directory.path()).unwrap() > 0);
    }

    /// No thread reads the queue of lookups, which simulates a DNS server that does not answer.
    #[test]
    fn a_slow_lookup_delays_no_file_job() {
        let (files, thread) = thread("helper", run).unwrap();
        let (lookups, _unread_lookups) = sync_channel(JOBS_MAX);
        let helper = BlockingThreads::<TestMessage> { files, lookups };
        let key = Slots::new().insert(());
        let files = Mailbox::new(1).unwrap();
        let name = Job::Resolve("127.0.0.1:1".to_owned());
        helper.send(name, key, files.sender()).unwrap();
        let list = Job::List(PathBuf::from("."));
        helper.send(list, key, files.sender()).unwrap();
        let answer = loop {
            match files.take() {
                Some(TestMessage(answer)) => break answer,
                None => std::thread::yield_now(),
            }
        };
        assert_matches!(answer, JobAnswer::Listed(Ok(_)));
        drop(helper);
        thread.join().unwrap();
    }

    /// The full mailbox of a hung shard must not delay the answers to other shards.
    #[test]
    fn a_full_mailbox_delays_no_other_shard() {
        let (helper, thread) = BlockingThreads::<TestMessage>::start().unwrap();
        let (full, other) = (Mailbox::new(1).unwrap(), Mailbox::new(1).unwrap());
        let key = Slots::new().insert(());
        let job = || Job::FreeBytes(PathBuf::from("."));
        for _ in 0..3 {
            helper.send(job(), key, full.sender()).unwrap();
        }
        helper.send(job(), key, other.sender()).unwrap();
        while other.take().is_none() {
            std::thread::yield_now();
        }
        assert_eq!(std::iter::from_fn(|| full.take()).count(), 3);
        drop(helper);
        thread.join().unwrap();
    }

    #[test]
    fn a_full_queue_refuses_jobs_until_one_is_taken() {
        let (files, waiting) = sync_channel(JOBS_MAX);
        let helper = BlockingThreads::<TestMessage> {
            lookups: files.clone(),
            files,
        };
        let mailbox = Mailbox::new(1).unwrap();
        let key = Slots::new().insert(());
        let send = || helper.send(Job::FreeBytes(PathBuf::from(".")), key, mailbox.sender());
        for _ in 0..JOBS_MAX {
            assert!(send().is_ok());
        }
        let JobAnswer::FreeBytes(Err(error)) = send().unwrap_err().busy_answer() else {
            panic!("it asks for free bytes");
        };
        assert_eq!(error.raw_os_error(), Some(libc::EAGAIN), "{error}");
        drop(waiting.recv().unwrap());
        assert!(send().is_ok(), "there is room again");
    }

    /// An address whose lookup takes three seconds in tests.
    pub(crate) const SLOW_ADDRESS: &str = "silent:1";

    #[test]
    fn a_slow_lookup_delays_no_other_lookup() {
        let (helper, thread) = BlockingThreads::<TestMessage>::start().unwrap();
        let (slow, other) = (Mailbox::new(1).unwrap(), Mailbox::new(1).unwrap());
        let key = Slots::new().insert(());
        let job = |address: &str| Job::Resolve(address.to_owned());
        helper.send(job(SLOW_ADDRESS), key, slow.sender()).unwrap();
        helper
            .send(job("localhost:1"), key, other.sender())
            .unwrap();
        while other.take().is_none() {
            std::thread::yield_now();
        }
        assert!(slow.take().is_none(), "the other one came first");
        drop(helper);
        thread.join().unwrap();
    }

    #[test]
    fn concurrent_requests_share_one_lookup() {
        let mut names = LookupCache::default();
        let mut count = 0;
        let mut lookups_after = |requested_ns| {
            let look_up = |_: &str| {
                count += 1;
                Err(io::Error::new(io::ErrorKind::NotFound, "nobody knows"))
            };
            let error = names
                .resolve_with(look_up, "n1:1", requested_ns)
                .unwrap_err();
            assert_eq!(error.to_string(), "nobody knows");
            count
        };
        let requested_ns = BootClock.now_ns();
        assert_eq!(
            (lookups_after(requested_ns), lookups_after(requested_ns)),
            (1, 1)
        );
        assert_eq!(
            lookups_after(u64::MAX),
            2,
            "who asks later wants to know anew"
        );
    }

    /// The type of mailbox messages in these tests.
    struct TestMessage(JobAnswer);

    impl From<(Key, JobAnswer)> for TestMessage {
        fn from((_, answer): (Key, JobAnswer)) -> Self {
            Self(answer)
        }
    }

    #[test]
    fn a_numeric_address_needs_no_dns() {
        let found = resolve("127.0.0.1:7400").unwrap();
        assert_eq!(found, SocketAddr::from(([127, 0, 0, 1], 7400)));
        assert!(resolve("no port").is_err());
    }
}
