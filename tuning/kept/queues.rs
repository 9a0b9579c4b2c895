//! The scenes with the machine `queue`.

use crate::nodes::{Nodes, Setup, disk_bytes, print_writes, seconds_since, wait_for};
use crate::pipe::{Pipe, Work, decoded, encode};
use margay_client::clock::now_ns;
use margay_machine::Command;
use margay_resources::queue::{
    Acknowledge, List, Push, Queues, Receipt, Refused, Summary, Take, Taken,
};
use margay_types::OperationId;
use std::collections::VecDeque;
use std::time::Duration;

const NAME: &str = "jobs";
const LEASE: Duration = Duration::from_secs(3_600);

/// Items of one command. A take has room for little more than this.
const BATCH_BYTES: u64 = 60 << 10;

const PUSH: OperationId = <Push<'_> as Command<Queues>>::OPERATION;
const TAKE: OperationId = <Take<'_> as Command<Queues>>::OPERATION;

/// Numbered items on their way through a queue. Each must come out once, unchanged.
struct Passage {
    item_bytes: u64,
    /// How many items are pushed in all, and how many may be unacknowledged.
    count: u64,
    outstanding: u64,
    is_taking: bool,
    pushed: u64,
    acknowledged: u64,
    /// Batches whose push is answered, and for which no take has asked.
    ready: u64,
    receipts: VecDeque<Vec<Receipt>>,
    is_taken: Vec<bool>,
    /// A batch. Each item begins with its number, and the rest is the same in all.
    batch: Vec<u8>,
}

impl Passage {
    fn new(bytes: u64, item_bytes: u64, outstanding: u64) -> Self {
        let count = bytes.div_ceil(BATCH_BYTES) * (BATCH_BYTES / item_bytes);
        Self {
            item_bytes,
            count,
            outstanding,
            is_taking: true,
            pushed: 0,
            acknowledged: 0,
            ready: 0,
            receipts: VecDeque::new(),
            is_taken: vec![false; size(count)],
            batch: (0..BATCH_BYTES)
                .map(|at| (at % item_bytes % 251).to_le_bytes()[0])
                .collect(),
        }
    }

    fn bytes(&self) -> u64 {
        self.count * self.item_bytes
    }

    fn on_taken(&mut self, taken: &Taken) {
        assert_eq!(
            taken.items.len() as u64,
            BATCH_BYTES / self.item_bytes,
            "items are lost"
        );
        for item in &taken.items {
            let (number, rest) = item.bytes.split_first_chunk().expect("it has a number");
            let number = u64::from_le_bytes(*number);
            assert!(
                *rest == self.batch[8..size(self.item_bytes)],
                "item {number} was changed"
            );
            let was_taken = std::mem::replace(&mut self.is_taken[size(number)], true);
            assert!(!was_taken, "item {number} comes twice");
        }
        self.receipts.push_back(taken.receipts().collect());
    }
}

impl Work for Passage {
    fn next(&mut self, out: &mut Vec<u8>) -> Option<OperationId> {
        let batch = BATCH_BYTES / self.item_bytes;
        if let Some(receipts) = self.receipts.pop_front() {
            return Some(encode::<Queues, _>(&Acknowledge::new(receipts), out));
        }
        if self.pushed < self.count && self.pushed - self.acknowledged + batch <= self.outstanding {
            for item in self.batch.chunks_mut(size(self.item_bytes)) {
                item[..8].copy_from_slice(&self.pushed.to_le_bytes());
                self.pushed += 1;
            }
            let items = self.batch.chunks(size(self.item_bytes));
            return Some(encode::<Queues, _>(&Push::new(NAME, items), out));
        }
        self.ready = self.ready.checked_sub(1).filter(|_| self.is_taking)?;
        let count = u32::try_from(batch).expect("a batch is small");
        Some(encode::<Queues, _>(&Take::new(NAME, count, LEASE), out))
    }

    fn on_output(&mut self, operation: OperationId, output: &[u8]) {
        if operation == PUSH {
            accepted::<u64>(output);
            self.ready += 1;
        } else if operation == TAKE {
            self.on_taken(&accepted(output));
        } else {
            let were_leased: Vec<bool> = accepted(output);
            assert!(were_leased.iter().all(|it| *it), "a lease has ended");
            self.acknowledged += were_leased.len() as u64;
        }
    }
}

fn accepted<T: serde::de::DeserializeOwned>(output: &[u8]) -> T {
    decoded::<Result<T, Refused>>(output).expect("it is within the limits")
}

fn size(number: u64) -> usize {
    usize::try_from(number).expect("it is in memory")
}

