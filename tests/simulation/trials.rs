//! Trials one by one. The ordinary seeds draw and mix them.

use crate::seeds::demand_kept;
use margay_simulation::faults::trials::Trial;
use margay_simulation::run::scale;
use margay_simulation::trace::{Trace, Verbosity};

/// Each deletion of a keyspace reaches every node, and no promise is broken meanwhile.
#[test]
fn keyspaces_are_deleted_under_all_faults() {
    demand_kept(&[Trial::Deleting], 2_000, 1..=15);
}

/// Each replacement ends, and no promise is broken meanwhile.
#[test]
fn replicas_are_replaced_under_all_faults() {
    demand_kept(&[Trial::Replacing], 2_000, 1..=15);
}

/// Each change of members ends, cancelled or not, and no promise is broken meanwhile.
#[test]
fn replicas_are_moved_under_all_faults() {
    demand_kept(&[Trial::Moving], 2_000, 1..=20);
}

/// Each change of the nodes ends, and no promise is broken meanwhile.
#[test]
fn nodes_come_and_go_under_all_faults() {
    demand_kept(&[Trial::Nodes], 3_000, 1..=10);
}

/// Damaged replicas are repaired by others, and nothing is lost.
#[test]
fn bits_that_flip_are_repaired_under_all_faults() {
    demand_kept(&[Trial::Flips], 5_000, 1..=15);
    // Entries that were just repaired are still in memory, and another member asks for them.
    demand_kept(&[Trial::Flips], 20_000, [246]);
    // The node is paused from before its last batch has a witness until the flip.
    let all = [Trial::Flips, Trial::Replacing, Trial::Deleting];
    demand_kept(&all, 3_000, [26_277]);
    // The answer to a creation is lost, and the next leader cannot make the machine.
    demand_kept(&all, 3_000, [53_906]);
}

/// Replicas that forgot get everything back, and nothing is lost.
#[test]
fn older_disks_are_put_back_under_all_faults() {
    demand_kept(&[Trial::OlderDisk], 2_000, 1..=6);
    // A mistake of a machine keeps a third replica behind.
    demand_kept(&[Trial::OlderDisk], 2_000, [1_489, 1_584]);
    // The cluster has grown from one node, and the copy would be from a time when groups had no other voter.
    demand_kept(&[Trial::OlderDisk, Trial::Nodes], 2_000, [500_062]);
    // The node was invited to the newest group, and the copy is from before that.
    demand_kept(&[], 5_000, [3_202_106]);
    // The third member is full for good, so the one that has forgotten never votes again.
    demand_kept(&[], 5_000, [7_201_665]);
}

/// Idle sessions cost few writes, and logs give back the segments that the faults made them take.
#[test]
fn logs_at_rest_write_and_keep_little() {
    demand_kept(&[Trial::Quiescence], 2_000, 1..=8);
}

/// Two operators recover what is left of a cluster. No survivor loses committed entries, and all groups serve.
#[test]
fn clusters_are_recovered_under_all_faults() {
    // In 4, 13 and 21, the survivors cannot see each other.
    let mut reports = demand_kept(&[Trial::Recovery], 1_500, [2, 3, 4, 5, 13]);
    reports.extend(demand_kept(
        &[Trial::Recovery, Trial::Moving],
        1_500,
        [8, 21],
    ));
    assert!(reports.iter().all(|it| it.recoveries > 0));
    assert!(reports.iter().any(|it| it.forks > 0 && it.drops > 0));
    // One operator reaches only a new replica of a group, which was never filled.
    // In the second, group 0 goes on with an empty log, and knows no other group any more.
    demand_kept(&[], 5_000, [3_202_334, 7_201_956]);
}

/// The run that counts what grows with a cluster, in a small size.
#[test]
fn a_cluster_grows_and_is_counted() {
    let counted = scale::measure(1, (8, 100), &Trace::new(Verbosity::Quiet)).unwrap();
    assert!(counted.contains("28 connections"), "{counted}");
}

/// The entries that name a session's owner, and those of the audit, pass through elections and checkpoints.
#[test]
fn clients_have_certificates() {
    demand_kept(&[Trial::Principals], 2_000, 1..=10);
}

/// Paced work is 32 times slower. Logs must not fill up for that, and replicas must still catch up.
#[test]
fn budgets_are_shared_with_busy_shards() {
    demand_kept(&[Trial::BusyShards, Trial::Replacing], 2_000, 1..=6);
}

/// The opening comes again just before the entry that would expire its session.
#[test]
fn a_repeated_opening_keeps_its_session() {
    demand_kept(&[], 20_000, [3_701_193]);
}

/// The replica stops, because the others have released the entry, and then gets their state.
#[test]
fn a_kept_entry_with_a_flipped_bit_is_released_elsewhere() {
    demand_kept(&[], 20_000, [3_700_830]);
}

