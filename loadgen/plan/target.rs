//! The options that select the target of the load: a state machine and a *keyspace*, which is a named set of Raft
//! groups that run this machine.
//!
//! Some options apply only to the machine `queue`, and some only to the key-value machines `map` and `kv`. `kv` is the
//! store behind Margay's proxy for etcd's API (the *etcd door*).

use crate::plan::keys::{KEY_DIGITS, Skew};
use crate::plan::part::Part;
use clap::{Args, ValueEnum, value_parser};
use margay_client::input::{rate, size};

const KEYS_DEFAULT: u32 = 100_000;
const KEYS_MAX: u32 = 100_000_000;
const KEY_BYTES_DEFAULT: u32 = 16;
const KEY_BYTES_MAX: u32 = 1_024;

/// The largest value size. A value of this size still fits into the response to one read of a `kv`.
const VALUE_BYTES_MAX: u32 = 128 << 10;

const BATCH_DEFAULT: u16 = 16;
const OUTSTANDING_DEFAULT: u32 = 1_024;

/// The largest size of a queue item. An item must fit into the response to one take command.
const ITEM_BYTES_MAX: u32 = 63 << 10;

/// The largest total size of the items in one push, which must fit into one command.
const BATCH_BYTES_MAX: u32 = 1_000 << 10;

/// The machines that the generator can drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Machine {
    /// Counts and hashes commands, and stores nothing.
    Bench,
    /// Items are pushed, taken and acknowledged.
    Queue,
    /// Values are put and read by their keys.
    Map,
    /// The same with revisions and a history, as behind the etcd door.
    Kv,
}

#[derive(Args, Clone, Debug, PartialEq)]
pub(crate) struct Target {
    /// State machine that gets the load
    #[arg(long, value_enum, default_value_t = Machine::Bench)]
    machine: Machine,

    /// Keyspace to use; created if it does not exist [default: bench, or bench-MACHINE]
    #[arg(long)]
    keyspace: Option<String>,

    /// With --machine queue: items of each command; --size is that of an item [default: 16]
    #[arg(long, value_name = "ITEMS", value_parser = value_parser!(u16).range(1..=1_024))]
    batch: Option<u16>,

    /// With --machine queue: unacknowledged items at which takes begin [default: 1024]
    #[arg(long, value_name = "ITEMS", value_parser = value_parser!(u32).range(1..=10_000_000))]
    outstanding: Option<u32>,

    /// With --machine map or kv: keys, such as 1M, all filled before the warm-up; --size is that of a value
    /// [default: 100k]
    #[arg(long, value_name = "COUNT", value_parser = key_count)]
    keys: Option<u32>,

    /// With --machine map or kv: size of each key; they differ in their last 8 bytes [default: 16]
    #[arg(long, value_name = "BYTES", value_parser = key_size)]
    key_size: Option<u32>,

    /// With --machine map or kv: how keys are drawn, uniform or such as zipf:0.99 [default: uniform]
    #[arg(long)]
    skew: Option<Skew>,
}

impl Target {
    pub(crate) fn is_queue(&self) -> bool {
        self.machine == Machine::Queue
    }

    pub(crate) fn is_bench(&self) -> bool {
        self.machine == Machine::Bench
    }

    pub(crate) fn is_kv(&self) -> bool {
        self.machine == Machine::Kv
    }

    pub(crate) const fn has_keys(&self) -> bool {
        matches!(self.machine, Machine::Map | Machine::Kv)
    }

    /// Returns the total number of keys, over all threads and groups.
    pub(crate) fn keys(&self) -> u32 {
        self.keys.unwrap_or(KEYS_DEFAULT)
    }

    pub(crate) fn key_bytes(&self) -> u32 {
        self.key_size.unwrap_or(KEY_BYTES_DEFAULT)
    }

    pub(crate) fn skew(&self) -> Skew {
        self.skew.unwrap_or(Skew::Uniform)
    }

