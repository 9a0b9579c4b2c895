//! Entries stay for as long as their machine keeps them, and no longer.

use crate::client::{Client, GROUP};
use crate::shelf::{Crash, LARGE_BYTES, Shelves, view};
use crate::skips::skip;
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::limits::REBUILDS_MAX;
use margay_engine::storage::SpaceLevel;
use margay_machine::StopReason;
use margay_simulation::disk_fault::{CrashLoss, FaultPlan};
use margay_types::{GroupId, Rules};
use margay_wire::admin::{LogsRequest, Raise, StatusRequest, UpgradeRequest};
use margay_wire::refusal::Refusal;

/// Each segment gets one small entry that stays.
fn scatter(shelves: &mut Shelves, keys: std::ops::Range<u32>) {
    for key in keys {
        shelves.put(key, 1_000 + key as usize);
        shelves.churn(1);
    }
}

fn reasons(shelves: &mut Shelves, place: usize) -> Vec<String> {
    let asked = StatusRequest {
        from_group: GROUP,
        groups_max: 1,
    };
    let number = shelves.world.now_ns;
    let status =
        Client::operate(&mut shelves.world, place, number).admin(&mut shelves.world, &asked);
    let damage = status.health.into_iter();
    let damage = damage.filter(|it| it.code == Code::KeptEntriesLost.number());
    damage.map(|it| it.text).collect()
}

#[test]
fn entries_below_the_checkpoint_come_back_after_a_power_cut() {
    let mut shelves = Shelves::new(3, 1);
    let last = (0..20).map(|key| shelves.put(key, 30_000)).last().unwrap();
    shelves.remove(5, 10);
    shelves.churn(8);
    shelves.world.steps(50);
    assert!(view(&mut shelves.world, 0).replica.log_floor().index > last);
    shelves.restart();
    assert!(
        view(&mut shelves.world, 0)
            .host
            .next_to_reinstate()
            .is_some()
    );
    let early = shelves.sizes(0).unwrap();
    assert_eq!(early.range(..20).count(), 15, "no answer of half a machine");
    shelves.demand_whole();
}

/// The log has at most 24 segments. Each start makes one that waits for all older ones.
#[test]
fn one_old_entry_holds_no_other_segment() {
    let mut shelves = Shelves::new(1, 1);
    shelves.put(0, 1_000);
    shelves.churn(30);
    assert_eq!(shelves.world.shard(0).relocated_bytes(), 0);
    for _ in 0..20 {
        shelves.restart();
        shelves.churn(2);
        shelves.world.steps(60);
    }
    assert_eq!(shelves.world.shard(0).space_level(), SpaceLevel::Free);
    shelves.restart();
    shelves.demand_whole();
}

#[test]
fn scattered_entries_are_copied_together_and_then_left_alone() {
    let mut shelves = Shelves::new(1, 1);
    scatter(&mut shelves, 0..40);
    shelves.world.steps(400);
    let copied = shelves.world.shard(0).relocated_bytes();
    assert!((30_000..1_000_000).contains(&copied), "{copied}");
    shelves.world.steps(600);
    assert_eq!(shelves.world.shard(0).relocated_bytes(), copied);
    shelves.restart();
    shelves.demand_whole();
}

/// Other shards keep the budget booked for longer than the test takes. The log has at most 24 segments.
#[test]
fn a_copy_that_waits_for_other_shards_goes_on_when_it_becomes_urgent() {
    let mut shelves = Shelves::new(1, 1);
    shelves.world.node(0).disk.set_background_cap(200);
    for key in 0..40 {
        scatter(&mut shelves, key..key + 1);
        shelves.world.steps(50);
    }
    assert_eq!(shelves.world.shard(0).space_level(), SpaceLevel::Free);
    shelves.restart();
    shelves.demand_whole();
}

