//! Rules that a test breaks on purpose, one at a time: a test that cannot fail proves nothing.
//!
//! Tests are built with the feature `mutants`. Without it [`is`] is a constant `false`, and the compiler drops the
//! wrong code. Each variant is asked at the one place of its rule:
//!
//! ```text
//!   if mutant::is(Mutant::TornTailKept) { .. what a wrong implementation would do .. }
//! ```
//!
//! The choice is the process's: `MARGAY_MUTANT=torn-tail-kept` breaks a rule in whatever was built with the feature,
//! the server and every test; `--mutant` of the simulator and tests with several runs choose for themselves.
//!
//! Each variant names the test that fails because of it. Most of them fail seeds of the simulator, too:
//! `tests/simulation/noticed.txt` has the first one for each, with what it reports. A change in how faults are drawn
//! moves these seeds; the first command finds them again:
//!
//! ```text
//! cargo run --release -p margay-simulation --features mutants -- --find --seeds 1..1001 > tests/simulation/noticed.txt
//! cargo run --release -p margay-simulation --features mutants -- --mutant NAME --seeds A..B
//! ```
//!
//! The tests whose names contain `a_broken_rule` break the rules. `.ci/mutants` fails unless each variant was noticed.

#[cfg(feature = "mutants")]
mod choice;

#[cfg(feature = "mutants")]
pub use choice::{Guard, choose, demand_noticed, is, noticed};

