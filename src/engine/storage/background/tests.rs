//! Runs the scheduler against a model of shards that always have work, and of a disk with a given speed.

use super::*;
use crate::limits::{BACKGROUND_BYTES_PER_SECOND_MIN, CHECKPOINT_BYTES_PER_SECOND_MIN};
use crate::storage::DiskBudget;
use std::rc::Rc;
use std::sync::Arc;

const MS: u64 = 1_000_000;
const MB: u64 = 1_000_000;
const PIECE_BYTES: usize = 128 << 10;
/// The latency of a log write on a disk that is not overloaded.
const WRITE_NS: u64 = 300_000;

/// A shard that does background I/O of one class as fast as it is allowed to, but at most `demand` bytes a second.
struct Worker {
    allowance: Rc<ShardAllowance>,
    class: IoClass,
    demand: u64,
    due_ns: u64,
    bytes: u64,
}

struct Node {
    scheduler: Arc<BackgroundScheduler>,
    log: Rc<ShardAllowance>,
    workers: Vec<Worker>,
    now_ns: u64,
    /// The bytes a second that clients write, in one log write for each millisecond.
    client_rate: u64,
    /// Log writes take `overloaded_ns` in each 10 ms in which background I/O exceeds this rate.
    disk_rate: u64,
    overloaded_ns: u64,
    /// The number of times that the disk was overloaded for 10 ms.
    overloads: u64,
}

impl Node {
    fn new(budget: Option<&DiskBudget>, cap: Option<u64>) -> Self {
        let scheduler = Arc::new(BackgroundScheduler::new(budget, cap));
        Self {
            log: ShardAllowance::new(Arc::clone(&scheduler)),
            scheduler,
            workers: Vec::new(),
            now_ns: 1_000 * MS,
            client_rate: 0,
            disk_rate: u64::MAX,
            overloaded_ns: 0,
            overloads: 0,
        }
    }

    /// A node whose clients have written for a second, so that it has a baseline.
    fn busy(disk_rate: u64, overloaded_ns: u64) -> Self {
        let mut node = Self::new(None, None);
        (node.client_rate, node.disk_rate, node.overloaded_ns) = (MB, disk_rate, overloaded_ns);
        node.run(1);
        node
    }

    fn add(&mut self, count: usize, class: IoClass, demand: u64) {
        self.workers.extend((0..count).map(|_| Worker {
            allowance: ShardAllowance::new(Arc::clone(&self.scheduler)),
            class,
            demand,
            due_ns: 0,
            bytes: 0,
        }));
    }

    /// Runs for so many seconds, and returns the megabytes a second of each worker.
    fn run(&mut self, seconds: u64) -> Vec<u64> {
        self.workers.iter_mut().for_each(|it| it.bytes = 0);
        // The device absorbs bursts: it is overloaded once it is 30 ms behind.
        let mut backlog_bytes = 0;
        for _ in 0..100 * seconds {
            for _ in 0..100 {
                self.now_ns += MS / 10;
                backlog_bytes += self.step_workers();
            }
            let tick_bytes = self.disk_rate / 100;
            backlog_bytes = backlog_bytes.saturating_sub(tick_bytes).min(4 * tick_bytes);
            let is_overloaded = backlog_bytes > 3 * tick_bytes;
            self.overloads += u64::from(is_overloaded);
            let writes = if self.client_rate > 0 { 10 } else { 0 };
            let write_ns = if is_overloaded {
                self.overloaded_ns
            } else {
                WRITE_NS
            };
            self.log.at(self.now_ns).report_activity(LogActivity {
                writes,
                latency_ns: writes * write_ns,
                slowest_ns: write_ns * writes.min(1),
                bytes: self.client_rate / 100,
            });
            for worker in &self.workers {
                let io = worker.allowance.at(self.now_ns);
                io.report_activity(LogActivity::default());
            }
        }
        let rates = self.workers.iter().map(|it| it.bytes / seconds / MB);
        rates.collect()
    }

    fn step_workers(&mut self) -> u64 {
        let mut bytes = 0;
        for worker in self
            .workers
            .iter_mut()
            .filter(|it| it.due_ns <= self.now_ns)
        {
            let io = worker.allowance.at(self.now_ns);
            if worker.class == IoClass::Urgent {
                io.charge_unpaced(worker.class, PIECE_BYTES);
            } else if let Some(delay) = io.delay(worker.class) {
                worker.due_ns = self.now_ns + u64::try_from(delay.as_nanos()).unwrap();
                continue;
            } else {
                io.charge(worker.class, PIECE_BYTES);
            }
            worker.due_ns = self.now_ns + PIECE_BYTES as u64 * 1_000 * MS / worker.demand;
            worker.bytes += PIECE_BYTES as u64;
            bytes += PIECE_BYTES as u64;
        }
        bytes
    }

