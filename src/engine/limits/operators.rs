//! Defines the limits of requests from operators.

/// Maximum number of groups in one page of a status response, which describes a node's replica of each. The other
/// groups follow on later pages.
/// Test: `the_page_size_is_capped`.
pub const GROUPS_PER_STATUS_MAX: usize = 1_024;
/// Maximum number of scatter-gather queries in progress, which collect an answer from every shard of a node. More are
/// refused with `Overloaded`.
///
/// It is also the maximum number of such queries that one shard may leave unanswered. At that limit, the shard gets no
/// further queries, and is reported as silent.
/// Tests: `too_many_open_gathers_are_refused`, `unanswered_queries_to_a_shard_are_limited`.
pub const SCATTER_GATHERS_MAX: usize = 256;
/// Time, in ticks of 10 ms, that a shard has to answer a scatter-gather query.
pub const GATHER_TIMEOUT_TICKS: u64 = 100;
/// Maximum number of bootstrap requests (requests to form a new cluster) that wait at a node for their answer. More are
/// refused with `Overloaded`.
/// Test: `founders_who_wait_are_bounded`.
pub const WAITING_BOOTSTRAPS_MAX: usize = 64;
/// Maximum size of the options of an existing group's state machine. A change to larger options is refused with
/// `BadRequest`. A new keyspace is limited by `admin::system::SETTINGS_BYTES_MAX` instead.
/// Test: `options_are_refused_with_a_reason`.
pub const OPTIONS_BYTES_MAX: usize = 64 << 10;
