//! The limits of what operators ask.

/// Most replicas in one page of a status. The others are on the next pages.
/// Test: `a_page_has_so_many_groups_whatever_is_asked`.
pub const GROUPS_PER_STATUS_MAX: usize = 1_024;
/// Most questions under way that need an answer from all shards of a node. More are refused: `Overloaded`. Also the
/// most questions that one shard may leave unanswered: then it is not asked any more, and reported as silent.
/// Tests: `an_operator_who_asks_without_end_finds_an_end`, `a_shard_that_hangs_is_not_asked_without_end`.
pub const SCATTER_GATHERS_MAX: usize = 256;
/// Ticks that a shard has to answer such a question.
pub const GATHER_TIMEOUT_TICKS: u64 = 100;
/// Most operators that wait for the end of one formation. More are refused: `Overloaded`.
/// Test: `founders_who_wait_are_bounded`.
pub const WAITING_FOUNDERS_MAX: usize = 64;
/// Most bytes of the options of a group. More are refused: `BadRequest`. Test: `options_are_refused_with_a_reason`.
pub const OPTIONS_BYTES_MAX: usize = 64 << 10;
