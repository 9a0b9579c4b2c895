//! The state of a virtual disk: its files and names, the writes under way, the time, and the planned faults.

use crate::disk::contents::Contents;
use crate::disk::fault::{Fault, FaultPlan, Loss};
use crate::disk::flight::{Completion, Ending, Flight};
use crate::disk::names::{FileId, Names};
use crate::disk::options::DiskOptions;
use crate::disk::tasks::Task;
use margay_engine::limits::MemoryUse;
use margay_engine::storage::DiskBudget;
use margay_engine::storage::FileAccess;
use margay_types::Random;
use std::cell::RefCell;
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The state of one disk, over all its lives.
pub(crate) struct State {
    pub(crate) options: DiskOptions,
    pub(crate) life: u64,
    pub(crate) is_dead: bool,
    pub(crate) plan: FaultPlan,
    pub(crate) operation_count: u64,
    pub(crate) now: Duration,
    pub(crate) names: Names,
    pub(crate) files: Vec<Contents>,
    pub(crate) flights: Vec<Flight>,
    pub(crate) spawned: Vec<Task>,
    waiting: Vec<(Duration, Waker)>,
    write_count: u64,
    pub(crate) written_bytes: u64,
    pub(crate) busy_shards: u32,
    /// The limits that its node was told.
    pub(crate) budget: Option<Arc<DiskBudget>>,
    pub(crate) memory: Option<MemoryUse>,
    random: Random,
}

impl State {
    pub(crate) fn new(options: DiskOptions) -> Self {
        assert!(
            options.latency_min <= options.latency_max,
            "latencies {options:?} are reversed"
        );
        assert!(options.sector_bytes > 0, "a sector holds something");
        Self {
            options,
            life: 1,
            is_dead: false,
            plan: FaultPlan::none(),
            operation_count: 0,
            now: Duration::ZERO,
            names: Names::default(),
            files: Vec::new(),
            flights: Vec::new(),
            spawned: Vec::new(),
            waiting: Vec::new(),
            write_count: 0,
            written_bytes: 0,
            busy_shards: 0,
            budget: None,
            memory: None,
            random: Random::new(options.seed),
        }
    }

    pub(crate) fn fork(&self) -> Self {
        Self {
            plan: self.plan.clone(),
            names: self.names.clone(),
            files: self.files.clone(),
            flights: self.flights.clone(),
            spawned: Vec::new(),
            waiting: Vec::new(),
            random: self.random.clone(),
            budget: self.budget.clone(),
            ..*self
        }
    }

    /// Counts an operation. Fails if this life is over, or ends with this operation.
    pub(crate) fn begin(&mut self, life: u64) -> io::Result<Option<Fault>> {
        let fault = self.count(life)?;
        if self.is_dead {
            Err(power_is_off())
        } else {
            Ok(fault)
        }
    }

    /// Counts an operation that writes. It does not fail if the power goes off during it, because parts of the write
    /// may still arrive.
    pub(crate) fn begin_write(&mut self, life: u64) -> io::Result<Option<Fault>> {
        self.count(life)
    }

    fn count(&mut self, life: u64) -> io::Result<Option<Fault>> {
        if self.is_dead || self.life != life {
            return Err(power_is_off());
        }
        let fault = self.plan.fault(self.operation_count);
        self.operation_count += 1;
        if fault == Some(Fault::Crash) {
            self.is_dead = true;
            let waiting = std::mem::take(&mut self.waiting);
            waiting.into_iter().for_each(|(_, waker)| waker.wake());
        }
        Ok(fault)
    }

    /// When an operation that begins now will end.
    pub(crate) fn due(&mut self, fault: Option<Fault>) -> Duration {
        let DiskOptions {
            latency_min,
            latency_max,
            ..
        } = self.options;
        let span = u64::try_from((latency_max - latency_min).as_nanos()).unwrap_or(u64::MAX - 1);
        let slow = match fault {
            Some(Fault::Slow(longer)) => longer,
            _ => Duration::ZERO,
        };
        let drawn = if span == 0 {
            0
        } else {
            self.random.below(span + 1)
        };
        self.now + latency_min + slow + Duration::from_nanos(drawn)
    }

    /// Starts a write, and says how it will end.
    pub(crate) fn start_write(
        &mut self,
        file: FileId,
        offset_bytes: u64,
        bytes: &[u8],
        fault: Option<Fault>,
    ) -> Ending {
        let (offset, reported) = (bytes_in(offset_bytes), bytes.len());
        let growth = (offset + reported).saturating_sub(self.files[file.0].size_bytes());
        if growth as u64 > self.free_bytes() {
            return Ending::Fails(io::ErrorKind::StorageFull);
        }
        let (offset, bytes) = match fault {
            Some(Fault::Full) => return Ending::Fails(io::ErrorKind::StorageFull),
            Some(Fault::Lost) => return Ending::Vanishes { reported },
            Some(Fault::Short(count)) => (offset, &bytes[..count.min(reported)]),
            Some(Fault::Misdirected(further)) => (offset + bytes_in(further), bytes),
            Some(Fault::Crash | Fault::Error | Fault::Slow(_)) | None => (offset, bytes),
        };
        self.write_count += 1;
        self.written_bytes += bytes.len() as u64;
        let number = self.write_count;
        self.files[file.0].begin_write(number, offset, bytes.to_vec());
        if fault == Some(Fault::Error) && self.options.access == FileAccess::Buffered {
            self.files[file.0].finish_write(number);
            self.files[file.0].fail_sync();
        }
        match fault {
            Some(Fault::Error) => Ending::Fails(io::ErrorKind::Other),
            Some(Fault::Short(_)) => Ending::Reaches {
                file,
                number,
                reported: bytes.len(),
            },
            _ => Ending::Reaches {
                file,
                number,
                reported,
            },
        }
    }

