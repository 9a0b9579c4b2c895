//! One log on one virtual disk, driven step by step, with a model of what it has acknowledged.

use crate::model::{Found, Model, Payload, Told};
use crate::workload::chunk_bytes;
use margay_engine::limits;
use margay_engine::storage::log::Log;
use margay_engine::storage::options::{LogOptions, Sequence};
use margay_engine::storage::payload::CreatedRecord;
use margay_engine::storage::record::records;
use margay_engine::storage::recovery::recover;
use margay_engine::storage::recovery::{
    GroupStatus, Peers, RecoveredGroup, RecoveredLog, RecoveryError, RecoveryOptions,
};
use margay_engine::storage::{Disk, StorageError, format_log};
use margay_simulation::disk::{DiskOptions, VirtualDisk};
use margay_types::{BootId, GroupId, Incarnation, Index, ReplicaNumber, Term};
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// Small enough that a workload of a second uses several segments.
pub(crate) fn options() -> LogOptions {
    LogOptions {
        segment_bytes: 64 << 10,
        batch_bytes_max: 24 << 10,
        record_bytes_max: 8 << 10,
        pool_bytes: 512 << 10,
        cached_bytes_max: 64 << 10,
        writes_in_flight: limits::WRITES_IN_FLIGHT,
        spares: 2,
        reserves_checkpoints: false,
        write_interval_ns: 0,
        segments_max: 32,
        witness_idle: Duration::from_millis(5),
        removal_pause: Duration::ZERO,
    }
}

/// Each life may have another number of writes in flight.
pub(crate) fn recovery_options(life: u64) -> RecoveryOptions {
    let flights = limits::WRITES_IN_FLIGHT_MAX;
    RecoveryOptions {
        log: LogOptions {
            writes_in_flight: 1 + usize::try_from(life).unwrap() % flights,
            ..options()
        },
        boot_id: BootId::new(life),
        peers: Peers::Some,
    }
}

pub(crate) fn directory() -> PathBuf {
    PathBuf::from("data/log-1")
}

/// The birth record of a group's replica. Replica numbers are never reused.
pub(crate) fn created(group: GroupId, replica: ReplicaNumber) -> CreatedRecord {
    CreatedRecord {
        incarnation: Incarnation::new([7; 16]),
        replica,
        recovery_number: 0,
        machine: String::from("map"),
        description: group.number().to_le_bytes().to_vec(),
    }
}

/// A disk with an empty log. Everything on it is durable.
pub(crate) fn formatted(seed: u64) -> VirtualDisk {
    formatted_as(seed, DiskOptions::default())
}

pub(crate) fn formatted_as(seed: u64, kind: DiskOptions) -> VirtualDisk {
    // On every other disk, writes can overtake each other.
    let latency_max = Duration::from_millis(seed % 2 * 2);
    let disk = VirtualDisk::new(DiskOptions {
        seed,
        latency_max,
        ..kind
    });
    disk.run(async {
        disk.create_directory(Path::new("data")).await?;
        disk.sync_directory(Path::new("")).await
    })
    .unwrap();
    disk.run(format_log(&disk, &directory(), 1, &options()))
        .unwrap();
    disk
}

/// The recovered groups. For those that serve, with the entries that can be read from the log.
pub(crate) fn found(
    disk: &VirtualDisk,
    recovered: &RecoveredLog<VirtualDisk>,
) -> Result<Vec<Found>, String> {
    let found = recovered.groups.iter().map(|group| {
        let entries = match group.status {
            GroupStatus::Serves => read_entries(disk, &recovered.log, group)?,
            GroupStatus::Damaged { .. } => BTreeMap::new(),
        };
        Ok(Found::of(group, entries))
    });
    found.collect()
}

fn read_entries(
    disk: &VirtualDisk,
    log: &Log<VirtualDisk>,
    group: &RecoveredGroup,
) -> Result<BTreeMap<Index, (Term, Payload)>, String> {
    let (group, last) = (group.group, group.last.index);
    let Some(first) = log.first(group) else {
        return Ok(BTreeMap::new());
    };
    let loaded = disk.run(log.load(group, first, last, 1 << 20));
    let loaded = loaded.map_err(|error| format!("group {group} reads back: {error}"))?;
    let entries = records(&loaded.bytes).map(|record| {
        let record = record.unwrap();
        let payload = Rc::new(record.payload().to_vec());
        (record.index(), (record.term(), payload))
    });
    let entries: BTreeMap<_, _> = entries.collect();
    let is_whole = entries.len() as u64 == last.since(first) + 1;
    match is_whole {
        true => Ok(entries),
        false => Err(format!(
            "group {group} has a gap between {first} and {last}"
        )),
    }
}

