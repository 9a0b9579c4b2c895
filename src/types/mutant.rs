//! Defines *mutants*: deliberate bugs that tests inject, one at a time, to prove that the tests can detect them.
//!
//! Tests are built with the feature `mutants`. Without that feature, [`is`] is a constant `false`, and the compiler
//! removes the buggy code. The buggy code stands next to the correct code, behind a condition:
//!
//! ```text
//!   if mutant::is(Mutant::TornTailKept) { .. what a wrong implementation would do .. }
//! ```
//!
//! The active mutant is a setting of the whole process. For example, `MARGAY_MUTANT=torn-tail-kept` activates a mutant
//! in any binary that was built with the feature, whether the server or a test. The simulator's option `--mutant`
//! overrides that variable, and so does a test that calls `choose`.
//!
//! Each variant's comment describes the buggy behaviour, and says what detects it:
//! * "Test:" names a test that fails with the mutant, or a script in `tests/raft/scripts` that does.
//! * "Noticed by its seed" means that a simulator run with a known random seed fails with the mutant.
//!
//! `tests/simulation/noticed.txt` lists the mutants that the simulator detects, each with its first failing seed and
//! the reported failure. The seeds change whenever the simulator changes how it draws faults. The first command below
//! finds them again, and the second runs one mutant:
//!
//! ```text
//! cargo run --release -p margay-simulation --features mutants -- --find --seeds 1..1001 > tests/simulation/noticed.txt
//! cargo run --release -p margay-simulation --features mutants -- --mutant NAME --seeds A..B
//! ```
//!
//! The tests whose names contain `a_broken_rule` activate the mutants. `.ci/mutants` fails unless every mutant was
//! detected.
//!
//! The variants use these terms:
//! * A *checkpoint* is a snapshot of a group's state. Its *pointer* is the log record that refers to it.
//! * A *kept entry* is a log entry that a state machine retains as part of its state.
//! * A *batch* is a set of log records that go to disk together. A batch is *covered* once a later batch, itself
//!   durable, records that the earlier one is durable.
//! * A *shard* is one core of a node, with its own log. The *manifest* is the node's metadata file.
//! * An *invitation* is a leader's request that a node create a replica.
//! * In a *forced recovery*, an operator lets a group continue without its quorum.

#[cfg(feature = "mutants")]
mod choice;

#[cfg(feature = "mutants")]
pub use choice::{Guard, choose, demand_noticed, is, noticed};