    /// Ends a write that is not durable.
    pub(crate) fn finish_write(&mut self, ending: Ending) -> io::Result<usize> {
        match ending {
            Ending::Reaches {
                file,
                number,
                reported,
            } => {
                self.files[file.0].finish_write(number);
                Ok(reported)
            }
            Ending::Vanishes { reported } => Ok(reported),
            Ending::Fails(kind) => Err(kind.into()),
        }
    }

    pub(crate) fn take_completions(&mut self) -> Vec<Completion> {
        if self.is_dead {
            return Vec::new();
        }
        let (mut ended, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.flights)
            .into_iter()
            .partition(|it| it.due <= self.now);
        self.flights = rest;
        ended.sort_by_key(|flight| flight.due);
        ended.into_iter().map(|flight| self.land(flight)).collect()
    }

    fn land(&mut self, flight: Flight) -> Completion {
        let result = match flight.ending {
            Ending::Reaches {
                file,
                number,
                reported,
            } => {
                self.files[file.0].finish_durable(number);
                Ok(reported)
            }
            Ending::Vanishes { reported } => Ok(reported),
            Ending::Fails(kind) => Err(kind.into()),
        };
        Completion {
            shard: flight.shard,
            token: flight.token,
            result,
        }
    }

    pub(crate) fn create_file(&mut self, path: &Path) -> io::Result<FileId> {
        let id = FileId(self.files.len());
        self.names.create_file(path, id)?;
        self.files.push(Contents::new(self.options.sector_bytes));
        Ok(id)
    }

    pub(crate) fn grow(&mut self, file: FileId, size_bytes: u64) -> io::Result<()> {
        if !self.options.can_allocate {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let growth = size_bytes.saturating_sub(self.files[file.0].size_bytes() as u64);
        if growth > self.free_bytes() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.files[file.0].extend(bytes_in(size_bytes));
        Ok(())
    }

    /// Makes a range read as zeros. A power cut may bring some of the old bytes back.
    pub(crate) fn punch(&mut self, file: FileId, offset: usize, size: usize) {
        self.write_count += 1;
        let contents = &mut self.files[file.0];
        contents.begin_write(self.write_count, offset, vec![0; size]);
        contents.finish_write(self.write_count);
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        self.options
            .capacity_bytes
            .saturating_sub(self.used_bytes())
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        let files = self.names.files();
        let sizes = files.map(|FileId(at)| self.files[at].size_bytes() as u64);
        sizes.sum()
    }

    pub(crate) fn advance(&mut self, now: Duration) -> Vec<Waker> {
        assert!(
            now >= self.now,
            "time goes back from {:?} to {now:?}",
            self.now
        );
        self.now = now;
        let (ready, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(due, _)| *due <= now);
        self.waiting = waiting;
        ready.into_iter().map(|(_, waker)| waker).collect()
    }

    pub(crate) fn next_event(&self) -> Option<Duration> {
        let flights = self.flights.iter().map(|flight| flight.due);
        flights.chain(self.next_timer()).min()
    }

    /// When the next waiting future can go on.
    pub(crate) fn next_timer(&self) -> Option<Duration> {
        self.waiting.iter().map(|(due, _)| *due).min()
    }

    pub(crate) fn crash(&mut self, loss: &Loss) {
        let mut judge = loss.judge();
        self.names.crash(&mut judge);
        for contents in &mut self.files {
            contents.crash(&mut judge);
        }
        self.end_life();
    }

    /// Ends the process. The power stays on, so writes in flight reach the cache.
    pub(crate) fn kill(&mut self) {
        for flight in std::mem::take(&mut self.flights) {
            let _unheard = self.finish_write(flight.ending);
        }
        self.end_life();
    }

    fn end_life(&mut self) {
        self.life += 1;
        self.is_dead = false;
        self.plan = FaultPlan::none();
        self.operation_count = 0;
        self.flights.clear();
        self.spawned.clear();
        self.waiting.clear();
    }
}

/// Waits until the disk's clock reaches `due`, or the life is over.
pub(crate) struct Wait {
    pub(crate) state: Rc<RefCell<State>>,
    pub(crate) due: Duration,
}

impl Future for Wait {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.borrow_mut();
        if state.is_dead || state.now >= self.due {
            return Poll::Ready(());
        }
        state.waiting.push((self.due, context.waker().clone()));
        Poll::Pending
    }
}

/// The error of every operation after the end of its life.
pub(crate) fn power_is_off() -> io::Error {
    io::Error::other("the power is off")
}

/// Offsets fit into `usize`, because the files are kept in memory.
pub(crate) fn bytes_in(offset_bytes: u64) -> usize {
    usize::try_from(offset_bytes).expect("files of a virtual disk fit in memory")
}