    /// Returns the name under which servers know the state machine.
    pub(crate) const fn machine(&self) -> &'static str {
        match self.machine {
            Machine::Bench => "bench",
            Machine::Queue => "queue",
            Machine::Map => "map",
            Machine::Kv => "kv",
        }
    }

    /// Returns the name of the keyspace. `suffix` is appended if the name is the default one.
    pub(crate) fn keyspace(&self, suffix: &str) -> String {
        self.keyspace.clone().unwrap_or_else(|| match self.machine {
            Machine::Bench => format!("bench{suffix}"),
            Machine::Queue | Machine::Map | Machine::Kv => {
                format!("bench-{}{suffix}", self.machine())
            }
        })
    }

    /// Returns the target with the share of `part` in the keys and in the backlog of a queue.
    pub(crate) fn share(&self, part: Part) -> Self {
        Self {
            keys: self.has_keys().then(|| part.share_u32(self.keys())),
            outstanding: self
                .is_queue()
                .then(|| part.share_u32(self.outstanding()).max(1)),
            ..self.clone()
        }
    }

    /// Returns the largest number of clients. In a `map` or `kv`, each client needs a key.
    pub(crate) fn clients_max(&self) -> u32 {
        if self.has_keys() {
            self.keys()
        } else {
            u32::MAX
        }
    }

    /// Returns the number of queue items per command.
    pub(crate) fn batch(&self) -> u16 {
        self.batch.unwrap_or(BATCH_DEFAULT)
    }

    /// Returns the backlog at which clients begin to take items. The backlog is the number of items that are pushed but
    /// not acknowledged, summed over all threads and groups.
    pub(crate) fn outstanding(&self) -> u32 {
        self.outstanding.unwrap_or(OUTSTANDING_DEFAULT)
    }

    /// Returns the default number of groups for a keyspace that the generator creates.
    pub(crate) fn default_group_count(&self) -> u32 {
        if self.is_kv() { 1 } else { 4 }
    }

    /// Fails if more than one group is requested for a `kv`, or if a `map` or `kv` would have fewer keys than clients.
    pub(crate) fn check_divisible(&self, groups: u32, clients: u32) -> Result<(), &'static str> {
        if self.is_kv() && groups > 1 {
            return Err("--machine kv has one group: leave --groups out");
        }
        if clients > self.clients_max() {
            return Err("--keys must not be less than --clients");
        }
        Ok(())
    }

    /// Fails if an option does not apply to the chosen machine, or if the machine does not support this `--size` or
    /// this fraction of reads.
    pub(crate) fn validate(&self, size: u32, reads: f64) -> Result<(), &'static str> {
        if !self.has_keys() && (self.keys.or(self.key_size).is_some() || self.skew.is_some()) {
            return Err("--keys, --key-size and --skew need --machine map or kv");
        }
        if self.has_keys() && size > VALUE_BYTES_MAX {
            return Err("--size of a value must not be greater than 128KiB");
        }
        if !self.is_queue() {
            return match (self.batch, self.outstanding) {
                (None, None) => Ok(()),
                _ => Err("--batch and --outstanding need --machine queue"),
            };
        }
        if reads > 0.0 {
            return Err("--reads needs another --machine: a take is a command");
        }
        if size > ITEM_BYTES_MAX {
            return Err("--size of an item must not be greater than 63KiB");
        }
        if size * u32::from(self.batch()) > BATCH_BYTES_MAX {
            return Err("--size times --batch must not be greater than 1000KiB");
        }
        Ok(())
    }
}

/// Parses `--keys`. A count is written like a rate, with an optional suffix such as `k` or `M`.
pub(crate) fn key_count(text: &str) -> Result<u32, &'static str> {
    let count = rate(text).ok().and_then(|it| u32::try_from(it).ok());
    let count = count.filter(|it| (1..=KEYS_MAX).contains(it));
    count.ok_or("write a number from 1 to 100M, such as 5000, 200k or 1M")
}

fn key_size(text: &str) -> Result<u32, String> {
    let bytes = u32::try_from(size(text)?).ok();
    let bytes = bytes.filter(|it| *it as usize >= KEY_DIGITS && *it <= KEY_BYTES_MAX);
    bytes.ok_or_else(|| format!("a key has {KEY_DIGITS} to {KEY_BYTES_MAX} bytes"))
}
