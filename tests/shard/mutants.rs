//! Checks that these schedules detect a broken rule. Each rule is broken on purpose in a separate process, which must
//! fail.
//!
//! Needs the feature `mutants`: `cargo test -p margay --features mutants --test shard mutants`.

use margay_types::mutant::{self, Guard, Mutant};

/// The rule that is broken, and the test that must fail.
const BY_SCHEDULE: &[(Mutant, &str)] = &[
    (
        Mutant::SecondTakeOver,
        "histories::of_two_runs_only_the_one_with_the_greater_ballot_takes_over",
    ),
    (
        Mutant::QuerySeesLess,
        "reads::a_follower_answers_once_it_has_what_the_asker_has_seen",
    ),
    (
        Mutant::NextFromTableAlone,
        "exactly_once::a_leader_whose_tail_is_on_disk_counts_it_before_it_takes_commands",
    ),
    (
        Mutant::KeepAlivesUnwritten,
        "sessions::a_session_that_is_heard_from_outlives_its_leaders",
    ),
    (
        Mutant::BornTwice,
        "replacing::an_invitation_is_carried_out_once",
    ),
    (
        Mutant::GoneNodeAdmitted,
        "nodes::a_removed_node_is_not_let_in_and_ends_at_each_start",
    ),
    (
        Mutant::CountedByNode,
        "replacing::a_new_replica_counts_for_nobody_before_it_votes",
    ),
    (
        Mutant::NumberUsedAgain,
        "moving::the_number_of_a_replica_that_has_left_is_not_given_again",
    ),
    (
        Mutant::RemovedReturns,
        "moving::a_late_invitation_does_not_bring_a_removed_replica_back",
    ),
    (
        Mutant::PromotedTooEarly,
        "moving::a_new_replica_votes_only_when_it_is_filled",
    ),
    (
        Mutant::OlderStepTaken,
        "moving::older_wishes_and_wishes_for_other_members_are_refused",
    ),
    (
        Mutant::StampsIgnored,
        "deletions::no_group_is_filled_by_another_one_of_its_number",
    ),
    (
        Mutant::DeletionUnrecorded,
        "deletions::a_deleted_group_does_not_come_back_with_its_node",
    ),
    (
        Mutant::CreatedAgain,
        "deletions::a_deleted_group_is_not_created_again",
    ),
    (
        Mutant::RefillUncounted,
        "streams::a_refilled_member_starts_from_its_own_later_checkpoints",
    ),
    (
        Mutant::StreamedLogReleased,
        "streams::the_log_behind_a_state_stays_until_the_member_has_it",
    ),
    (
        Mutant::StreamEndsEarly,
        "streams::a_state_of_many_chunks_arrives_whole",
    ),
    (
        Mutant::ChunksNotAwaited,
        "streams::a_state_is_installed_only_when_its_chunks_are_durable",
    ),
    (
        Mutant::FaultyEntryCounts,
        "damage::a_damaged_entry_comes_from_another_member",
    ),
    (
        Mutant::ReplacedWithoutQuorum,
        "replacing::what_would_cost_the_quorum_or_cannot_be_is_refused",
    ),
    (
        Mutant::EventsLostAtReconnect,
        "events::events_go_on_where_the_client_is_through_its_newest_binding",
    ),
    (
        Mutant::SentCountsAsReceived,
        "events::a_linearizable_command_waits_for_its_receivers_under_any_leader",
    ),
    (
        Mutant::LossMiscounted,
        "events::a_listener_that_comes_late_is_told_what_it_has_lost",
    ),
    (
        Mutant::NoTicks,
        "events::a_timer_fires_without_traffic_and_survives_its_leader",
    ),
];

#[test]
fn a_broken_rule_of_a_shard_turns_its_schedule_red() {
    mutant::demand_noticed(
        BY_SCHEDULE
            .iter()
            .map(|&(mutant, test)| Guard::of(mutant, test)),
    );
}
