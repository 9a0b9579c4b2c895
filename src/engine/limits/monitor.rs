//! Defines the limits and intervals of a node's HTTP port, which serves metrics, health probes and a status page.

use std::time::Duration;

/// Maximum number of open HTTP connections. At the limit, a new connection displaces the one that has gone longest
/// without a request, so a health probe can always connect.
/// Test: `idle_connections_and_a_reader_that_never_reads_lock_nobody_out`.
pub const HTTP_CONNECTIONS_MAX: usize = 64;
/// A connection is closed this long after its last request began. This applies to an idle client, and also to one that
/// is still sending or reading slowly.
pub const HTTP_IDLE: Duration = Duration::from_secs(10);
/// Maximum size of a request line with its headers. A larger request is refused with status 431.
pub const HTTP_HEAD_BYTES_MAX: usize = 16 << 10;
/// Number of file descriptors that the HTTP port may use: one for each connection, two for each of up to 64 nodes that
/// the status page queries, and a few for the server itself.
pub const HTTP_DESCRIPTORS: usize = HTTP_CONNECTIONS_MAX + 2 * 64 + 8;

/// Pause between two polls, in which the HTTP thread asks a shard (a core of the node) for its counters. A shard is not
/// polled again until it has answered.
pub const SHARD_POLL_PAUSE: Duration = Duration::from_millis(500);
/// A shard counts as hung when it has not answered for this many poll intervals.
/// Test: `all_routes_answer_while_a_shard_hangs`.
pub const SHARD_POLLS_MISSED_MAX: u32 = 6;
/// Another node counts as unresponsive when it has been silent for this many ticks of 10 ms, or for an election timeout
/// if that is longer.
pub const PEER_SILENT_TICKS: u64 = 300;
/// Time for which a metrics response is cached. It is also the time that the shards have to report their metrics.
pub const METRICS_CACHE_TIME: Duration = Duration::from_secs(1);
/// Maximum number of keyspaces that have their own metric series. The keyspaces that are closest to their limits are
/// chosen, and the others are only counted.
/// Test: `only_the_fullest_keyspaces_have_series`.
pub const METRICS_KEYSPACES_MAX: usize = 100;
/// Maximum number of groups that each shard names as its busiest.
/// Test: `only_the_busiest_groups_of_the_last_period_are_named`.
pub const BUSIEST_GROUPS_MAX: usize = 3;
/// Pause between two samples of the free disk space and of the process's resource use.
pub const USAGE_PAUSE: Duration = Duration::from_secs(2);
/// Maximum age of a sample of disk and process use. An older sample means that the file system does not respond, and is
/// not shown.
pub const USAGE_AGE_MAX: Duration = Duration::from_secs(10);

/// The time between two points in the charts of the status page.
pub const CHART_STEP: Duration = Duration::from_secs(2);
/// Maximum number of points in a chart. This many points cover five minutes. Older points are dropped.
/// Test: `a_chart_has_rates_and_forgets_the_oldest`.
pub const CHART_POINTS_MAX: usize = 150;
/// Time for which the status page caches the state of the cluster. The time grows by one millisecond for each group in
/// the cluster.
pub const PAGE_CACHE_TIME: Duration = Duration::from_secs(2);
/// Timeout of the query with which the status page collects the state of all nodes.
pub const PAGE_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(6);
/// Timeout of the status page's query for membership changes in progress. That query gets no answer without a quorum.
pub const PAGE_CHANGES_TIMEOUT: Duration = Duration::from_secs(1);
const _: () = assert!(
    PAGE_SNAPSHOT_TIMEOUT.as_secs() + PAGE_CHANGES_TIMEOUT.as_secs() < HTTP_IDLE.as_secs(),
    "a page gets its answer before its connection is closed"
);
/// Maximum number of health problems that the status page lists. Further problems are only counted. Each message code
/// that occurs gets an equal share of the limit.
pub const PAGE_REASONS_MAX: usize = 200;
