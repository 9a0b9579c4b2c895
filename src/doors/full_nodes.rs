//! Finds out which nodes are full when the cluster refuses a write for lack of space, so that the error can name them.
//! The result is a *report*, a line of text.
//!
//! Many callers get that refusal at about the same time, so the nodes are asked once and the report is cached.
//!
//! A node whose disk is nearly full can alternate between refusing and accepting commands, because each checkpoint
//! frees a little space. So the nodes may all have space at the moment when they are asked. A full node may also fail
//! to answer in time. In both cases a recent report is repeated, with a remark that it is a few seconds old.

use margay_client::Client;
use margay_client::clock::now_ns;
use margay_client::operator::full_nodes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

/// How long to wait for the cluster map, and then again for the nodes' responses. These waits delay the caller's error
/// response.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a report is reused before the nodes are asked again.
const REPORT_TTL_NS: u64 = 2_000_000_000;
/// The minimum time before the nodes are asked again, if none of them has said that it is full.
const EMPTY_ANSWER_TTL_NS_MIN: u64 = 200_000_000;
/// After such an answer, the pause is this multiple of the time that the questions took, up to `REPORT_TTL_NS`. Callers
/// wait while the nodes are asked, and a silent node would otherwise keep them waiting most of the time.
const EMPTY_ANSWER_PAUSE_FACTOR: u64 = 4;
/// How long a report that names nodes is kept, if later no node says that it is full.
const FALLBACK_TTL_NS: u64 = 10_000_000_000;
/// The report if no node is known to have been full recently.
const NO_FULL_NODE: &str = "no node has said in time that it is full; see `margay health`";
/// The minimum time between two log messages with a report.
const LOG_INTERVAL_NS: u64 = 60_000_000_000;
/// The maximum number of nodes that a report names. Further nodes are only counted. A report must be short, because it
/// may be sent in an HTTP header.
const NAMED_MAX: usize = 5;

/// Asks the nodes whether they are full, and caches the report.
#[derive(Debug)]
pub(crate) struct FullNodes {
    /// The configured node addresses, separated by commas. They are tried in addition to the addresses in the cluster
    /// map, which are unreachable if the nodes are behind forwarded ports.
    endpoints: String,
    cache: Arc<Mutex<CachedReport>>,
}

#[derive(Debug, Default)]
struct CachedReport {
    /// The node addresses from the last cluster map (the cluster's list of its nodes) that was fetched successfully.
    map_addresses: Vec<String>,
    text: String,
    fresh_until_ns: u64,
    /// The report to use if no node says that it is full, and the time at which that report expires.
    fallback: Option<(String, u64)>,
    /// No report is logged before this time.
    next_log_ns: u64,
}

impl FullNodes {
    /// Creates an empty cache. `endpoints` has the addresses of nodes, separated by commas.
    pub(crate) fn new(endpoints: &str) -> Self {
        Self {
            endpoints: endpoints.to_owned(),
            cache: Arc::default(),
        }
    }

    /// Returns a report that names the full nodes and their usage. Do not keep the future without polling it, because
    /// it may hold a lock that other callers wait for.
    pub(crate) async fn describe(&self, client: &Client) -> String {
        let mut cache = Arc::clone(&self.cache).lock_owned().await;
        let began_ns = now_ns();
        if began_ns < cache.fresh_until_ns {
            return cache.text.clone();
        }
        let map = client.within(ANSWER_TIMEOUT).driver().refresh_map().await;
        if let Ok(map) = map {
            cache.map_addresses = map.nodes.into_iter().map(|it| it.address).collect();
        }
        let map_addresses = cache.map_addresses.iter().cloned();
        let addresses: Vec<String> = map_addresses
            .chain(self.endpoints.split(',').map(|it| it.trim().to_owned()))
            .collect();
        // Move the lock guard into the blocking task, which keeps running if this future is dropped. Otherwise each
        // cancelled caller would let the next one start another round of requests.
        spawn_blocking(move || cache.refresh(&addresses, began_ns))
            .await
            .unwrap_or_default()
    }
}

impl CachedReport {
    /// Asks the nodes at `addresses`, and caches and returns the new report. Blocks.
    fn refresh(&mut self, addresses: &[String], began_ns: u64) -> String {
        let nodes = full_nodes(addresses, ANSWER_TIMEOUT).unwrap_or_default();
        let named = nodes.iter().take(NAMED_MAX).map(ToString::to_string);
        let more =
            (nodes.len() > NAMED_MAX).then(|| format!("{} more nodes", nodes.len() - NAMED_MAX));
        let text = named.chain(more).reduce(|all, it| format!("{all}. {it}"));
        self.update(text, began_ns, now_ns());
        if now_ns() >= self.next_log_ns {
            tracing::warn!(full = self.text, "writes are refused for lack of space");
            self.next_log_ns = now_ns() + LOG_INTERVAL_NS;
        }
        self.text.clone()
    }

    /// Caches what the nodes have answered. `text` is `None` if no node has said that it is full. The questions were
    /// begun at `began_ns`.
    fn update(&mut self, text: Option<String>, began_ns: u64, now_ns: u64) {
        if let Some(text) = text {
            self.fallback = Some((
                format!("a few seconds ago, {text}"),
                now_ns + FALLBACK_TTL_NS,
            ));
            self.text = text;
            self.fresh_until_ns = now_ns + REPORT_TTL_NS;
            return;
        }
        self.fallback.take_if(|(_, until_ns)| now_ns >= *until_ns);
        let fallback = self.fallback.as_ref().map(|(text, _)| text.as_str());
        fallback.unwrap_or(NO_FULL_NODE).clone_into(&mut self.text);
        let pause_ns = EMPTY_ANSWER_PAUSE_FACTOR * now_ns.saturating_sub(began_ns);
        self.fresh_until_ns = now_ns + pause_ns.clamp(EMPTY_ANSWER_TTL_NS_MIN, REPORT_TTL_NS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recent_report_is_kept_while_no_node_says_that_it_is_full() {
        let mut cache = CachedReport::default();
        cache.update(Some("node 1 is full".to_owned()), 0, 0);
        assert_eq!(cache.text, "node 1 is full");
        for now_ns in [REPORT_TTL_NS, FALLBACK_TTL_NS - 1] {
            cache.update(None, now_ns, now_ns);
            assert_eq!(cache.text, "a few seconds ago, node 1 is full");
        }
        cache.update(None, FALLBACK_TTL_NS, FALLBACK_TTL_NS);
        assert_eq!(cache.text, NO_FULL_NODE);
    }

    #[test]
    fn the_nodes_are_asked_again_soon_if_none_was_full_and_all_answered_quickly() {
        let pause_ms = |duration_ms: u64| {
            let (mut cache, now_ns) = (CachedReport::default(), duration_ms * 1_000_000);
            cache.update(None, 0, now_ns);
            (cache.fresh_until_ns - now_ns) / 1_000_000
        };
        assert_eq!([1, 100, 500, 1_000].map(pause_ms), [200, 400, 2_000, 2_000]);
    }
}
