//! Runs the work of one bench a fixed number of times, and prints the number of operations and of their
//! allocations. `guard.py` counts the instructions inside [`counted`]. All benches share this program, because linking
//! each takes minutes.

#[path = "../../benches/ground/mod.rs"]
mod ground;

mod allocator;
mod watchers;

use allocator::Counting;
use ground::{Cluster, Leader, Sessions, Stand, frames};
use margay_wire::Splitter;
use std::hint::black_box;
use std::io::Write;
use watchers::Watchers;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[inline(never)]
fn counted(rounds: u64, round: &mut dyn FnMut()) {
    for _ in 0..rounds {
        round();
    }
}

/// The first rounds let buffers grow, and are not counted.
fn repeat(rounds: u64, mut round: impl FnMut()) -> u64 {
    (0..rounds / 2).for_each(|_| round());
    allocator::take_count();
    counted(rounds, black_box(&mut round));
    rounds
}

fn shard_turn(groups: u32, clients: u32, in_flight: u64) -> u64 {
    let mut cluster = Cluster::new(groups, clients);
    if in_flight > 1 {
        // The logs fill a segment once, after their first megabytes. That is work of the disks, and is not counted.
        (0..10).for_each(|_| cluster.round(in_flight));
    }
    repeat(20, || cluster.round(in_flight)) * u64::from(clients) * in_flight
}

/// Returns the number of entries or commands.
fn run(name: &str) -> Option<u64> {
    Some(match name {
        "raft_step" => {
            let mut leader = Leader::elected();
            repeat(10_000, || leader.turn(1))
        }
        "session_apply" => {
            let mut sessions = Sessions::new(1_000);
            repeat(10_000, || sessions.command())
        }
        "event_apply" => {
            let mut watchers = Watchers::new();
            watchers.round() * repeat(10, || _ = watchers.round())
        }
        "log_append" => {
            let mut stand = Stand::new(1);
            1_000
                * repeat(10, || {
                    for _ in 0..1_000 {
                        stand.append(0, &[7; 256]);
                    }
                    stand.settle();
                })
        }
        "frame_decode" => {
            let (commands, append) = (frames::commands(), frames::appended());
            let mut splitter = Splitter::default();
            (frames::COMMANDS + frames::RECORDS)
                * repeat(100, || {
                    frames::decode_commands(&mut splitter, &commands);
                    frames::decode_append(&mut splitter, &append);
                })
        }
        "shard_turn/1" => shard_turn(1, 1_000, 1),
        "shard_turn/64x16" => shard_turn(1, 64, 16),
        "shard_turn/100" => shard_turn(100, 100, 1),
        _ => return None,
    })
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let name = std::env::args().nth(1).unwrap_or_default();
    let operations = run(&name).ok_or("give the name of a bench in counts.json")?;
    let allocations = allocator::take_count();
    Ok(writeln!(std::io::stdout(), "{operations} {allocations}")?)
}
