//! File systems without direct I/O, or without `fallocate`.

use crate::workload::Workload;
use crate::world::{World, formatted_as, try_recover};
use margay_engine::storage::FileAccess;
use margay_simulation::disk::DiskOptions;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome, Fault, FaultPlan};
use margay_types::mutant::{self, Guard, Mutant};

/// One operation fails and the process ends; the next start may fail, too. A later one writes, and loses its power.
#[test]
fn what_a_failed_sync_left_in_the_cache_is_not_built_on() {
    let kind = DiskOptions {
        access: FileAccess::Buffered,
        ..DiskOptions::default()
    };
    for case in 0..600 {
        let (seed, at) = (case % 4, case / 4);
        let failing = |at| FaultPlan::none().with(at, Fault::Error);
        let mut world = World::on(formatted_as(seed, kind), seed);
        world
            .disk
            .set_plan(failing(world.disk.operation_count() + at));
        Workload::new(seed).run(&mut world, 400);
        let mut disk = world.disk.kill();
        if case % 3 == 0 {
            let whole = disk.fork();
            try_recover(&whole, 2).unwrap();
            disk.set_plan(failing(whole.operation_count() - 1 - case / 3 % 12));
            let _ = try_recover(&disk, 2);
            disk = disk.kill();
        }
        let went_on = World::next(disk, world.model, 3).and_then(|mut next| {
            Workload::new(seed + 1).run(&mut next, 40);
            next.settle();
            World::next(
                next.disk.crash(&CrashLoss::All(CrashOutcome::Lost)),
                next.model,
                4,
            )
        });
        assert_eq!(went_on.err(), None, "seed {seed}, error at {at}");
    }
}

#[test]
fn a_broken_rule_of_buffered_files_loses_what_was_acknowledged() {
    let test = "file_systems::what_a_failed_sync_left_in_the_cache_is_not_built_on";
    mutant::demand_noticed([Guard::of(Mutant::CacheTrusted, test)]);
}

#[test]
fn without_fallocate_every_segment_has_its_room_before_it_is_used() {
    let kind = DiskOptions {
        can_allocate: false,
        ..DiskOptions::default()
    };
    for seed in 0..8 {
        let mut world = World::on(formatted_as(seed, kind), seed);
        if seed >= 4 {
            world.make_spares();
        }
        world.disk.set_capacity_bytes(world.disk.used_bytes());
        Workload::new(seed).run(&mut world, 400);
        assert!(world.log.failure().is_none(), "seed {seed}");
        world.disk.set_capacity_bytes(kind.capacity_bytes);
        let next = World::next(world.disk.crash(&CrashLoss::Drawn(seed)), world.model, 2);
        assert_eq!(next.err(), None, "seed {seed}");
    }
}