/// No damaged frame is acted on, and each side goes on as after any lost connection.
#[test]
fn bits_flip_in_the_network() {
    let reports = demand_kept(&[Trial::DamagedFrames], 2_000, 1..=8);
    assert!(reports.iter().map(|it| it.flipped_bits).sum::<u64>() > 50);
}

/// A copy is refused beside its node. After it has acted for the paused node, that one is fenced.
#[test]
fn a_twin_harms_nobody() {
    // What the copy promises is waiting in a socket of the paused node.
    demand_kept(&[], 5_000, [7_200_294]);
    let reports = demand_kept(&[Trial::Twins], 1_000, 1..=6);
    assert!(reports.iter().any(|it| it.fences > 0));
}

/// The copy asks for votes in a term that no other replica adopts. The original later votes for another in that term.
#[test]
fn a_killed_twin_takes_its_candidacy_with_it() {
    demand_kept(&[], 20_000, [3_466_191_862]);
}

#[test]
fn a_node_that_leaves_gets_no_twin() {
    demand_kept(&[], 20_000, [3_466_192_073]);
}

/// A disk still hangs when the faults end, for longer than the timeout of a session. A session that the final check
/// opened during that time would expire before its command.
#[test]
fn the_final_check_waits_for_a_disk_that_still_hangs() {
    demand_kept(&[], 20_000, [447_881_037]);
}

/// Holds harm no client, and each backup whose holds were all called unbroken had its moment.
#[test]
fn backups_are_of_one_moment_under_all_faults() {
    let reports = demand_kept(&[Trial::Holds], 3_000, 1..=10);
    assert!(reports.iter().map(|it| it.consistent_backups).sum::<u64>() >= 10);
}

/// Whatever a node refuses, puts off or drops, all replicas come to the same state.
#[test]
fn nodes_are_short_of_memory_under_all_faults() {
    let reports = demand_kept(&[Trial::ShortMemory], 4_000, 1..=8);
    assert!(reports.iter().any(|it| it.unloads > 0));
    // A leader without its state hears the chain of a healthy member, and has none to compare it with.
    demand_kept(&[], 20_000, [9_700_711]);
}

#[test]
fn nodes_repack_and_keep_a_reserve_under_all_faults() {
    let reports = demand_kept(&[Trial::Holes, Trial::Reserve], 12_000, [7, 16]);
    assert!(reports.iter().any(|it| it.repacks > 0));
}

/// Each put is judged by the limit at its own index.
#[test]
fn options_change_under_all_faults() {
    let reports = demand_kept(&[Trial::Options], 2_000, 1..=8);
    assert!(reports.iter().map(|it| it.alterations).sum::<u64>() >= 10);
    // The leader is on a node whose replica of group 0 is damaged.
    demand_kept(&[], 5_000, [7_700_230]);
}

/// The node starts without its state, has no entry above the checkpoint, and is elected.
#[test]
fn a_leader_without_its_state_goes_on_in_log_time() {
    demand_kept(&[], 5_000, [7_500_891]);
}

/// The first state was read, but the others had released its kept entries.
#[test]
fn a_refill_that_ends_for_another_reason_than_memory_is_tried_again() {
    demand_kept(&[], 5_000, [7_501_237]);
}

/// The log is full of entries whose commit the replica has missed, and the leader has only a state for it.
#[test]
fn a_small_state_frees_a_full_log() {
    demand_kept(&[], 5_000, [7_501_807]);
}

/// One follower is silent, and the other answers that it is fenced. That brings the loss of the quorum nearer.
#[test]
fn a_leader_sets_its_alarm_anew_when_a_member_is_fenced() {
    demand_kept(&[], 5_000, [7_600_929]);
}

/// The leader's machine is wrong, one voter is off, and the other needs the state.
#[test]
fn a_wrong_state_goes_only_to_a_group_that_has_no_other() {
    demand_kept(&[], 2_000, [7_901_107]);
}

#[test]
fn entries_take_many_turns_under_all_faults() {
    demand_kept(&[Trial::Pauses], 2_000, 0..6);
}

/// Three errands are left for three nodes, and each keeps meeting a node that does not lead its group.
#[test]
fn the_operator_meets_each_node_with_each_errand() {
    demand_kept(&[], 2_000, [8_100_037]);
}

/// Nobody can confirm the checkpoint of a machine that has stopped everywhere.
#[test]
fn a_replica_is_replaced_although_all_machines_have_stopped() {
    demand_kept(&[], 2_000, [8_103_958]);
}

#[test]
fn a_replica_that_differs_is_found_under_a_trickle_of_entries() {
    demand_kept(&[], 2_000, [8_104_704, 8_105_437]);
}

#[test]
fn a_replica_repacks_only_from_a_checkpoint_that_has_its_members() {
    demand_kept(&[], 20_000, [9_501_044]);
}