#[test]
fn a_source_stays_until_its_copies_are_covered() {
    let mut shelves = Shelves::new(1, 1);
    for key in 0..8 {
        shelves.put(key, 1_000);
        (0..9).for_each(|large| _ = shelves.put(100 + 10 * key + large, LARGE_BYTES));
    }
    shelves.remove(100, 200);
    let mut cuts = 0;
    for _ in 0..300 {
        let before = shelves.world.shard(0).relocated_bytes();
        shelves.world.node(0).holds_writes = true;
        shelves.world.step();
        if shelves.world.shard(0).relocated_bytes() > before {
            let keepers = shelves.world.shard(0).kept_segments();
            shelves.world.node(0).holds_writes = false;
            shelves.world.step();
            assert!(
                shelves.world.shard(0).kept_segments() != keepers,
                "the source was let go early"
            );
            cuts += 1;
        }
        shelves.world.node(0).holds_writes = false;
        shelves.world.step();
    }
    assert!(cuts > 0);
    shelves.restart();
    shelves.demand_whole();
}

/// The power fails at each operation of the disk, while segments are swept, copied, freed and used again.
#[test]
fn no_power_cut_during_cleaning_loses_a_kept_entry() {
    let mut shelves = Shelves::new(1, 1);
    for key in 0..6 {
        shelves.put(key, 1_000);
        (0..9).for_each(|large| _ = shelves.put(100 + 10 * key + large, LARGE_BYTES));
    }
    shelves.remove(100, 200);
    shelves.world.crash(0);
    let before = shelves.world.node(0).disk.fork();
    let mut cuts_behind_copies = 0;
    for crash_after in 0.. {
        shelves.world.node(0).disk = before.fork();
        shelves.world.start(0);
        let disk = shelves.world.node(0).disk.clone();
        disk.set_plan(FaultPlan::crash_at(disk.operation_count() + crash_after));
        let mut has_copied = false;
        let is_cut = (0..200).any(|_| {
            has_copied = shelves.world.shard(0).relocated_bytes() > 0;
            shelves.world.step();
            shelves.world.node(0).shard.is_none()
        });
        if !is_cut {
            break;
        }
        cuts_behind_copies += u32::from(has_copied);
        shelves.world.node(0).disk = disk.crash(&CrashLoss::Drawn(crash_after));
        shelves.world.start(0);
        shelves.demand_whole();
        shelves.world.crash(0);
    }
    assert!(cuts_behind_copies > 2, "{cuts_behind_copies}");
}

/// One command releases all, and then nobody writes.
#[test]
fn a_large_release_frees_the_log_of_a_quiet_node() {
    let mut shelves = Shelves::new(3, 1);
    (0..100).for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    shelves.world.steps(100);
    assert!(shelves.world.shard(0).kept_segments().len() >= 10);
    shelves.remove(0, 100);
    shelves.world.steps(100);
    for place in 0..3 {
        assert_eq!(shelves.world.shard(place).kept_segments(), [0; 0]);
    }
}

#[test]
fn a_quiet_group_lets_go_of_a_version_with_its_last_entry() {
    let mut shelves = Shelves::new(1, 1);
    shelves.put(1, 10);
    shelves.world.node(0).has_next_shelf = true;
    shelves.restart();
    shelves.world.steps(300);
    let raise = Some(Raise {
        rules: Rules::NEWEST,
        machines: vec![("shelf".to_owned(), 2)],
        without: Vec::new(),
    });
    let mut operator = Client::operate(&mut shelves.world, 0, 77);
    operator.insist(&mut shelves.world, &UpgradeRequest { raise });
    let mut oldest = |world: &mut World| {
        world.steps(300);
        assert_eq!(view(world, 0).host.machine().1, 2);
        operator.admin(world, &LogsRequest).oldest_versions[0].1
    };
    assert_eq!(oldest(&mut shelves.world), 1);
    shelves.put(1, 20);
    assert_eq!(oldest(&mut shelves.world), 2);
}

/// A skip takes back what a command has released, and a replay needs what later commands have released.
#[test]
fn a_release_above_the_checkpoint_frees_nothing() {
    let mut shelves = Shelves::new(3, 1);
    scatter(&mut shelves, 0..4);
    for key in 0..3 {
        // Checkpoints are covered while these are applied.
        for _ in 0..30 {
            shelves.put(500, LARGE_BYTES);
            (0..3).for_each(|place| {
                assert_eq!(shelves.world.shard(place).absent_kept_entries(GROUP), [])
            });
        }
        shelves.remove(key, key + 1);
    }
    assert_eq!(shelves.call(3, &Crash), Err(Refusal::StoppedMachine));
    skip(&mut shelves.world, &[0, 1, 2]);
    shelves.world.steps(100);
    shelves.demand_whole();
    shelves.restart();
    shelves.demand_whole();
}

