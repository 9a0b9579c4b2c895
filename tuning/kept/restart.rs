//! The scene in which a node with millions of live entries is killed and starts again.

use crate::machines::{Allocated, Count, Handles, Hold, Reserve};
use crate::nodes::{Nodes, Setup, resident_bytes, seconds_since};
use crate::pipe::{Pipe, Work, decoded, encode};
use margay_client::clock::now_ns;
use margay_machine::Kept;
use margay_resources::bench::{Bench, Total};
use margay_types::{GroupId, OperationId};
use std::thread;
use std::time::Duration;

/// The pause between two questions to the other group.
const PAUSE: Duration = Duration::from_millis(1);

/// How long that goes on after the first answer, while the log is still being swept.
const AFTERMATH: Duration = Duration::from_secs(3);

struct Fill {
    left: u64,
    text: String,
}

impl Work for Fill {
    fn next(&mut self, out: &mut Vec<u8>) -> Option<OperationId> {
        self.left = self.left.checked_sub(1)?;
        Some(encode::<Handles, _>(&Hold(&self.text), out))
    }
}

/// What one restart has shown.
struct Restarted {
    first_answer_s: f64,
    neighbour_first_answer_s: f64,
    neighbour_pause_s: f64,
    allocated_bytes: u64,
    resident_bytes: u64,
}

pub(crate) fn restart(setup: &Setup) {
    let mut nodes = Nodes::start(setup, 1);
    let groups = (nodes.create("handles", ""), nodes.create("bench", ""));
    let empty = kill_and_start(&mut nodes, groups, 0);
    let count = setup.scaled(10_000_000);
    let mut pipe = Pipe::to(&nodes, groups.0);
    pipe.call::<Handles, _>(&Reserve(usize::try_from(count).expect("it is in memory")));
    let text = "v".repeat(100);
    pipe.run(&mut Fill { left: count, text }, |_| {});
    drop(pipe);
    let full = kill_and_start(&mut nodes, groups, count);
    for (count, it) in [(0, &empty), (count, &full)] {
        println!(
            "  with {count} entries: first answer after {:.2} s; \
             of the other group after {:.2} s, then pauses up to {:.1} ms",
            it.first_answer_s,
            it.neighbour_first_answer_s,
            it.neighbour_pause_s * 1e3
        );
    }
    for (what, with, without) in [
        ("allocated", full.allocated_bytes, empty.allocated_bytes),
        ("resident", full.resident_bytes, empty.resident_bytes),
    ] {
        let each = (with as f64 - without as f64) / count as f64 - size_of::<Kept<()>>() as f64;
        let (with, without) = (with >> 20, without >> 20);
        println!(
            "  {what}: {with} MiB, empty {without} MiB; {each:.1} bytes an entry beside its handle"
        );
    }
}

fn kill_and_start(nodes: &mut Nodes, (group, other): (GroupId, GroupId), count: u64) -> Restarted {
    nodes.all[0].kill();
    let began_ns = now_ns();
    nodes.all[0].spawn();
    let nodes = &*nodes;
    thread::scope(|scope| {
        let rebuilt = scope.spawn(|| {
            let found: u64 = decoded(&Pipe::to(nodes, group).ask::<Handles, _>(&Count));
            let first_answer_s = seconds_since(began_ns);
            assert_eq!(found, count, "entries are lost");
            thread::sleep(AFTERMATH);
            first_answer_s
        });
        let mut neighbour = Pipe::to(nodes, other);
        neighbour.ask::<Bench, _>(&Total {});
        let (neighbour_first_answer_s, mut neighbour_pause_s) = (seconds_since(began_ns), 0.0);
        while !rebuilt.is_finished() {
            thread::sleep(PAUSE);
            let asked_ns = now_ns();
            neighbour.ask::<Bench, _>(&Total {});
            neighbour_pause_s = seconds_since(asked_ns).max(neighbour_pause_s);
        }
        Restarted {
            first_answer_s: rebuilt.join().expect("the group answers"),
            neighbour_first_answer_s,
            neighbour_pause_s,
            allocated_bytes: decoded(&Pipe::to(nodes, group).ask::<Handles, _>(&Allocated)),
            resident_bytes: resident_bytes(&nodes.all[0]),
        }
    })
}