macro_rules! mutants {
    ($($(#[doc = $text:literal])* $variant:ident = $name:literal,)*) => {
        /// A broken rule.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $($(#[doc = $text])* $variant,)*
        }

        impl Mutant {
            /// All of them.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];

            /// Its name on command lines.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

mutants! {
    // The core: votes, entries, commits.
    /// A vote leaves before it is durable.
    /// Test: `a_vote_is_durable_before_its_answer_leaves`.
    VoteNotDurable = "vote-not-durable",
    /// A vote goes to a candidate whose log is shorter than the voter's.
    /// Test: `a_later_leader_holds_what_was_committed`.
    VoteForShorterLog = "vote-for-shorter-log",
    /// Who voted in a term votes in it again.
    /// Test: `a_voter_that_crashed_after_its_vote_votes_for_nobody_else`.
    TwoVotesInOneTerm = "two-votes-in-one-term",
    /// A new replica votes before it has the entry that added it.
    /// Test: `a_new_replica_has_no_vote_until_it_has_the_entry_that_added_it`.
    UnnamedVotes = "unnamed-votes",
    /// An append is taken although the entry before it is another one here.
    /// Test: `a_follower_that_missed_several_terms_catches_up`.
    AppendWithoutCheck = "append-without-check",
    /// Entries go that stand behind those of a late append, although nothing contradicts them.
    /// Test: `a_short_or_old_append_truncates_nothing`.
    StaleAppendTruncates = "stale-append-truncates",
    /// A follower commits up to what its leader says, whether or not the logs are proven to agree there.
    /// Test: `a_follower_commits_only_what_the_leader_proved`.
    CommitPastProof = "commit-past-proof",
    /// Half of the voters, rounded down, are a quorum.
    /// Test: `a_deposed_leader_serves_no_read`.
    QuorumOfHalf = "quorum-of-half",
    /// An entry of an earlier term is committed by counting its copies.
    /// Test: `a_leader_counts_only_entries_of_its_term`.
    OldTermByCounting = "old-term-by-counting",
    /// A leader takes a follower's last index for what matches its own log.
    /// Test: `a_short_or_old_append_truncates_nothing`.
    MatchFromLastIndex = "match-from-last-index",
    /// A follower acknowledges entries before they are durable.
    /// Test: `an_acknowledgement_waits_for_the_contiguous_prefix`.
    AcknowledgedBeforeWrite = "acknowledged-before-write",
    /// A replica ignores the proof that it forgot what it had promised.
    /// Test: `a_replica_whose_disk_went_back_elects_nobody`.
    ProofIgnored = "proof-ignored",
    /// A replica that forgot what it had promised votes.
    /// Test: `a_replica_whose_disk_went_back_elects_nobody`.
    FencedVotes = "fenced-votes",
    /// A restart makes a replica whole that forgot what it had promised.
    /// Test: `a_fence_survives_a_restart`.
    FenceForgotten = "fence-forgotten",
    /// A replica that forgot is whole before it holds what its leader has committed.
    /// Test: `a_fenced_replica_is_whole_when_it_holds_what_is_committed`.
    WholeTooEarly = "whole-too-early",
    /// A leader sends entries from its log floor to a member that lacks earlier ones.
    /// Test: `a_member_behind_the_log_floor_needs_a_refill`.
    FloorIgnored = "floor-ignored",
    /// Nobody notices that a peer's process was restarted.
    /// Test: `a_read_of_an_earlier_life_is_not_answered_in_the_next`.
    EarlierLifeUnnoticed = "earlier-life-unnoticed",
    // Reads.
    /// A read is confirmed by a round that started before it.
    /// Test: `a_read_is_confirmed_by_a_round_that_started_after_it`.
    ReadByEarlierRound = "read-by-earlier-round",
    /// A lease is counted from the end of its round.
    /// Test: `a_lease_counts_from_the_start_of_its_round`.
    LeaseFromEndOfRound = "lease-from-end-of-round",
    /// A leader that has told a member to campaign still has a lease.
    /// Test: `a_leader_that_has_asked_for_a_successor_has_no_lease`.
    LeaseAfterTimeoutNow = "lease-after-timeout-now",
    /// A lease is judged by the time at which the turn began.
    /// Test: `a_leader_that_is_stopped_within_a_turn_gives_no_stale_answer`.
    LeaseByOldClock = "lease-by-old-clock",
    /// A new leader confirms reads before an entry of its own term is committed.
    /// Test: `no_read_before_the_first_entry_of_the_term_is_committed`.
    ReadBeforeOwnTerm = "read-before-own-term",
    /// A follower serves a linearizable read at its own commit index.
    /// Test: `a_follower_reads_at_an_index_that_its_leader_confirmed`.
    FollowerReadsOwnCommit = "follower-reads-own-commit",
    /// A query does not wait for the commands that its session issued before it.
    /// Noticed by its seed.
    QueryBeforeItsCommands = "query-before-its-commands",
    /// A query is answered from a state older than what its session has seen.
    /// Test: `a_follower_answers_once_it_has_what_the_asker_has_seen`.
    QuerySeesLess = "query-sees-less",
    // Sessions.
    /// A command that is sent again is executed again.
    /// Test: `a_duplicate_gets_the_first_output_and_is_not_executed`.
    DuplicateExecuted = "duplicate-executed",
    /// A new leader takes a session's next number from the applied table alone, whatever its unapplied tail holds.
    /// Test: `a_leader_whose_tail_is_on_disk_counts_it_before_it_takes_commands`.
    /// No seed can notice: the table executes a number once, whatever was appended.
    NextFromTableAlone = "next-from-table-alone",
    /// Outputs are dropped that their client has not acknowledged.
    /// Test: `a_duplicate_gets_the_first_output_and_is_not_executed`.
    OutputsDroppedEarly = "outputs-dropped-early",
    /// A session ends when its end is applied, although it was heard from since that was proposed.
    /// Test: `expiry_takes_effect_only_when_the_session_was_not_heard_from`.
    ExpiresAlthoughHeard = "expires-although-heard",
    /// The machine sees the end of a session as soon as an operator expires it.
    /// Test: `a_holder_that_hears_nothing_is_suspended_before_the_machine_sees_the_end`.
    RevokedEndsAtOnce = "revoked-ends-at-once",
    /// What a leader heard from idle sessions is not written down.
    /// Test: `a_session_that_is_heard_from_outlives_its_leaders`.
    KeepAlivesUnwritten = "keep-alives-unwritten",
    /// The first entry of a term refreshes no session.
    /// Test: `the_first_entry_of_a_term_refreshes_all`.
    NewTermRefreshesNobody = "new-term-refreshes-nobody",
    /// Each new term gives every session a whole timeout.
    /// Test: `new_terms_extend_a_session_by_one_timeout_in_all`.
    TermsExtendForEver = "terms-extend-for-ever",
    // The log on its disk.
    /// A write that goes on from one batch to the next is reported by the first.
    /// Test: `a_write_that_spans_batches_is_reported_by_the_last_of_them`.
    SpanningWriteEarly = "spanning-write-early",
    /// A batch is reported as durable before those in front of it have returned.
    /// Test: `completions_out_of_order_are_reported_as_a_prefix`.
    DurableOutOfOrder = "durable-out-of-order",
    /// Entries go when their checkpoint's pointer is written, not when it is covered.
    /// Test: `a_checkpoint_lets_entries_go_only_when_it_is_covered`.
    ReleasedUncovered = "released-uncovered",
    // Recovery.
    /// Recovery keeps a batch that was torn at the end of the log.
    /// Test: `power_cuts_at_drawn_operations_of_many_workloads_lose_nothing`.
    TornTailKept = "torn-tail-kept",
    /// Recovery forgets the floor that the checkpoint's pointer tells.
    /// Test: `the_term_at_the_floor_is_known_after_every_restart`.
    FloorForgotten = "floor-forgotten",
    /// A new life of a log goes on in the epoch of the one before.
    /// Test: `every_life_of_a_log_has_an_epoch_of_its_own`.
    EpochNotRaised = "epoch-not-raised",
    /// The restart batch is not synced.
    /// Test: `power_cuts_at_drawn_operations_of_many_workloads_lose_nothing`.
    RestartUnsynced = "restart-unsynced",
    /// A start takes what it reads from buffered files for durable once it has synced them.
    /// Test: `what_a_failed_sync_left_in_the_cache_is_not_built_on`.
    CacheTrusted = "cache-trusted",
    /// The batches of a real node are written without a sync.
    /// Test: `a_buffered_write_fails_with_its_sync`, and `tests/power`.
    SyncLeftOut = "sync-left-out",
    // Streams and repairs.
    /// The checkpoints of a refilled replica do not say that it was refilled.
    /// Test: `a_refilled_member_starts_from_its_own_later_checkpoints`.
    RefillUncounted = "refill-uncounted",
    /// The log behind a state is released before the member has the state.
    /// Test: `the_log_behind_a_state_stays_until_the_member_has_it`.
    StreamedLogReleased = "streamed-log-released",
    /// A stream counts as complete before its last chunk.
    /// Test: `a_state_of_many_chunks_arrives_whole`.
    StreamEndsEarly = "stream-ends-early",
    /// A stream is read back and installed before its chunks are on the disk.
    /// Test: `a_state_is_installed_only_when_its_chunks_are_durable`.
    ChunksNotAwaited = "chunks-not-awaited",
    /// A kept entry is reclaimed because its index is below the checkpoint.
    /// Test: `entries_below_the_checkpoint_come_back_after_a_power_cut`.
    KeptEntryReclaimed = "kept-entry-reclaimed",
    /// An entry is reclaimed although it was released above the checkpoint.
    /// Test: `a_release_above_the_checkpoint_frees_nothing`.
    ReleaseActedOnEarly = "release-acted-on-early",
    /// A segment is used again before the copies of its entries are covered.
    /// Test: `a_source_stays_until_its_copies_are_covered`.
    SourceReusedEarly = "source-reused-early",
    /// An entry of another history counts as the kept one with its index.
    /// Test: `an_entry_of_another_history_is_not_taken`.
    EntryOfOtherHistory = "entry-of-other-history",
    /// A stream is installed without the entries that live at its checkpoint.
    /// Test: `a_stream_brings_the_live_entries_that_the_member_lacks`.
    StreamWithoutEntries = "stream-without-entries",
    /// A backup takes the newest checkpoint, however old that is.
    /// Test: `a_backup_has_all_that_was_acknowledged_before`.
    BackupOfOldCheckpoint = "backup-of-old-checkpoint",
    /// A restored group keeps the sessions of its backup.
    /// Test: `a_restored_group_ends_its_sessions_and_goes_on_in_a_later_era`.
    SessionsOutliveRestore = "sessions-outlive-restore",
    /// Raising the version of a machine drops its handles.
    /// Test: `a_raise_keeps_the_handles`.
    RaiseDropsHandles = "raise-drops-handles",
    /// A replica takes part although one of its entries cannot be read.
    /// Test: `a_damaged_entry_comes_from_another_member`.
    FaultyEntryCounts = "faulty-entry-counts",
    /// A replica is given up although too few others have what it had.
    /// Test: `what_would_cost_the_quorum_or_cannot_be_is_refused`.
    ReplacedWithoutQuorum = "replaced-without-quorum",

    // Events and timers.
    /// A new binding goes on behind what was sent, not behind what was received.
    /// Test: `events_go_on_where_the_client_is_through_its_newest_binding`.
    EventsLostAtReconnect = "events-lost-at-reconnect",
    /// A client asks for its last event again, and takes it twice.
    /// Test: `a_hundred_seeds_keep_every_promise`.
    EventsTwice = "events-twice",
    /// A client passes an event on before the answer to the command that published it.
    /// Test: `a_hundred_seeds_keep_every_promise`.
    EventBeforeAnswer = "event-before-answer",
    /// An event counts as received when it is sent.
    /// Test: `a_linearizable_command_waits_for_its_receivers_under_any_leader`.
    SentCountsAsReceived = "sent-counts-as-received",
    /// A client is told of fewer lost events than there are.
    /// Test: `a_listener_that_comes_late_is_told_what_it_has_lost`.
    LossMiscounted = "loss-miscounted",
    /// Pending events are lost with a checkpoint.
    /// Test: `pending_events_share_their_bytes_through_a_checkpoint`.
    EventsNotRestored = "events-not-restored",
    /// The events of a callback that panicked leave with a later entry.
    /// Test: `a_skipped_callback_leaves_no_trace_and_the_rest_of_its_entry_counts`.
    SkippedPublishes = "skipped-publishes",
    /// An entry fires timers that are not due.
    /// Test: `timers_fire_when_due_and_before_the_command_of_their_entry`.
    TimerFiresEarly = "timer-fires-early",
    /// A period counts from when its timer fired, not from its deadline.
    /// Test: `a_repeating_timer_keeps_its_phase_and_counts_missed_periods`.
    RepeatDrifts = "repeat-drifts",
    /// A restored timer fires again for its last deadline.
    /// Test: `a_repeating_timer_keeps_its_phase_and_counts_missed_periods`.
    TimerTwiceAfterRestart = "timer-twice-after-restart",
    /// Timers are lost with a checkpoint.
    /// Test: `a_backlog_of_timers_keeps_its_order_through_a_checkpoint`.
    TimersNotRestored = "timers-not-restored",
    /// A leader appends nothing when a timer is due.
    /// Test: `a_timer_fires_without_traffic_and_survives_its_leader`.
    NoTicks = "no-ticks",
    // Births, and the shards of a node.
    /// The manifest passes births whose records are not durable on other shards.
    /// Test: `the_manifest_waits_for_the_records_on_all_shards`.
    ManifestBeforeSiblings = "manifest-before-siblings",
    /// A node carries out an invitation again, and so gives birth to the same replica twice.
    /// Test: `an_invitation_is_carried_out_once`.
    BornTwice = "born-twice",
    /// A node that was removed, replaced or given up is let in again.
    /// Test: `a_removed_node_is_not_let_in_and_ends_at_each_start`.
    GoneNodeAdmitted = "gone-node-admitted",
    /// What a replica acknowledges counts for the one whose place it takes, because both are on the same node.
    /// Test: `a_new_replica_counts_for_nobody_before_it_votes`.
    CountedByNode = "counted-by-node",
    /// A new replica gets the number of one that has left.
    /// Test: `the_number_of_a_replica_that_has_left_is_not_given_again`.
    NumberUsedAgain = "number-used-again",
    /// A late invitation creates a replica again that was removed.
    /// Test: `a_late_invitation_does_not_bring_a_removed_replica_back`.
    RemovedReturns = "removed-returns",
    /// A learner takes the place of a voter although it is not up to date.
    /// Test: `a_new_replica_votes_only_when_it_is_filled`.
    PromotedTooEarly = "promoted-too-early",
    /// A group follows the wishes of an older version of group 0.
    /// Test: `older_wishes_and_wishes_for_other_members_are_refused`.
    OlderStepTaken = "older-step-taken",
    /// A replica acts before the manifest knows of it.
    /// Test: `a_replica_acts_when_the_manifest_knows_of_it_wherever_the_power_went_off`.
    ActsBeforeManifest = "acts-before-manifest",
    /// Replicas of two groups with the same number hear each other.
    /// Test: `no_group_is_filled_by_another_one_of_its_number`.
    StampsIgnored = "stamps-ignored",
    /// A node obeys a run of a recovery although it has promised a greater ballot.
    /// Test: `of_two_runs_only_the_one_with_the_greater_ballot_takes_over`.
    SecondTakeOver = "second-take-over",
    /// A deleted replica is dropped, and the log does not say so.
    /// Test: `a_deleted_group_does_not_come_back_with_its_node`.
    DeletionUnrecorded = "deletion-unrecorded",
    /// A creation is carried out again, although the manifest covers it.
    /// Test: `a_deleted_group_is_not_created_again`.
    CreatedAgain = "created-again",
    /// A frame hops to a shard that did not give its attachment out.
    /// Noticed by its seed.
    AttachmentHomeWrong = "attachment-home-wrong",
    /// The checksum of a frame's body is not compared.
    /// Test: `a_flipped_bit_in_a_body_ends_the_frames`.
    BodyUnchecked = "body-unchecked",
    /// A copy of a node takes the place of the original, although the link to that one answers.
    /// Test: `a_twin_is_refused_while_the_original_answers`.
    TwinAdmitted = "twin-admitted",
    /// A peer that connects again is believed to have forgotten nothing, unless its process is a new one.
    /// Test: `a_follower_that_goes_back_with_its_memory_is_fenced_and_catches_up`.
    SameLifeTrusted = "same-life-trusted",
    /// A leader that went back in time keeps what it has appended since.
    /// Test: `a_leader_that_goes_back_keeps_none_of_the_entries_that_it_appends_in_place_of_forgotten_ones`.
    OwnTailKept = "own-tail-kept",
    /// A leader admits every member that wants to repack.
    /// Test: `replicas_with_the_same_holes_repack_one_at_a_time_and_the_leader_last`.
    AllRepackAtOnce = "all-repack-at-once",
    /// A leader that holds for a backup appends a command.
    /// Test: `a_leader_that_holds_appends_nothing`.
    HoldLetsEntryThrough = "hold-lets-entry-through",
    /// A leader calls its hold unbroken without asking whether it still leads.
    /// Test: `a_leader_that_was_replaced_does_not_call_its_hold_unbroken`.
    HoldWithoutRound = "hold-without-round",
    /// A voter that forgot what it had acknowledged counts when the effect of a failure is judged.
    /// Test: `a_voter_that_has_forgotten_counts_for_nothing`.
    ForgetfulVoterCounted = "forgetful-voter-counted",
    /// A checkpoint has the options that the group had before they were altered.
    /// Test: `altered_options_outlive_a_checkpoint`.
    OptionsForgotten = "options-forgotten",
    /// A replica that is short of memory passes over commands, instead of the leader refusing them.
    /// Test: `a_full_follower_applies_what_the_others_apply`.
    MarkDecidesAtApply = "mark-decides-at-apply",
    // The client.
    /// A client acknowledges outputs that it has not received.
    /// Noticed by its seed.
    AcknowledgedUnreceived = "acknowledged-unreceived",
    /// A client that is bound again sends what is unanswered under the numbers that the leader expects next.
    /// Noticed by its seed.
    RenumberedWhenBound = "renumbered-when-bound",
    /// A client that is bound again sends only what the leader's log does not hold.
    /// Noticed by its seed.
    UnansweredNotRepeated = "unanswered-not-repeated",
    /// A client takes a map that is older than the one it has.
    /// Test: `a_map_that_is_older_is_not_taken`.
    OlderMapTaken = "older-map-taken",
    /// A session that reads at another replica forgets what it has seen.
    /// Test: `a_session_that_changes_its_replica_never_reads_an_older_state`.
    ReadGoesBack = "read-goes-back",
    /// A client does not pass on the index of a token.
    /// Test: `a_read_with_a_token_waits_for_its_index`.
    TokenIgnored = "token-ignored",
    /// A client suspends a session only after its group may have expired it.
    /// Test: `a_session_that_is_cut_off_is_suspended_before_it_expires`.
    SuspendedLate = "suspended-late",
}

impl Mutant {
    /// The one of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mutant| mutant.name() == name)
    }
}

/// Is this rule broken? Never, in a build without the feature `mutants`.
#[cfg(not(feature = "mutants"))]
#[must_use]
#[inline(always)]
pub const fn is(_: Mutant) -> bool {
    false
}
