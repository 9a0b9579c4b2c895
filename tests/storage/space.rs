//! Segments are freed, reused, and run out. Data of an earlier use must never return, and a log on a full disk must
//! recover.

use crate::model::Model;
use crate::workload::Workload;
use crate::world::{World, created, directory, found, options, recovery_options, try_recover};
use core::assert_matches;
use margay_engine::storage::log_manifest::LogManifest;
use margay_engine::storage::manifest::{ManifestCopy, ManifestKind};
use margay_engine::storage::payload::{CheckpointPointer, ChunkHeader, TailAction};
use margay_engine::storage::recovery::{GroupStatus, RecoveryError, recover};
use margay_engine::storage::{Disk, Log, NewEntry, format_log};
use margay_raft::{EntryKind, HardState, Position, WriteId};
use margay_simulation::disk::{DiskOptions, VirtualDisk};
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome, Fault, FaultPlan};
use margay_types::{GroupId, Index, LogTime, ReplicaNumber, Term};
use std::time::Duration;

fn manifest(disk: &VirtualDisk) -> LogManifest {
    let bytes = disk.bytes(&directory().join("manifest.a")).unwrap();
    let copy = ManifestCopy::parse(ManifestKind::Log, &bytes).unwrap();
    LogManifest::parse(&copy.body).unwrap()
}

/// A log that has used segments in several generations. No write is under way.
fn recycled(seed: u64, plan: FaultPlan) -> Option<(VirtualDisk, Model)> {
    let mut world = World::new(seed);
    world.disk.set_capacity_bytes(1 << 20);
    world.disk.set_plan(plan);
    Workload::new(seed).run(&mut world, 1200);
    let is_covered =
        world.settle() && world.log.on_idle(Duration::from_millis(9)).is_ok() && world.settle();
    is_covered.then(|| {
        (
            world.disk.crash(&CrashLoss::All(CrashOutcome::Kept)),
            world.model,
        )
    })
}

#[test]
fn a_segment_used_anew_never_shows_its_earlier_generation() {
    let mut reused = 0;
    for seed in 0..4 {
        let (disk, model) = recycled(seed, FaultPlan::none()).unwrap();
        let names = manifest(&disk).segments.into_iter().map(|entry| entry.name);
        reused += names.filter(|name| name.generation > 1).count();
        let error = World::next(disk, model, 2).err();
        assert!(error.is_none(), "seed {seed}: {error:?}");
    }
    assert!(reused > 0, "no segment was used anew");
}

/// A write is lost. In its place, there is a valid batch of an earlier generation.
#[test]
fn a_lost_write_over_an_earlier_generation_is_damage() {
    let (probe, _) = recycled(3, FaultPlan::none()).unwrap();
    drop(probe);
    for at in (250..600).step_by(7) {
        let plan = FaultPlan::none().with(at, Fault::Lost);
        let Some((disk, model)) = recycled(3, plan) else {
            continue;
        };
        let recovered = try_recover(&disk, 2).unwrap();
        let found = found(&disk, &recovered);
        let checked = found.and_then(|found| model.check_damaged(&found, &recovered.report));
        assert!(checked.is_ok(), "seed 3, lost write at {at}: {checked:?}");
    }
}

/// The disk is full and every segment is in use. Each restart must still find room.
#[test]
fn a_full_disk_recovers_and_goes_on_when_there_is_room() {
    let mut world = World::new(4);
    world.make_spares();
    let used = (1 << 30) - world.disk.run(free(&world.disk));
    world.disk.set_capacity_bytes(used);
    let mut workload = Workload::new(4);
    for life in 2..8 {
        workload.run(&mut world, 150);
        assert!(
            world.log.failure().is_none(),
            "life {life}: {:?}",
            world.log.failure()
        );
        let disk = world.disk.crash(&CrashLoss::Drawn(life));
        world = World::next(disk, world.model, life).unwrap();
    }
    world
        .disk
        .set_capacity_bytes(used + 4 * options().segment_bytes);
    workload.run(&mut world, 150);
    assert!(
        world.settle(),
        "the log does not go on: {:?}",
        world.log.failure()
    );
}