pub(crate) fn try_recover(
    disk: &VirtualDisk,
    life: u64,
) -> Result<RecoveredLog<VirtualDisk>, RecoveryError> {
    disk.run(recover(disk.clone(), &directory(), &recovery_options(life)))
}

/// Checks that all chunks of the group's checkpoint can be read.
fn read_checkpoint(
    disk: &VirtualDisk,
    log: &Log<VirtualDisk>,
    group: &RecoveredGroup,
) -> Result<(), String> {
    let failed = |error: StorageError| format!("group {} reads back: {error}", group.group);
    let Some(checkpoint) = &group.checkpoint else {
        return Ok(());
    };
    for number in 0..checkpoint.pointer.chunk_count {
        let chunk = disk
            .run(log.load_chunk(group.group, number))
            .map_err(failed)?;
        if chunk != chunk_bytes(checkpoint.pointer.stream_bytes, number) {
            return Err(format!(
                "group {} reads another chunk {number}",
                group.group
            ));
        }
    }
    Ok(())
}

/// One life of a log, with its disk and its model.
pub(crate) struct World {
    pub(crate) disk: VirtualDisk,
    pub(crate) log: Log<VirtualDisk>,
    pub(crate) model: Model,
    /// Which batch makes which operations durable: the sequence of the batch, and a count of operations.
    waiting: VecDeque<(u64, usize)>,
}

impl World {
    /// Makes the spare segments that a new log does not have yet.
    pub(crate) fn make_spares(&self) {
        let options = options();
        while self.log.listed_segments() as u64 * options.segment_bytes < options.empty_log_bytes()
        {
            self.disk
                .advance(self.disk.now() + Duration::from_millis(1));
            self.disk.turn();
        }
    }

    /// The first life, on a new log.
    pub(crate) fn new(seed: u64) -> Self {
        Self::on(formatted(seed), seed)
    }

    pub(crate) fn on(disk: VirtualDisk, seed: u64) -> Self {
        let recovered = try_recover(&disk, seed % 8).unwrap();
        assert!(recovered.groups.is_empty(), "a fresh log has no groups");
        Self {
            disk,
            log: recovered.log,
            model: Model::default(),
            waiting: VecDeque::new(),
        }
    }

    /// The next life, after a power cut. Checks the recovered log against the model.
    pub(crate) fn next(disk: VirtualDisk, mut model: Model, life: u64) -> Result<Self, String> {
        let recovered = try_recover(&disk, life).map_err(|error| format!("recovery: {error}"))?;
        model.recover(&found(&disk, &recovered)?)?;
        for group in &recovered.groups {
            read_checkpoint(&disk, &recovered.log, group)?;
        }
        Ok(Self {
            disk,
            log: recovered.log,
            model,
            waiting: VecDeque::new(),
        })
    }

    /// Notes an operation that the log received, and the batch that contains it.
    pub(crate) fn note(&mut self, told: Told, result: Result<Sequence, StorageError>) -> bool {
        match result {
            Ok(Sequence(sequence)) => {
                let count = self.model.tell(told);
                self.waiting.push_back((sequence, count));
                true
            }
            Err(_) => false,
        }
    }

    /// Submits the batches that can be written now.
    pub(crate) fn submit(&mut self) -> bool {
        self.log.submit().is_ok()
    }

    /// Delivers the completions that have arrived, and runs cold work.
    pub(crate) fn deliver(&mut self) -> bool {
        self.disk.turn();
        for completion in self.disk.take_completions() {
            if self
                .log
                .on_written(completion.token, completion.result)
                .is_err()
            {
                return false;
            }
            self.acknowledge();
        }
        true
    }

    /// Advances the time by one millisecond, and delivers everything that is due.
    pub(crate) fn pass_time(&mut self) -> bool {
        self.disk
            .advance(self.disk.now() + Duration::from_millis(1));
        self.deliver()
    }

    fn acknowledge(&mut self) {
        let Sequence(durable) = self.log.durable();
        while let Some((sequence, count)) = self.waiting.front().copied() {
            if sequence > durable {
                return;
            }
            self.model.acknowledge(count);
            self.waiting.pop_front();
        }
    }

    /// Submits and delivers until nothing is under way.
    pub(crate) fn settle(&mut self) -> bool {
        for _ in 0..64 {
            if !(self.submit() && self.pass_time()) {
                return false;
            }
        }
        self.waiting.is_empty()
    }
}