/// Returns the node that was left behind, with this many large entries that it lacks.
fn leave_behind(shelves: &mut Shelves, keys: std::ops::Range<u32>) -> usize {
    let away = (shelves.leader() + 1) % 3;
    shelves.world.isolate(away);
    keys.for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    shelves.churn(8);
    shelves.world.steps(50);
    let (leader, last) = (
        shelves.leader(),
        view(&mut shelves.world, away).replica.last_index(),
    );
    assert!(view(&mut shelves.world, leader).replica.log_floor().index > last);
    away
}

#[test]
fn a_stream_brings_the_live_entries_that_the_member_lacks() {
    let mut shelves = Shelves::new(3, 1);
    (0..40).for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    let (away, leader) = (leave_behind(&mut shelves, 40..50), shelves.leader());
    shelves.world.carried_bytes.clear();
    shelves.world.cuts.clear();
    shelves.world.until("the state is installed", |world| {
        (view(world, away).received_checkpoints > 0).then_some(())
    });
    assert_eq!(shelves.world.shard(away).absent_kept_entries(GROUP), []);
    let carried = shelves.world.carried_bytes[&(leader, away)];
    assert!(
        (10 * LARGE_BYTES..20 * LARGE_BYTES).contains(&carried),
        "{carried}"
    );
    shelves.demand_whole();
    shelves.restart();
    shelves.demand_whole();
}

#[test]
fn a_stream_goes_on_through_power_cuts_of_both_sides() {
    let mut shelves = Shelves::new(3, 1);
    let away = leave_behind(&mut shelves, 0..60);
    shelves.world.carried_bytes.clear();
    shelves.world.cuts.clear();
    let carried = |world: &crate::world::World| -> usize {
        let lines = world.carried_bytes.iter();
        lines
            .filter(|((_, to), _)| *to == away)
            .map(|(_, bytes)| bytes)
            .sum()
    };
    for (entries, is_sender) in [(15, false), (30, true), (45, false)] {
        let is_far = |world: &mut _| (carried(world) > entries * LARGE_BYTES).then_some(());
        shelves.world.until("the stream goes on", is_far);
        assert_eq!(view(&mut shelves.world, away).received_checkpoints, 0);
        let victim = if is_sender { shelves.leader() } else { away };
        shelves.world.crash(victim);
        shelves.world.start(victim);
    }
    shelves.demand_whole();
    assert!(
        carried(&shelves.world) < 120 * LARGE_BYTES,
        "it began again"
    );
}

/// The member is gone again, and nobody writes when its pin ends.
#[test]
fn what_only_a_pinned_checkpoint_needs_goes_with_the_pin() {
    let mut shelves = Shelves::new(3, 1);
    let (away, leader) = (leave_behind(&mut shelves, 0..40), shelves.leader());
    shelves.world.carried_bytes.clear();
    shelves.world.cuts.clear();
    shelves.world.until("entries are sent", |world| {
        (*world.carried_bytes.get(&(leader, away))? > LARGE_BYTES).then_some(())
    });
    shelves.world.isolate(away);
    shelves.remove(0, 40);
    shelves.world.steps(70);
    let follower = 3 - away - leader;
    assert_eq!(shelves.world.shard(follower).kept_segments().len(), 1);
    assert!(shelves.world.shard(leader).kept_segments().len() > 4);
    shelves.world.steps(200);
    assert_eq!(shelves.world.shard(leader).kept_segments().len(), 1);
}

/// A leader is cut off with entries that are never committed. Others get their indexes.
#[test]
fn an_entry_of_another_history_is_not_taken() {
    let mut shelves = Shelves::new(3, 1);
    shelves.put(0, 100);
    let old = shelves.leader();
    shelves.world.isolate(old);
    shelves.put_unanswered(1..20, 77);
    shelves.world.steps(200);
    (1..20).for_each(|key| _ = shelves.put(key, 200));
    shelves.churn(8);
    shelves.world.steps(50);
    shelves.world.cuts.clear();
    shelves.demand_whole();
    assert_eq!(view(&mut shelves.world, old).received_checkpoints, 1);
    shelves.restart();
    shelves.demand_whole();
}

