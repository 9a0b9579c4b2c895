//! Limits of a node's HTTP port.

use std::time::Duration;

/// Most open connections. One more closes the one whose last request is the oldest, so a probe always gets in.
/// Test: `idle_connections_and_a_reader_that_never_reads_lock_nobody_out`.
pub const HTTP_CONNECTIONS_MAX: usize = 64;
/// A connection is closed this long after its last request began, whether it sends slowly, reads slowly or is idle.
pub const HTTP_IDLE: Duration = Duration::from_secs(10);
/// Largest head of a request. A larger one is refused with status 431.
pub const HTTP_HEAD_BYTES_MAX: usize = 16 << 10;
/// Descriptors that the port may use: its connections, two for each of 64 nodes that the page asks, and its own.
pub const HTTP_DESCRIPTORS: usize = HTTP_CONNECTIONS_MAX + 2 * 64 + 8;

/// The pause between two questions to a shard. A shard that has not answered gets no further one.
pub const SHARD_POLL_PAUSE: Duration = Duration::from_millis(500);
/// A shard hangs when it has not answered for so many pauses. Test: `all_routes_answer_while_a_shard_hangs`.
pub const SHARD_POLLS_MISSED_MAX: u32 = 6;
/// Another node is not heard when it has been silent for this long, and for an election timeout.
pub const PEER_SILENT_TICKS: u64 = 300;
/// All requests within this time get the same metrics. Shards have as long to tell theirs.
pub const METRICS_CACHE_TIME: Duration = Duration::from_secs(1);
/// Most keyspaces with series of their own. The fullest come first, and the others are counted.
/// Test: `only_the_fullest_keyspaces_have_series`.
pub const METRICS_KEYSPACES_MAX: usize = 100;
/// The pause between two looks at the disk's free space and at the process.
pub const USAGE_PAUSE: Duration = Duration::from_secs(2);
/// A look that is older is not shown: the file system does not answer.
pub const USAGE_AGE_MAX: Duration = Duration::from_secs(10);

/// The time between two points of the page's charts.
pub const CHART_STEP: Duration = Duration::from_secs(2);
/// Points of a chart: five minutes. Older ones are dropped. Test: `a_chart_has_rates_and_forgets_the_oldest`.
pub const CHART_POINTS_MAX: usize = 150;
/// All pages get the same state of the cluster for this long, and for a millisecond more with each group.
pub const PAGE_CACHE_TIME: Duration = Duration::from_secs(2);
/// How long the page's question to all nodes may take.
pub const PAGE_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(6);
/// How long its question for changes may take. Without a quorum there is no answer.
pub const PAGE_CHANGES_TIMEOUT: Duration = Duration::from_secs(1);
const _: () = assert!(
    PAGE_SNAPSHOT_TIMEOUT.as_secs() + PAGE_CHANGES_TIMEOUT.as_secs() < HTTP_IDLE.as_secs(),
    "a page gets its answer before its connection is closed"
);
/// Most lines of reasons on the page. The others are counted.
pub const PAGE_REASONS_MAX: usize = 200;