fn items_left(pipe: &mut Pipe) -> u64 {
    let queues: Vec<Summary> = decoded(&pipe.ask::<Queues, _>(&List::new(NAME, 1)));
    queues
        .iter()
        .map(|it| it.waiting + it.delayed + it.leased + it.dead)
        .sum()
}

pub(crate) fn stuck(setup: &Setup) {
    let mut nodes = Nodes::start(setup, 1);
    let group = nodes.create("queue", "");
    let mut pipe = Pipe::to(&nodes, group);
    let pushed = pipe.call::<Queues, _>(&Push::new(NAME, [&b"stuck"[..]]));
    let taken = pipe.call::<Queues, _>(&Take::new(NAME, 1, LEASE));
    assert_eq!(taken.map(|it| it.items[0].id), pushed);
    let mut passage = Passage::new(setup.scaled(20 << 30), 4 << 10, 4_096);
    let mut most = [0; 10];
    pipe.run(&mut passage, |it| {
        let tenth = size(it.acknowledged * 10 / (it.count + 1));
        most[tenth] = most[tenth].max(disk_bytes(&nodes.all[0]) >> 20);
    });
    println!("  most MiB on disk in each tenth: {most:?}");
    print_writes(&nodes.all[0], group, passage.bytes());
    nodes.all[0].kill();
    nodes.all[0].start();
    assert_eq!(items_left(&mut Pipe::to(&nodes, group)), 1);
    println!("  after a kill the one item is there");
}

pub(crate) fn flow(setup: &Setup) {
    let nodes = Nodes::start(setup, 1);
    let group = nodes.create("queue", "");
    let mut pipe = Pipe::to(&nodes, group);
    let mut passage = Passage::new(setup.scaled(4 << 30), 1 << 10, 1_024);
    let began_ns = now_ns();
    pipe.run(&mut passage, |_| {});
    println!(
        "  items a second: {:.0}",
        passage.count as f64 / seconds_since(began_ns)
    );
    assert_eq!(items_left(&mut pipe), 0);
    print_writes(&nodes.all[0], group, passage.bytes());
}

pub(crate) fn refill(setup: &Setup) {
    let mut nodes = Nodes::start(setup, 3);
    let group = nodes.create("queue", "");
    let mut passage = Passage::new(setup.scaled(2 << 30), 4 << 10, u64::MAX);
    passage.is_taking = false;
    Pipe::to(&nodes, group).run(&mut passage, |_| {});
    let wiped = (nodes.leader(group) + 1) % 3;
    let node = &mut nodes.all[wiped];
    let number = node.number();
    node.wipe();
    node.start();
    let (replace, began_ns) = (
        format!("node replace {number} {}", node.address()),
        now_ns(),
    );
    nodes.margay(&format!("{replace} --no-wait"));
    for (thirds, role) in [(1, "sender"), (2, "receiver")] {
        // Two segments on its disk are spare.
        let wanted = passage.bytes() * thirds / 3 + 2 * setup.segment_bytes;
        let there = || Some(disk_bytes(&nodes.all[wiped])).filter(|it| *it >= wanted);
        let there = wait_for("a third of the items", there) >> 20;
        let victim = if thirds == 1 {
            nodes.leader(group)
        } else {
            wiped
        };
        nodes.all[victim].kill();
        let after = seconds_since(began_ns);
        println!("  {role} killed after {after:.1} s, with {there} MiB on the receiver's disk");
        nodes.all[victim].start();
    }
    nodes.margay(&replace);
    let (after, there) = (seconds_since(began_ns), disk_bytes(&nodes.all[wiped]) >> 20);
    println!("  replaced after {after:.1} s, with {there} MiB on its disk");
    let mut pipe = Pipe::to(&nodes, group);
    wait_for("a member that has applied all", || {
        let replica = |place: usize| {
            let groups = nodes.all[place].status().ok()?.groups;
            groups.into_iter().find(|it| it.group == group)
        };
        let commit = replica(nodes.leader(group))?.commit;
        (replica(wiped)?.applied >= commit).then_some(())
    });
    nodes.margay(&format!("group transfer {group} --to {number}"));
    passage.is_taking = true;
    pipe.run(&mut passage, |_| {});
    assert_eq!(
        (passage.acknowledged, items_left(&mut pipe)),
        (passage.count, 0)
    );
    nodes.margay("health --wait");
    let (count, bytes) = (passage.count, passage.bytes() >> 20);
    println!("  it took the lead, and each of {count} items ({bytes} MiB) came once, unchanged");
}