/// The first one is a copy by then, among others in one record.
#[test]
fn damaged_entries_come_from_other_members_at_a_start() {
    let mut shelves = Shelves::new(3, 1);
    let entries = [0, 1, 2].map(|key| shelves.put(key, 1_000));
    scatter(&mut shelves, 3..12);
    shelves.world.steps(300);
    assert!(shelves.world.shard(0).relocated_bytes() > 0);
    (0..3).for_each(|place| shelves.damage(place, entries[place]));
    shelves.restart();
    shelves.demand_whole();
    (0..3).for_each(|place| assert_eq!(view(&mut shelves.world, place).received_checkpoints, 0));
}

#[test]
fn the_scrubber_has_a_damaged_entry_replaced_while_the_machine_runs() {
    let mut shelves = Shelves::new(3, 1);
    let entry = shelves.put(0, 1_000);
    shelves.churn(6);
    for place in 0..3 {
        shelves.damage(place, entry);
        for _ in 0..8 {
            shelves.world.shard(place).scrub_next_segment();
            shelves.world.steps(20);
        }
        shelves.world.steps(300);
        assert_eq!(reasons(&mut shelves, place), [""; 0]);
    }
    shelves.restart();
    shelves.demand_whole();
}

#[test]
fn an_entry_that_is_damaged_everywhere_is_named() {
    let mut shelves = Shelves::new(3, 1);
    let entry = shelves.put(0, 1_000);
    shelves.churn(6);
    (0..3).for_each(|place| shelves.damage(place, entry));
    let leader = shelves.leader();
    let (restarted, running) = ((leader + 1) % 3, (leader + 2) % 3);
    shelves.world.crash(restarted);
    shelves.world.start(restarted);
    for _ in 0..8 {
        shelves.world.shard(running).scrub_next_segment();
        shelves.world.steps(50);
    }
    let stopped = view(&mut shelves.world, restarted)
        .stopped
        .cloned()
        .unwrap();
    assert_eq!(stopped.reason, StopReason::Unreadable);
    let named = format!("no member has sent them: {entry}");
    assert!(stopped.message.ends_with(&named), "{stopped}");
    assert!(
        reasons(&mut shelves, running)
            .iter()
            .any(|it| it.contains(&named))
    );

    // Once it is released, nobody needs it.
    shelves.leave();
    shelves.remove(0, 1);
    shelves.churn(2);
    shelves.world.steps(2_000);
    shelves.demand_whole();
    assert_eq!(reasons(&mut shelves, running), [""; 0]);
}

#[test]
fn a_damaged_entry_that_the_others_have_released_is_mended_by_their_state() {
    let mut shelves = Shelves::new(3, 1);
    let entry = shelves.put(0, 1_000);
    shelves.churn(6);
    let damaged = (shelves.leader() + 1) % 3;
    shelves.damage(damaged, entry);
    shelves.world.crash(damaged);
    shelves.remove(0, 1);
    shelves.churn(2);
    shelves.world.start(damaged);
    shelves.world.steps(2_000);
    shelves.demand_whole();
    assert_eq!(view(&mut shelves.world, damaged).received_checkpoints, 1);
    assert_eq!(reasons(&mut shelves, damaged), [""; 0]);
}

/// Every segment stays half alive, so only copying frees any.
#[test]
fn a_full_disk_is_emptied_by_releasing() {
    for (nodes, pause_steps) in [(1, 0), (3, 0), (3, 1), (3, 3)] {
        let mut shelves = Shelves::new(nodes, 1);
        let refused = (0..).find_map(|key| Some((key, shelves.try_put(key, LARGE_BYTES).err()?)));
        let (count, refusal) = refused.unwrap();
        assert!(
            matches!(refusal, Refusal::NoSpace { .. }) && count > 150,
            "{count}: {refusal:?}"
        );
        shelves.restart();
        for key in (0..count).step_by(2) {
            shelves.world.steps(pause_steps);
            match shelves.try_remove(key, key + 1) {
                // A full leader hands over once the others have room.
                Err(Refusal::NotReady { .. } | Refusal::NotLeader { .. }) => {
                    shelves.leave();
                    shelves.remove(key, key + 1);
                }
                answer => answer.unwrap(),
            }
        }
        let has_room = |world: &mut crate::world::World| {
            (0..nodes)
                .all(|place| world.shard(place).space_level() == SpaceLevel::Free)
                .then_some(())
        };
        // The last cleaning and hand-over may still be under way.
        shelves.world.steps(100);
        shelves.world.until("there is room", has_room);
        shelves.leave();
        shelves.put(0, LARGE_BYTES);
        shelves.restart();
        shelves.demand_whole();
    }
}

