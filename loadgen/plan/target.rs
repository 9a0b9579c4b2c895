//! Where the load goes: the machine, its keyspace, and the options that only queues have.

use clap::{Args, ValueEnum, value_parser};

const BATCH_DEFAULT: u16 = 16;
const OUTSTANDING_DEFAULT: u32 = 1_024;

/// The largest item. It fits into the output of a take.
const ITEM_BYTES_MAX: u32 = 63 << 10;

/// The most bytes in the items of one push. It fits into a command.
const BATCH_BYTES_MAX: u32 = 1_000 << 10;

/// The machines that the generator can drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Machine {
    /// Counts and hashes commands, and stores nothing.
    Bench,
    /// Items are pushed, taken and acknowledged.
    Queue,
}

#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// State machine that gets the load
    #[arg(long, value_enum, default_value_t = Machine::Bench)]
    machine: Machine,

    /// Keyspace to use; created if it does not exist [default: bench, or bench-queue]
    #[arg(long)]
    keyspace: Option<String>,

    /// With --machine queue: items of each command; --size is that of an item [default: 16]
    #[arg(long, value_name = "ITEMS", value_parser = value_parser!(u16).range(1..=1_024))]
    batch: Option<u16>,

    /// With --machine queue: unacknowledged items at which takes begin [default: 1024]
    #[arg(long, value_name = "ITEMS", value_parser = value_parser!(u32).range(1..=10_000_000))]
    outstanding: Option<u32>,
}

impl Target {
    pub(crate) fn is_queue(&self) -> bool {
        self.machine == Machine::Queue
    }

    /// The name under which servers know the machine.
    pub(crate) const fn machine(&self) -> &'static str {
        match self.machine {
            Machine::Bench => "bench",
            Machine::Queue => "queue",
        }
    }

    pub(crate) fn keyspace(&self) -> &str {
        self.keyspace.as_deref().unwrap_or(match self.machine {
            Machine::Bench => "bench",
            Machine::Queue => "bench-queue",
        })
    }

    /// The items of one command.
    pub(crate) fn batch(&self) -> u16 {
        self.batch.unwrap_or(BATCH_DEFAULT)
    }

    /// The items that are pushed and not acknowledged, over all threads and groups.
    pub(crate) fn outstanding(&self) -> u32 {
        self.outstanding.unwrap_or(OUTSTANDING_DEFAULT)
    }

    /// Fails if the machine cannot take commands or items of this size, or this share of reads.
    pub(crate) fn contradiction(&self, size: u32, reads: f64) -> Result<(), &'static str> {
        if !self.is_queue() {
            return match (self.batch, self.outstanding) {
                (None, None) => Ok(()),
                _ => Err("--batch and --outstanding need --machine queue"),
            };
        }
        if reads > 0.0 {
            return Err("--reads needs --machine bench: a take is a command");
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
