//! Defines the limits of the journal, and of the session lists that operators request.
//!
//! The *journal* consists of the lines in a node's text log about leaders, members, versions and operator commands.

/// Maximum number of journal lines with the same message code that a shard writes in [`JOURNAL_WINDOW_NS`]. Further
/// lines are only counted.
/// Test: `a_flood_of_commands_is_cut_short_and_counted`.
pub const JOURNAL_LINES_MAX: u32 = 100;
/// The period in which a shard writes at most `JOURNAL_LINES_MAX` lines with the same message code.
pub const JOURNAL_WINDOW_NS: u64 = 10_000_000_000;
/// A *summary* is one journal line that reports the same event for several groups. This is the maximum number of
/// summaries that wait to be written. An event that needs a further summary is only counted.
pub const JOURNAL_SUMMARIES_MAX: usize = 128;
/// Maximum number of operator commands whose outcome the journal waits for. At the limit, the oldest command is logged
/// without its outcome.
/// Test: `a_command_without_an_answer_is_told_all_the_same`.
pub const JOURNAL_COMMANDS_MAX: usize = 256;
/// Time after which the journal logs an operator command without its outcome.
pub const JOURNAL_OUTCOME_TIMEOUT_NS: u64 = 10_000_000_000;
/// Maximum number of sessions in one page of a session list. The operator requests further pages for the rest.
/// Test: `sessions_are_listed_page_by_page`.
pub const SESSIONS_PER_PAGE_MAX: usize = 256;