macro_rules! mutants {
    ($($(#[doc = $text:literal])* $variant:ident = $name:literal,)*) => {
        /// A deliberate bug that a test can inject.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $($(#[doc = $text])* $variant,)*
        }

        impl Mutant {
            /// All mutants.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];

            /// Returns the name that selects this mutant on a command line or in `MARGAY_MUTANT`.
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
    // Raft: votes, entries and commits.
    /// A vote is sent before it is durable.
    /// Test: `a_vote_is_durable_before_its_answer_leaves`.
    VoteNotDurable = "vote-not-durable",
    /// A replica votes for a candidate whose log is less up to date than its own.
    /// Test: `a_later_leader_holds_what_was_committed`.
    VoteForShorterLog = "vote-for-shorter-log",
    /// A replica votes for a second candidate in the same term.
    /// Test: `a_voter_that_crashed_after_its_vote_votes_for_nobody_else`.
    TwoVotesInOneTerm = "two-votes-in-one-term",
    /// A new replica votes before it has the entry that added it.
    /// Test: `a_new_replica_has_no_vote_until_it_has_the_entry_that_added_it`.
    UnnamedVotes = "unnamed-votes",
    /// A follower accepts an append although its log has a different entry at the preceding index.
    /// Test: `a_follower_that_missed_several_terms_catches_up`.
    AppendWithoutCheck = "append-without-check",
    /// A delayed append truncates the entries after its last one, although they do not conflict with it.
    /// Test: `a_short_or_old_append_truncates_nothing`.
    StaleAppendTruncates = "stale-append-truncates",
    /// A follower adopts the leader's commit index, even where its log is not proven to match the leader's.
    /// Test: `a_follower_commits_only_what_the_leader_proved`.
    CommitPastProof = "commit-past-proof",
    /// Half of the voters, rounded down, are a quorum.
    /// Test: `a_deposed_leader_serves_no_read`.
    QuorumOfHalf = "quorum-of-half",
    /// A leader commits an entry of an earlier term because a quorum has it.
    /// Test: `a_leader_counts_only_entries_of_its_term`.
    OldTermByCounting = "old-term-by-counting",
    /// A follower's last index is taken as its match index, instead of the last index of the append.
    /// Test: `a_short_or_old_append_truncates_nothing`.
    MatchFromLastIndex = "match-from-last-index",
    /// A follower acknowledges entries before they are durable.
    /// Test: `an_acknowledgement_waits_for_the_contiguous_prefix`.
    AcknowledgedBeforeWrite = "acknowledged-before-write",
    /// A replica ignores evidence that it has lost votes or acknowledged entries.
    /// Test: `a_replica_whose_disk_went_back_elects_nobody`.
    ProofIgnored = "proof-ignored",
    /// A replica that has lost votes or acknowledged entries still votes.
    /// Test: `a_replica_whose_disk_went_back_elects_nobody`.
    FencedVotes = "fenced-votes",
    /// A restart lets a replica that has lost data count towards quorums again.
    /// Test: `a_fence_survives_a_restart`.
    FenceForgotten = "fence-forgotten",
    /// A replica that has lost data counts towards quorums again before it has the leader's committed entries.
    /// Test: `a_fenced_replica_is_whole_when_it_holds_what_is_committed`.
    WholeTooEarly = "whole-too-early",
    /// A member needs entries that the leader has compacted. The leader skips them, and sends its oldest remaining
    /// entries instead of a snapshot.
    /// Test: `a_member_behind_the_log_floor_needs_a_refill`.
    FloorIgnored = "floor-ignored",
    /// A replica ignores that a peer's process has restarted.
    /// Test: `a_read_of_an_earlier_life_is_not_answered_in_the_next`.
    RestartUnnoticed = "restart-unnoticed",
    // Reads.
    /// A read is confirmed by a heartbeat round that started before the read arrived.
    /// Test: `a_read_is_confirmed_by_a_round_that_started_after_it`.
    ReadByEarlierRound = "read-by-earlier-round",
    /// A leader's lease is counted from the end of a heartbeat round, instead of from its start.
    /// Test: `a_lease_counts_from_the_start_of_its_round`.
    LeaseFromEndOfRound = "lease-from-end-of-round",
    /// A leader that has asked another member to campaign still has a lease.
    /// Test: `a_leader_that_has_asked_for_a_successor_has_no_lease`.
    LeaseAfterTimeoutNow = "lease-after-timeout-now",
    /// A lease is checked against the time at which the event loop iteration began, instead of the current time.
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
    /// A new leader derives a session's next sequence number from the applied state alone, and ignores the unapplied
    /// commands in its log.
    /// Test: `a_leader_whose_tail_is_on_disk_counts_it_before_it_takes_commands`.
    /// No simulator seed can detect this, because the session table executes each sequence number only once.
    NextFromTableAlone = "next-from-table-alone",
    /// The outputs of commands are dropped before the client has acknowledged them.
    /// Test: `a_duplicate_gets_the_first_output_and_is_not_executed`.
    OutputsDroppedEarly = "outputs-dropped-early",
    /// An expiry entry ends a session, although the session was refreshed after the expiry was proposed.
    /// Test: `expiry_takes_effect_only_when_the_session_was_not_heard_from`.
    ExpiresAlthoughHeard = "expires-although-heard",
    /// When an operator ends a session, the state machine sees the end at once, instead of one session timeout later.
    /// Test: `a_holder_that_hears_nothing_is_suspended_before_the_machine_sees_the_end`.
    RevokedEndsAtOnce = "revoked-ends-at-once",
    /// A leader does not log the keep-alives of idle sessions.
    /// Test: `a_session_that_is_heard_from_outlives_its_leaders`.
    KeepAlivesUnwritten = "keep-alives-unwritten",
    /// The first entry of a term does not restart the timeouts of the sessions.
    /// Test: `the_first_entry_of_a_term_refreshes_all`.
    NewTermRefreshesNobody = "new-term-refreshes-nobody",
    /// Each new term extends every session by a full timeout, without limit.
    /// Test: `new_terms_extend_a_session_by_one_timeout_in_all`.
    TermsExtendForEver = "terms-extend-for-ever",
    // Writing the log.
    /// A write that spans two batches is reported as durable when the first batch is.
    /// Test: `a_write_that_spans_batches_is_reported_by_the_last_of_them`.
    SpanningWriteEarly = "spanning-write-early",
    /// A batch is reported as durable before the earlier batches have completed.
    /// Test: `completions_out_of_order_are_reported_as_a_prefix`.
    DurableOutOfOrder = "durable-out-of-order",
    /// The entries before a checkpoint are freed as soon as its pointer is written, although the pointer's batch is not
    /// yet covered.
    /// Test: `a_checkpoint_lets_entries_go_only_when_it_is_covered`.
    ReleasedUncovered = "released-uncovered",
    // Reading the log at startup.
    /// Recovery keeps a partly written batch at the end of the log.
    /// Test: `power_cuts_at_drawn_operations_of_many_workloads_lose_nothing`.
    TornTailKept = "torn-tail-kept",
    /// Recovery ignores the position of the last compacted entry, which the checkpoint's pointer records.
    /// Test: `the_term_at_the_floor_is_known_after_every_restart`.
    FloorForgotten = "floor-forgotten",
    /// After a restart, a log reuses its previous epoch, the number that tells apart the batches of different process
    /// runs.
    /// Test: `every_life_of_a_log_has_an_epoch_of_its_own`.
    EpochNotRaised = "epoch-not-raised",
    /// The batch that recovery writes at a restart is not synced.
    /// Test: `power_cuts_at_drawn_operations_of_many_workloads_lose_nothing`.
    RestartUnsynced = "restart-unsynced",
    /// Recovery trusts that data which it has read through the page cache is on disk after a sync, instead of writing
    /// the data again.
    /// Test: `what_a_failed_sync_left_in_the_cache_is_not_built_on`.
    CacheTrusted = "cache-trusted",
    /// A node on a real disk, outside the simulator, writes its batches without syncing them.
    /// Test: `a_buffered_write_fails_with_its_sync`, and `tests/power`.
    SyncLeftOut = "sync-left-out",
    // Snapshots, kept entries, backups and repairs.
    /// The checkpoints of a replica that has installed another member's snapshot do not record that installation.
    /// Test: `a_refilled_member_starts_from_its_own_later_checkpoints`.
    RefillUncounted = "refill-uncounted",
    /// While a leader is still sending a snapshot to a member, it compacts the entries that follow that snapshot.
    /// Test: `the_log_behind_a_state_stays_until_the_member_has_it`.
    StreamedLogReleased = "streamed-log-released",
    /// A snapshot transfer counts as complete before its last chunk has arrived.
    /// Test: `a_state_of_many_chunks_arrives_whole`.
    StreamEndsEarly = "stream-ends-early",
    /// A received snapshot is read back and installed before its chunks are on disk.
    /// Test: `a_state_is_installed_only_when_its_chunks_are_durable`.
    ChunksNotAwaited = "chunks-not-awaited",
    /// A kept entry is reclaimed because its index is below the checkpoint.
    /// Test: `entries_below_the_checkpoint_come_back_after_a_power_cut`.
    KeptEntryReclaimed = "kept-entry-reclaimed",
    /// A kept entry is reclaimed as soon as the state machine drops it, although the latest checkpoint still needs it.
    /// Test: `a_release_above_the_checkpoint_frees_nothing`.
    ReleaseActedOnEarly = "release-acted-on-early",
    /// A log file (a segment) is reused after its entries were copied elsewhere, but before the batches with the copies
    /// are covered.
    /// Test: `a_source_stays_until_its_copies_are_covered`.
    SourceReusedEarly = "source-reused-early",
    /// A kept entry is matched by its index alone, so a different entry from before a forced recovery can replace it.
    /// Test: `an_entry_of_another_history_is_not_taken`.
    EntryOfOtherHistory = "entry-of-other-history",
    /// A snapshot is installed without the kept entries that it refers to.
    /// Test: `a_stream_brings_the_live_entries_that_the_member_lacks`.
    StreamWithoutEntries = "stream-without-entries",
    /// A backup uses the latest existing checkpoint, however old it is, instead of a new one.
    /// Test: `a_backup_has_all_that_was_acknowledged_before`.
    BackupOfOldCheckpoint = "backup-of-old-checkpoint",
    /// A restored group keeps the sessions of its backup.
    /// Test: `a_restored_group_ends_its_sessions_and_goes_on_in_a_later_era`.
    SessionsOutliveRestore = "sessions-outlive-restore",
    /// Upgrading a state machine to a new version drops its handles to kept entries.
    /// Test: `a_raise_keeps_the_handles`.
    RaiseDropsHandles = "raise-drops-handles",
    /// A replica takes part in its group although one of its entries is unreadable.
    /// Test: `a_damaged_entry_comes_from_another_member`.
    FaultyEntryCounts = "faulty-entry-counts",
    /// A damaged replica is replaced although too few other voters have its data.
    /// Test: `what_would_cost_the_quorum_or_cannot_be_is_refused`.
    ReplacedWithoutQuorum = "replaced-without-quorum",

    // Events and timers.
    /// After a reconnection, events resume after the last one that was sent, instead of the last one that was received.
    /// Test: `events_go_on_where_the_client_is_through_its_newest_binding`.
    EventsLostAtReconnect = "events-lost-at-reconnect",
    /// A client requests its last event again, and accepts it twice.
    /// Test: `a_hundred_seeds_keep_every_promise`.
    EventsTwice = "events-twice",
    /// A client delivers an event before the response to the command that published it.
    /// Test: `a_hundred_seeds_keep_every_promise`.
    EventBeforeAnswer = "event-before-answer",
    /// An event counts as received when it is sent.
    /// Test: `a_linearizable_command_waits_for_its_receivers_under_any_leader`.
    SentCountsAsReceived = "sent-counts-as-received",
    /// A client is notified of fewer lost events than it has actually lost.
    /// Test: `a_listener_that_comes_late_is_told_what_it_has_lost`.
    LossMiscounted = "loss-miscounted",
    /// Pending events are not restored from a checkpoint.
    /// Test: `pending_events_share_their_bytes_through_a_checkpoint`.
    EventsNotRestored = "events-not-restored",
    /// The events of a callback that panicked are published with a later entry.
    /// Test: `a_skipped_callback_leaves_no_trace_and_the_rest_of_its_entry_counts`.
    SkippedPublishes = "skipped-publishes",
    /// An entry fires timers that are not due.
    /// Test: `timers_fire_when_due_and_before_the_command_of_their_entry`.
    TimerFiresEarly = "timer-fires-early",
    /// A repeating timer counts its next period from when it fired, instead of from its deadline.
    /// Test: `a_repeating_timer_keeps_its_phase_and_counts_missed_periods`.
    RepeatDrifts = "repeat-drifts",
    /// A restored timer fires again for its last deadline.
    /// Test: `a_repeating_timer_keeps_its_phase_and_counts_missed_periods`.
    TimerTwiceAfterRestart = "timer-twice-after-restart",
    /// Timers are not restored from a checkpoint.
    /// Test: `a_backlog_of_timers_keeps_its_order_through_a_checkpoint`.
    TimersNotRestored = "timers-not-restored",
    /// A leader appends nothing when a timer is due.
    /// Test: `a_timer_fires_without_traffic_and_survives_its_leader`.
    NoTicks = "no-ticks",
    // Creating replicas, changing members, and running the shards of a node.
    /// The manifest records the creation of replicas whose log records are not yet durable on other shards.
    /// Test: `the_manifest_waits_for_the_records_on_all_shards`.
    ManifestBeforeSiblings = "manifest-before-siblings",
    /// A node acts on a repeated invitation from a leader, and creates the same replica twice.
    /// Test: `an_invitation_is_carried_out_once`.
    CreatedTwice = "created-twice",
    /// A node that no longer belongs to the cluster, for example because it was removed or replaced, is admitted again.
    /// Test: `a_removed_node_is_not_let_in_and_ends_at_each_start`.
    GoneNodeAdmitted = "gone-node-admitted",
    /// A new replica's acknowledgements count for the member that it replaces, because both are on the same node.
    /// Test: `a_new_replica_counts_for_nobody_before_it_votes`.
    CountedByNode = "counted-by-node",
    /// A new replica gets the number of a replica that was removed.
    /// Test: `the_number_of_a_replica_that_has_left_is_not_given_again`.
    NumberUsedAgain = "number-used-again",
    /// A delayed invitation from a leader recreates a replica that was removed.
    /// Test: `a_late_invitation_does_not_bring_a_removed_replica_back`.
    RemovedReturns = "removed-returns",
    /// A learner replaces a voter although it has not caught up.
    /// Test: `a_new_replica_votes_only_when_it_is_filled`.
    PromotedTooEarly = "promoted-too-early",
    /// A group accepts an outdated version of its desired membership from the metadata group.
    /// Test: `older_wishes_and_wishes_for_other_members_are_refused`.
    OlderStepTaken = "older-step-taken",
    /// A new replica starts to run before the manifest records it.
    /// Test: `a_replica_acts_when_the_manifest_knows_of_it_wherever_the_power_went_off`.
    ActsBeforeManifest = "acts-before-manifest",
    /// Replicas of two different groups with the same id accept each other's messages.
    /// Test: `no_group_is_filled_by_another_one_of_its_number`.
    StampsIgnored = "stamps-ignored",
    /// A node obeys an attempt at a forced recovery, although it has already accepted another attempt with a greater id
    /// (ballot).
    /// Test: `of_two_runs_only_the_one_with_the_greater_ballot_takes_over`.
    SecondTakeOver = "second-take-over",
    /// A deleted replica is dropped without recording the deletion in the log.
    /// Test: `a_deleted_group_does_not_come_back_with_its_node`.
    DeletionUnrecorded = "deletion-unrecorded",
    /// A replica is created again, although the manifest records that its creation was completed.
    /// Test: `a_deleted_group_is_not_created_again`.
    CreatedAgain = "created-again",
    /// A client's frame is forwarded to a different shard than the one to which its session is attached.
    /// Noticed by its seed.
    AttachmentHomeWrong = "attachment-home-wrong",
    /// The checksum of a frame's body is not verified.
    /// Test: `a_flipped_bit_in_a_body_ends_the_frames`.
    BodyUnchecked = "body-unchecked",
    /// A clone of a node is admitted in place of the original, although the original still responds.
    /// Test: `a_twin_is_refused_while_the_original_answers`.
    TwinAdmitted = "twin-admitted",
    /// A peer that reconnects without having restarted is assumed to have lost no data.
    /// Test: `a_follower_that_goes_back_with_its_memory_is_fenced_and_catches_up`.
    SameBootIdTrusted = "same-boot-id-trusted",
    /// A leader's state was rolled back, so it has forgotten some entries and has appended others at their indexes. It
    /// keeps those new entries.
    /// Test: `a_leader_that_goes_back_keeps_none_of_the_entries_that_it_appends_in_place_of_forgotten_ones`.
    OwnTailKept = "own-tail-kept",
    /// A leader lets all members repack (defragment their state in memory) at the same time.
    /// Test: `replicas_with_the_same_holes_repack_one_at_a_time_and_the_leader_last`.
    AllRepackAtOnce = "all-repack-at-once",
    /// A leader that has paused its appends for a backup still appends a command.
    /// Test: `a_leader_that_holds_appends_nothing`.
    HoldLetsEntryThrough = "hold-lets-entry-through",
    /// After pausing its appends for a backup, a leader reports that the log did not grow meanwhile. It does not first
    /// confirm that it is still the leader.
    /// Test: `a_leader_that_was_replaced_does_not_call_its_hold_unbroken`.
    HoldWithoutRound = "hold-without-round",
    /// The check of whether a group would survive a node's failure counts a voter that has lost acknowledged entries as
    /// healthy.
    /// Test: `a_voter_that_has_forgotten_counts_for_nothing`.
    ForgetfulVoterCounted = "forgetful-voter-counted",
    /// A checkpoint stores the options that the group had before they were changed.
    /// Test: `altered_options_outlive_a_checkpoint`.
    OptionsForgotten = "options-forgotten",
    /// A replica that is short of memory skips committed commands. The correct behaviour is that the leader refuses
    /// commands before it appends them.
    /// Test: `a_full_follower_applies_what_the_others_apply`.
    MarkDecidesAtApply = "mark-decides-at-apply",
    // The client.
    /// A client acknowledges outputs that it has not received.
    /// Noticed by its seed.
    AcknowledgedUnreceived = "acknowledged-unreceived",
    /// After a reconnection, a client resends its unanswered commands under the sequence numbers that the leader
    /// expects next.
    /// Noticed by its seed.
    RenumberedWhenBound = "renumbered-when-bound",
    /// After a reconnection, a client resends only the commands that are not in the leader's log.
    /// Noticed by its seed.
    UnansweredNotRepeated = "unanswered-not-repeated",
    /// A client accepts a cluster map that is older than its current one.
    /// Test: `an_older_map_is_ignored`.
    OlderMapTaken = "older-map-taken",
    /// A session that switches to reading from another replica forgets the highest index that it has seen.
    /// Test: `a_session_that_changes_its_replica_never_reads_an_older_state`.
    ReadGoesBack = "read-goes-back",
    /// A client ignores the index in a consistency token, which names the oldest state that a read may see.
    /// Test: `a_read_with_a_token_waits_for_its_index`.
    TokenIgnored = "token-ignored",
    /// A client that has lost contact marks its session as suspended (possibly expired) too late, when the group may
    /// already have expired it.
    /// Test: `a_session_that_is_cut_off_is_suspended_before_it_expires`.
    SuspendedLate = "suspended-late",
}

impl Mutant {
    /// Returns the mutant with this name, if there is one.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mutant| mutant.name() == name)
    }
}

/// Returns whether this mutant is active, which is never the case in a build without the feature `mutants`.
#[cfg(not(feature = "mutants"))]
#[must_use]
#[inline(always)]
pub const fn is(_: Mutant) -> bool {
    false
}