/// Hard states use up the reserve, to the last unit of the last segment. Such a log cannot start on a full disk, but
/// it must start when the disk has room again.
#[test]
fn a_log_without_a_spare_starts_again_when_the_disk_has_room() {
    let mut world = World::new(4);
    let used = (1 << 30) - world.disk.run(free(&world.disk));
    world.disk.set_capacity_bytes(used);
    world
        .log
        .create_group(GROUP, &created(GROUP, ReplicaNumber::new(1)))
        .unwrap();
    let mut promised = 0;
    for term in 1.. {
        let hard_state = HardState {
            term: Term::new(term),
            ..HardState::default()
        };
        let write = WriteId(u64::from(term));
        let is_written = world.log.save_hard_state(GROUP, hard_state, write).is_ok();
        if !is_written || !world.settle() {
            break;
        }
        promised = term;
    }
    let disk = world.disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    let refused = try_recover(&disk, 2).map(|recovered| recovered.report);
    assert_matches!(refused, Err(RecoveryError::NoSpare { .. }));
    disk.set_capacity_bytes(used + 4 * options().segment_bytes);
    let disk = disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    let recovered = try_recover(&disk, 3).unwrap();
    assert_eq!(recovered.groups[0].hard_state.term, Term::new(promised));
    let again = try_recover(&disk.crash(&CrashLoss::All(CrashOutcome::Lost)), 4).unwrap();
    assert_eq!(again.groups[0].hard_state.term, Term::new(promised));
}

/// The disk has room but is slow: making a spare takes as long as hundreds of batches. Meanwhile, entries and
/// checkpoints must leave the reserve to hard states. If the reserve is not enough, hard states wait for the spare.
#[test]
fn promises_outlast_the_making_of_a_spare() {
    for seed in 0..12 {
        let world = World::new(seed);
        world.make_spares();
        let World { disk, mut log, .. } = world;
        let replica = ReplicaNumber::new(1);
        log.create_group(GROUP, &created(GROUP, replica)).unwrap();
        let mut writes = (1..).map(WriteId);
        let (mut promised, mut pending) = (0, None);
        let (mut index, mut checkpoint) = (0, None);
        for step in 0..6000 {
            log.submit().unwrap();
            if step % (20 + seed * 10) == 0 {
                disk.turn();
            }
            disk.advance(disk.now() + Duration::from_millis(1));
            for completion in disk.take_completions() {
                let written = log.on_written(completion.token, completion.result);
                for (_, durable) in written.unwrap() {
                    pending = pending.filter(|write| write > durable);
                }
            }
            if index > 0 && log.make_space_using_reserve(6100) {
                let (at, number) = checkpoint.get_or_insert((log.last(GROUP), 0));
                write_piece(&mut log, *at, *number);
                *number += 1;
                checkpoint = checkpoint.filter(|(_, number)| *number <= 8);
            }
            if log.make_space(100) {
                index += 1;
                append(&mut log, index, writes.next().unwrap());
            }
            // A replica learns the next term only after the last one is durable.
            if pending.is_none() {
                promised += 1;
                pending = writes.next();
                let hard_state = HardState {
                    term: Term::new(promised),
                    ..HardState::default()
                };
                let saved = log.save_hard_state(GROUP, hard_state, pending.unwrap());
                assert!(saved.is_ok(), "seed {seed}, step {step}: {saved:?}");
            }
        }
        assert!(promised > 50, "seed {seed}: {promised} promises");
        assert!(index > 5, "seed {seed}: {index} entries");
        disk.drop_tasks();
    }
}

/// On a slow disk, filling a whole spare with zeros takes longer than a session's timeout.
#[test]
fn a_log_that_needs_a_spare_does_not_wait_until_it_is_filled() {
    let mut large = recovery_options(0);
    large.log.segment_bytes = 2 << 20;
    let disk = VirtualDisk::new(DiskOptions::default());
    disk.run(disk.create_directory(directory().parent().unwrap()))
        .unwrap();
    disk.run(format_log(&disk, &directory(), 1, &large.log))
        .unwrap();
    let mut log = disk
        .run(recover(disk.clone(), &directory(), &large))
        .unwrap()
        .log;
    log.create_group(GROUP, &created(GROUP, ReplicaNumber::new(1)))
        .unwrap();
    let pass_time = || disk.advance(disk.now() + Duration::from_millis(1));
    for index in 1.. {
        if !log.make_space(100) {
            break;
        }
        append(&mut log, index, WriteId(index));
        log.submit().unwrap();
        pass_time();
        for completion in disk.take_completions() {
            log.on_written(completion.token, completion.result).unwrap();
        }
    }
    let before = disk.written_bytes();
    while log.spare_bytes() < 2 * large.log.segment_bytes {
        pass_time();
        disk.turn();
    }
    let written = disk.written_bytes() - before;
    assert!(written < 1 << 20 && log.make_space(100), "{written}");
    disk.drop_tasks();
}

