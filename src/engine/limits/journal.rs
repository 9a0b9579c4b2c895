//! Limits of what a node tells operators about its history and its sessions.

/// Most lines of a shard's journal with one code in [`JOURNAL_WINDOW_NS`]. Further ones are only counted.
/// Test: `a_flood_of_commands_is_cut_short_and_counted`.
pub const JOURNAL_LINES_MAX: u32 = 100;
/// The time for which that limit holds.
pub const JOURNAL_WINDOW_NS: u64 = 10_000_000_000;
/// Most different things that are summed up at a time. Further ones count as lines that were left out.
pub const JOURNAL_SUMMARIES_MAX: usize = 128;
/// Most commands whose outcome the journal waits for. Then it writes down the oldest one without.
/// Test: `a_command_without_an_answer_is_told_all_the_same`.
pub const JOURNAL_COMMANDS_MAX: usize = 256;
/// How long it waits for an outcome.
pub const JOURNAL_OUTCOME_TIMEOUT_NS: u64 = 10_000_000_000;
/// Most sessions in one answer to an operator, who asks again for the others.
/// Test: `sessions_are_listed_page_by_page`.
pub const SESSIONS_PER_PAGE_MAX: usize = 256;