    fn allowance(&self) -> (u64, AllowanceLimit) {
        let status = self.log.at(self.now_ns).status();
        (status.bytes_per_second, status.limit)
    }
}

#[test]
fn an_idle_disk_is_used_at_its_own_speed_within_a_second() {
    let mut node = Node::new(None, None);
    node.add(1, IoClass::Checkpoint, 1_310 * MB);
    node.run(1);
    assert!(node.run(1)[0] > 600);
    assert_eq!(node.allowance().1, AllowanceLimit::Device);
    node.workers.clear();
    node.run(2);
    assert_eq!(node.allowance().1, AllowanceLimit::NoWork);
}

#[test]
fn beside_clients_the_allowance_settles_near_what_the_disk_can_spare() {
    for disk_mb in [100, 600] {
        let mut node = Node::busy(disk_mb * MB, 3 * WRITE_NS);
        node.add(4, IoClass::Checkpoint, 1_000 * MB);
        node.run(2);
        let rate: u64 = node.run(10).iter().sum();
        assert!(
            (disk_mb * 7 / 10..disk_mb * 12 / 10).contains(&rate),
            "{rate}"
        );
        assert_eq!(node.allowance().1, AllowanceLimit::Clients);
    }
}

#[test]
fn slow_writes_lower_the_allowance_down_to_its_floor() {
    for (class, floor) in [
        (IoClass::Maintenance, BACKGROUND_BYTES_PER_SECOND_MIN),
        (IoClass::Checkpoint, CHECKPOINT_BYTES_PER_SECOND_MIN),
    ] {
        let mut node = Node::busy(1_000 * MB, 100 * WRITE_NS);
        node.add(1, class, 500 * MB);
        node.run(3);
        assert!(node.allowance().0 > 300 * MB);
        node.disk_rate = MB;
        node.run(1);
        assert_eq!(node.allowance().0, floor);
    }
}

#[test]
fn a_throttled_disk_is_probed_ever_more_rarely() {
    let mut node = Node::busy(100 * MB, 50 * MS);
    node.add(1, IoClass::Checkpoint, 1_000 * MB);
    node.run(100);
    node.overloads = 0;
    let rate = node.run(60)[0];
    assert!(
        rate > 60 && node.overloads == 0,
        "{rate} {}",
        node.overloads
    );
}

#[test]
fn a_limit_that_clients_have_met_is_not_probed() {
    let mut node = Node::busy(100 * MB, 50 * MS);
    for _ in 0..100 {
        node.now_ns += 10 * MS;
        node.log.at(node.now_ns).report_activity(LogActivity {
            writes: 1,
            latency_ns: 50 * MS,
            slowest_ns: 50 * MS,
            bytes: MB,
        });
    }
    node.run(10);
    node.add(1, IoClass::Checkpoint, 1_000 * MB);
    let rate = node.run(10)[0];
    assert!(
        rate > 60 && node.overloads == 0,
        "{rate} {}",
        node.overloads
    );
}

#[test]
fn an_allowance_from_idle_times_decays_under_load() {
    let mut node = Node::new(None, None);
    node.add(1, IoClass::Checkpoint, 1_000 * MB);
    node.run(2);
    node.workers.clear();
    node.client_rate = MB;
    node.run(1);
    assert_eq!(node.allowance().0, BACKGROUND_BYTES_PER_SECOND_MIN);
}

#[test]
fn any_number_of_shards_shares_the_cap_evenly() {
    for count in [1, 4, 32] {
        let mut node = Node::new(None, Some(64 * MB));
        node.add(count, IoClass::CatchUp, 1_000 * MB);
        node.run(2);
        let share = 64 / count as u64;
        let rates = node.run(10);
        assert!(rates.iter().all(|it| it.abs_diff(share) <= 1), "{rates:?}");
        assert_eq!(node.allowance(), (64 * MB, AllowanceLimit::Cap));
    }
}

