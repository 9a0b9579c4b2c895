//! The scenes with large values, of which a tenth is overwritten again and again.

use crate::machines::{Count, Store, Values};
use crate::nodes::{Nodes, Setup, disk_bytes, print_writes, seconds_since};
use crate::pipe::{Pipe, Work, decoded, encode};
use margay_client::clock::now_ns;
use margay_resources::map::{Full, Get, Map, Put, Written};
use margay_types::OperationId;

const VALUE_BYTES: u64 = 4 << 10;

/// How often each hot key is overwritten: four times the live bytes in all.
const ROUNDS: u64 = 40;

/// Writes each key once, and then every tenth one in rounds. So each old segment has some garbage.
struct Overwrites {
    keys: u64,
    written: u64,
    value: String,
    is_kept: bool,
}

impl Overwrites {
    fn count(&self) -> u64 {
        self.keys + ROUNDS * (self.keys / 10)
    }

    /// Waits until the group answers a query, and checks that it has all keys, or in a `map` the last one.
    fn assert_is_stored(&self, pipe: &mut Pipe) {
        if self.is_kept {
            let found: u64 = decoded(&pipe.ask::<Values, _>(&Count));
            assert_eq!(found, self.keys, "values are lost");
        } else {
            let key = &(self.keys - 1).to_be_bytes();
            let found: Option<(u64, Vec<u8>)> = decoded(&pipe.ask::<Map, _>(&Get { key }));
            let value = found.map(|(_version, value)| value);
            assert!(
                value == Some(self.value.clone().into_bytes()),
                "the last value is lost"
            );
        }
    }
}

impl Work for Overwrites {
    fn next(&mut self, out: &mut Vec<u8>) -> Option<OperationId> {
        if self.written == self.count() {
            return None;
        }
        let again = self.written.checked_sub(self.keys);
        let key = again.map_or(self.written, |it| it % (self.keys / 10) * 10);
        self.written += 1;
        let value = self.value.as_str();
        if self.is_kept {
            return Some(encode::<Values, _>(&Store { key, value }, out));
        }
        let (key, value) = (&key.to_be_bytes(), value.as_bytes());
        Some(encode::<Map, _>(&Put { key, value }, out))
    }

    fn on_output(&mut self, _: OperationId, output: &[u8]) {
        if !self.is_kept {
            decoded::<Result<Written, Full>>(output).expect("the map has room");
        }
    }
}

pub(crate) fn in_kept_map(setup: &Setup) {
    overwrite(setup, "values", "");
}

pub(crate) fn in_map(setup: &Setup) {
    overwrite(setup, "map", "--options state_bytes_max=3GiB");
}

fn overwrite(setup: &Setup, machine: &str, flags: &str) {
    let mut nodes = Nodes::start(setup, 1);
    let mut work = Overwrites {
        keys: setup.scaled((2 << 30) / VALUE_BYTES),
        written: 0,
        value: (0..VALUE_BYTES).map(|_| 'v').collect(),
        is_kept: machine == "values",
    };
    let (node, mut most) = (&nodes.all[0], 0);
    let group = nodes.create(machine, flags);
    let mut pipe = Pipe::to(&nodes, group);
    let began_ns = now_ns();
    pipe.run(&mut work, |_| most = most.max(disk_bytes(node)));
    let per_s = work.count() as f64 / seconds_since(began_ns);
    println!("  writes a second: {per_s:.0}");
    let live = work.keys * VALUE_BYTES;
    let times = most as f64 / live as f64;
    println!(
        "  most on disk: {} MiB, {times:.2} times the live {} MiB",
        most >> 20,
        live >> 20
    );
    print_writes(node, group, work.count() * VALUE_BYTES);

    nodes.all[0].kill();
    let began_ns = now_ns();
    nodes.all[0].spawn();
    work.assert_is_stored(&mut Pipe::to(&nodes, group));
    println!(
        "  after a kill, first answer after {:.2} s",
        seconds_since(began_ns)
    );
}