/// Each segment is two thirds garbage, also those that the copies go to.
#[test]
fn a_log_whose_copies_lie_among_garbage_is_full_only_when_a_restart_would_not_help() {
    let mut shelves = Shelves::new(1, 1);
    let fill = |shelves: &mut Shelves, key: &mut u32| {
        let mut refusals = 0;
        while refusals < 20 {
            let is_done = shelves.try_put(*key, LARGE_BYTES / 4).is_ok()
                && shelves.try_put(0, LARGE_BYTES).is_ok();
            if is_done {
                (*key, refusals) = (*key + 1, 0);
            } else {
                refusals += 1;
                shelves.world.steps(20);
                shelves.leave();
            }
        }
    };
    let mut key = 1;
    fill(&mut shelves, &mut key);
    let before = key;
    shelves.restart();
    fill(&mut shelves, &mut key);
    assert!(
        key - before <= before / 20,
        "{before} entries before the restart, {key} after it"
    );
}

/// It takes no more entries, so it cannot learn from them that the others have released what fills it.
#[test]
fn a_follower_that_is_full_of_kept_entries_gets_the_smaller_state() {
    let mut shelves = Shelves::new(3, 1);
    let full = (shelves.leader() + 1) % 3;
    shelves.put(0, 100);
    shelves.world.steps(20);
    shelves.world.node(full).disk.set_capacity_bytes(9 << 20);
    (1..130).for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    assert!(shelves.world.shard(full).space_level() >= SpaceLevel::Hard);
    shelves.remove(1, 130);
    shelves.world.steps(500);
    shelves.demand_whole();
    assert_eq!(shelves.world.shard(full).space_level(), SpaceLevel::Free);
}

/// Otherwise the sessions of clients that waited for it would expire under the next leader.
#[test]
fn no_log_time_passes_while_the_leader_is_rebuilt() {
    let mut shelves = Shelves::new(3, 1);
    let entry = shelves.put(0, 1_000);
    shelves.churn(6);
    shelves.world.steps(50);
    let before = view(&mut shelves.world, 0).host.log_time();
    // The only member that has the entry is away for a while.
    (0..2).for_each(|place| shelves.damage(place, entry));
    shelves.restart();
    shelves.world.isolate(2);
    shelves.world.steps(900);
    assert!((0..2).any(|place| view(&mut shelves.world, place).replica.is_leader()));
    shelves.world.cuts.clear();
    shelves.demand_whole();
    shelves.put(1, 10);
    let passed_ns = view(&mut shelves.world, 0).host.log_time().since_ns(before);
    assert!(passed_ns < 3_000_000_000, "{passed_ns}");
}

#[test]
fn many_groups_are_rebuilt_in_turn() {
    let groups = 3 * u32::try_from(REBUILDS_MAX).unwrap();
    let mut shelves = Shelves::new(1, groups);
    for group in (1..=groups).rev() {
        shelves.group = GroupId::new(group);
        shelves.leave();
        shelves.put(0, 1_000);
    }
    shelves.churn(10);
    shelves.world.steps(100);
    shelves.restart();
    let rebuilding = |world: &mut crate::world::World| {
        let replicas = world.shard(0).replicas();
        replicas
            .filter(|it| it.host.next_to_reinstate().is_some())
            .count()
    };
    assert_eq!(rebuilding(&mut shelves.world), groups as usize);
    shelves.world.until("all are rebuilt", |world| {
        (rebuilding(world) == 0).then_some(())
    });
    shelves.demand_whole();
}

#[test]
fn a_binary_without_the_machine_frees_none_of_its_entries() {
    let mut shelves = Shelves::new(1, 1);
    scatter(&mut shelves, 0..6);
    for has_machine in [false, true] {
        shelves.world.node(0).has_counter = has_machine;
        shelves.restart();
        shelves.world.steps(500);
        assert_eq!(view(&mut shelves.world, 0).stopped.is_none(), has_machine);
    }
    shelves.demand_whole();
}
