//! The power fails at every operation of a workload, and at every operation of the recovery after it. Acknowledged
//! data must not be lost, deleted data must not return, and the next power cut must not take more.

use crate::workload::Workload;
use crate::world::{World, directory, formatted, recovery_options, try_recover};
use margay_engine::storage::recovery::recover;
use margay_simulation::disk::VirtualDisk;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome, FaultPlan};
use margay_types::Random;

const SEED: u64 = 20_26;
const STEPS: usize = 400;

/// Runs the workload until the power fails at operation `at` of its first life. `None` if it ends before that.
fn crashed_at(seed: u64, at: u64) -> Option<World> {
    let mut world = World::new(seed);
    world
        .disk
        .set_plan(FaultPlan::crash_at(world.disk.operation_count() + at));
    Workload::new(seed).run(&mut world, STEPS);
    world.disk.is_crashed().then_some(world)
}

fn operation_count(seed: u64) -> u64 {
    let mut world = World::new(seed);
    let before = world.disk.operation_count();
    Workload::new(seed).run(&mut world, STEPS);
    assert!(
        world.log.failure().is_none(),
        "seed {seed}: {:?}",
        world.log.failure()
    );
    world.disk.operation_count() - before
}

fn losses(at: u64) -> Vec<CrashLoss> {
    let fate = match at % 3 {
        0 => CrashOutcome::Kept,
        1 => CrashOutcome::Lost,
        _ => CrashOutcome::Readable,
    };
    vec![
        CrashLoss::All(fate),
        CrashLoss::Drawn(at * 2),
        CrashLoss::Drawn(at * 2 + 1),
    ]
}

/// Recovers, continues the workload, cuts the power again, and recovers again.
fn goes_on(disk: VirtualDisk, world: &World, seed: u64, loss: &CrashLoss) -> Result<(), String> {
    let mut second = World::next(disk, world.model.clone(), 2)?;
    Workload::new(seed + 1).run(&mut second, 12);
    let third = second.disk.crash(loss);
    let mut third = World::next(third, second.model, 3)?;
    if !third.settle() {
        return Err(String::from("the third life cannot write"));
    }
    World::next(
        third.disk.crash(&CrashLoss::All(CrashOutcome::Lost)),
        third.model,
        4,
    )?;
    Ok(())
}

#[test]
fn a_power_cut_at_any_operation_loses_nothing_acknowledged() {
    let count = operation_count(SEED);
    assert!(
        count > 100,
        "a workload of {count} operations proves little"
    );
    for at in 0..count {
        let world = crashed_at(SEED, at).expect("the same seed makes the same operations");
        for loss in losses(at) {
            let disk = world.disk.fork().crash(&loss);
            let result = goes_on(disk, &world, SEED + at, &CrashLoss::All(CrashOutcome::Lost));
            assert!(
                result.is_ok(),
                "seed {SEED}, crash at {at}, {loss:?}: {result:?}"
            );
        }
    }
}

/// Writes are torn. If few sectors are undecided, every subset of them is tried.
#[test]
fn every_subset_of_sectors_of_an_unacknowledged_write_is_survived() {
    let count = operation_count(SEED);
    let mut tried = 0;
    for at in (0..count).step_by(3) {
        let world = crashed_at(SEED, at).expect("the same seed makes the same operations");
        let undecided = world.disk.undecided_count();
        if undecided == 0 || undecided > 63 {
            continue;
        }
        let subsets = 1_u64 << undecided.min(5);
        for subset in 0..subsets {
            // The low bits take all values. The other bits follow a pattern that changes with them.
            let mask = subset | subset.wrapping_mul(0x9E37_79B9_7F4A_7C15) << 5;
            let disk = world.disk.fork().crash(&CrashLoss::Mask(mask));
            let result = World::next(disk, world.model.clone(), 2);
            let error = result.err();
            assert!(
                error.is_none(),
                "seed {SEED}, crash at {at}, mask {mask:#x}: {error:?}"
            );
            tried += 1;
        }
    }
    assert!(tried > 200, "{tried} subsets prove little");
}

/// Invariant 7: a recovery that was interrupted leaves nothing that changes the next one.
#[test]
fn a_power_cut_at_any_operation_of_recovery_changes_nothing() {
    let count = operation_count(SEED);
    for at in (0..count).step_by(29) {
        let world = crashed_at(SEED, at).expect("the same seed makes the same operations");
        let crashed = world.disk.crash(&CrashLoss::Drawn(at));
        let whole = crashed.fork();
        try_recover(&whole, 2).unwrap();
        let operations = whole.operation_count();
        for within in 0..operations {
            let disk = crashed.fork();
            disk.set_plan(FaultPlan::crash_at(within));
            let options = recovery_options(2);
            let interrupted = disk.run(recover(disk.clone(), &directory(), &options));
            assert!(
                disk.is_crashed() || interrupted.is_ok(),
                "crash at {at}, then {within}"
            );
            for loss in [
                CrashLoss::All(CrashOutcome::Lost),
                CrashLoss::All(CrashOutcome::Kept),
                CrashLoss::Drawn(within),
            ] {
                let again = disk.fork().crash(&loss);
                let error = World::next(again, world.model.clone(), 3).err();
                assert!(
                    error.is_none(),
                    "seed {SEED}, crash at {at}, in recovery at {within}, {loss:?}: {error:?}"
                );
            }
        }
    }
}

/// Many seeds with a few crash points each, to cover other mixes of the workload.
#[test]
fn power_cuts_at_drawn_operations_of_many_workloads_lose_nothing() {
    for seed in 0..40 {
        let count = operation_count(seed);
        let at = (seed * 37) % count.max(1);
        let Some(world) = crashed_at(seed, at) else {
            continue;
        };
        for draw in 0..3 {
            let loss = CrashLoss::Drawn(seed * 8 + draw);
            let disk = world.disk.fork().crash(&loss);
            let result = goes_on(disk, &world, seed + 1000, &CrashLoss::Drawn(seed + draw));
            assert!(
                result.is_ok(),
                "seed {seed}, crash at {at}, {loss:?}: {result:?}"
            );
        }
    }
}

/// Whatever one life leaves must be there in all later ones, including deletions. Meanwhile, segments are freed and
/// reused, the end of each life is torn, and every third start is interrupted.
#[test]
fn many_lives_in_a_row_lose_nothing_acknowledged() {
    for seed in 0..16 {
        let mut world = World::new(seed);
        let mut workload = Workload::new(seed);
        let mut random = Random::new(seed);
        for life in 2..12 {
            workload.run(&mut world, usize::try_from(random.below(300)).unwrap());
            let failure = world.log.failure();
            assert!(failure.is_none(), "seed {seed}, life {life}: {failure:?}");
            let mut disk = world.disk.crash(&CrashLoss::Drawn(random.below(u64::MAX)));
            if random.chance(1, 3) {
                disk.set_plan(FaultPlan::crash_at(random.below(60)));
                let _ = try_recover(&disk, life);
                disk = disk.crash(&CrashLoss::Drawn(random.below(u64::MAX)));
            }
            let next = World::next(disk, world.model, life);
            world = next.unwrap_or_else(|error| panic!("seed {seed}, life {life}: {error}"));
        }
    }
}

#[test]
fn a_fresh_log_survives_a_power_cut_before_its_first_batch() {
    let disk = formatted(1);
    for life in 1..8 {
        let recovered = try_recover(&disk, life);
        assert!(recovered.is_ok(), "life {life}: {:?}", recovered.err());
    }
}