/// The `created` record of a quiet group keeps the oldest segment, while a busy group fills and frees later ones. One
/// of those has the record of the quiet group's recovery, also if there is a restart before it could be freed.
#[test]
fn a_recovery_of_a_group_outlives_the_segments_around_it() {
    let quiet = GroupId::new(2);
    for restarts in [false, true] {
        let World {
            mut disk, mut log, ..
        } = World::new(0);
        for group in [quiet, GROUP] {
            let born = created(group, ReplicaNumber::new(1));
            log.create_group(group, &born).unwrap();
        }
        for round in 0..12 {
            if round == 3 {
                log.record_forced_recovery(quiet, 1).unwrap();
            }
            write_checkpoint(&disk, &mut log, !restarts || !(3..6).contains(&round));
            if restarts && round == 5 {
                disk = disk.crash(&CrashLoss::All(CrashOutcome::Lost));
                log = try_recover(&disk, 2).unwrap().log;
            }
        }
        assert!(log.used_segments() < 8, "nothing was freed");
        let recovered = try_recover(&disk.crash(&CrashLoss::All(CrashOutcome::Lost)), 3).unwrap();
        let found = &recovered.groups[0];
        assert_eq!(found.status, GroupStatus::Serves, "restarts: {restarts}");
        assert_eq!(found.identity.unwrap().recovery_number, 1);
    }
}

/// Writes an entry and a checkpoint of nearly a segment, and waits until they are durable.
fn write_checkpoint(disk: &VirtualDisk, log: &mut Log<VirtualDisk>, frees: bool) {
    let settle = |log: &mut Log<VirtualDisk>| {
        for _ in 0..40 {
            log.submit().unwrap();
            disk.advance(disk.now() + Duration::from_millis(1));
            disk.turn();
            for completion in disk.take_completions() {
                log.on_written(completion.token, completion.result).unwrap();
            }
        }
    };
    settle(log);
    let index = log.last(GROUP).index.number() + 1;
    append(log, index, WriteId(index));
    for number in 0..8 + u32::from(frees) {
        write_piece(log, log.last(GROUP), number);
        settle(log);
    }
}

/// Writes the next piece of a checkpoint at `at`: eight chunks, then a pointer that releases the earlier entries.
fn write_piece(log: &mut Log<VirtualDisk>, at: Position, number: u32) {
    if number < 8 {
        let header = ChunkHeader {
            stream_epoch: 0,
            number,
        };
        let written = log.write_chunk(GROUP, at.index, header, &[7; 6000]);
        written.unwrap();
        return;
    }
    log.release(GROUP, log.checkpoint_covered(GROUP));
    let pointer = CheckpointPointer {
        at,
        floor: log.floor(GROUP),
        stream_epoch: 0,
        install_sequence: 0,
        stream_bytes: 0,
        chunk_count: number,
        replica: ReplicaNumber::new(1),
        tail_action: TailAction::Keep,
        stream_hash: [0; 16],
        live_hash: [0; 16],
        effect_chain: [0; 16],
    };
    log.write_pointer(GROUP, &pointer, Index::ZERO).unwrap();
    log.reclaim_segments();
}

fn append(log: &mut Log<VirtualDisk>, index: u64, write: WriteId) {
    let entry = NewEntry {
        group: GROUP,
        position: Position {
            term: Term::new(1),
            index: Index::new(index),
        },
        kind: EntryKind::CommandPlain,
        log_time: LogTime::ZERO,
        payload: &[&[7; 60]],
    };
    log.append_entry(&entry, write).unwrap();
}

const GROUP: GroupId = GroupId::new(7);

async fn free(disk: &VirtualDisk) -> u64 {
    disk.free_bytes(&directory()).await.unwrap()
}