#[test]
fn a_cap_overrides_the_floor() {
    let mut node = Node::new(None, Some(2 * MB + MB / 2));
    node.add(3, IoClass::Checkpoint, 1_000 * MB);
    node.run(10);
    let bytes: u64 = node.workers.iter().map(|it| it.bytes).sum();
    assert_eq!(bytes / MB, 25);
}

#[test]
fn a_higher_class_goes_first_and_no_class_starves() {
    let mut node = Node::new(None, Some(160 * MB));
    node.add(1, IoClass::CatchUp, 1_000 * MB);
    node.add(1, IoClass::Operator, 1_000 * MB);
    node.add(1, IoClass::Checkpoint, 1_000 * MB);
    node.add(16, IoClass::Maintenance, 1_000 * MB);
    node.run(2);
    node.run(10);
    let rate_of = |class| {
        let workers = node.workers.iter().filter(|it| it.class == class);
        workers.map(|it| it.bytes).sum::<u64>() / 10 / MB
    };
    let rates = IoClass::ALL.map(rate_of);
    assert!(rates[1] >= 99, "{rates:?}");
    assert!(
        rates[2..].iter().all(|it| (17..=20).contains(it)),
        "{rates:?}"
    );
}

#[test]
fn a_lower_class_gets_what_a_higher_class_leaves() {
    for high in [IoClass::Urgent, IoClass::CatchUp] {
        let mut node = Node::new(None, Some(100 * MB));
        node.add(1, high, 30 * MB);
        node.add(1, IoClass::Maintenance, 1_000 * MB);
        node.run(2);
        let rates = node.run(10);
        assert!(rates[0] >= 29 && (69..=71).contains(&rates[1]), "{rates:?}");
    }
}

#[test]
fn urgent_work_exceeds_the_cap_and_is_not_repaid() {
    let mut node = Node::new(None, Some(80 * MB));
    node.add(1, IoClass::Checkpoint, 1_000 * MB);
    node.add(1, IoClass::Urgent, 262 * MB);
    node.run(2);
    let rates = node.run(10);
    assert!((9..=10).contains(&rates[0]) && rates[1] > 200, "{rates:?}");
    node.workers.pop();
    assert!(node.run(1)[0] > 70);
}

#[test]
fn background_io_gets_what_the_clients_leave_of_the_budget() {
    let budget = DiskBudget::new(None, Some(100 * MB)).unwrap();
    for (client_mb, expected_mb) in [(0, 67), (50, 30), (90, 9)] {
        let mut node = Node::new(Some(&budget), None);
        node.client_rate = client_mb * MB;
        node.add(2, IoClass::CatchUp, 1_000 * MB);
        node.run(3);
        let rate: u64 = node.run(10).iter().sum();
        assert!(rate.abs_diff(expected_mb) <= 2, "{rate} beside {client_mb}");
        assert_eq!(node.allowance().1, AllowanceLimit::Budget);
    }
}

#[test]
fn beside_busy_logs_background_io_gets_a_quarter_of_the_iops() {
    let budget = DiskBudget::new(Some(400), None).unwrap();
    let mut node = Node::new(Some(&budget), None);
    node.client_rate = MB;
    node.add(1, IoClass::Maintenance, 1_000 * MB);
    node.run(2);
    node.run(10);
    let pieces = node.workers[0].bytes / PIECE_BYTES as u64 / 10;
    assert!((88..=90).contains(&pieces), "{pieces}");
}

#[test]
fn a_shard_asks_once_for_many_small_pieces() {
    let node = Node::new(None, None);
    let io = node.log.at(node.now_ns);
    let reported = || node.scheduler.status(node.now_ns).used_bytes[IoClass::CatchUp as usize];
    for _ in 0..39 {
        assert_eq!(io.delay(IoClass::CatchUp), None);
        io.charge(IoClass::CatchUp, 1_000);
    }
    assert_eq!(reported(), 0);
    io.report_activity(LogActivity::default());
    assert_eq!(reported(), 39_000);
}

#[test]
fn the_report_shows_the_rate_of_each_class_while_it_runs() {
    let mut node = Node::new(None, Some(50 * MB));
    node.add(1, IoClass::Operator, 1_000 * MB);
    node.run(4);
    let rates = |node: &Node| node.log.at(node.now_ns).status().used_bytes_per_second;
    let [0, 0, operator, 0, 0] = rates(&node) else {
        panic!("{:?}", rates(&node))
    };
    assert!(operator.abs_diff(50 * MB) < MB, "{operator}");
    node.now_ns += 60_000 * MS;
    assert_eq!(rates(&node), [0; 5]);
}
