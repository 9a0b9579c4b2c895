//! Names the nodes behind a refusal for lack of space, for all callers that get one at about the same time.

use margay_client::Client;
use margay_client::clock::now_ns;
use margay_client::operator::full_nodes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

/// The time that the nodes have to answer. It delays a refusal.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// For this long, their answers serve all refusals.
const FRESH_NS: u64 = 2_000_000_000;
/// The log repeats them after this long.
const LOG_INTERVAL_NS: u64 = 60_000_000_000;
/// Further nodes are only counted, because the text becomes a header.
const NAMED_MAX: usize = 5;

/// The last answers of the nodes.
#[derive(Debug)]
pub(crate) struct FullNodes {
    /// Behind forwarded ports, nodes answer only here.
    endpoints: String,
    cache: Arc<Mutex<CachedReport>>,
}

#[derive(Debug, Default)]
struct CachedReport {
    /// The addresses in the last map that came in time.
    mapped: Vec<String>,
    text: String,
    fresh_until_ns: u64,
    quiet_until_ns: u64,
}

impl FullNodes {
    /// `endpoints` are addresses of nodes, with commas between them.
    pub(crate) fn new(endpoints: &str) -> Self {
        Self {
            endpoints: endpoints.to_owned(),
            cache: Arc::default(),
        }
    }

    /// Each full node with its figures. Other callers wait for this one, so poll it to its end or drop it.
    pub(crate) async fn describe(&self, client: &Client) -> String {
        let mut cache = Arc::clone(&self.cache).lock_owned().await;
        if now_ns() < cache.fresh_until_ns {
            return cache.text.clone();
        }
        let map = client.within(ANSWER_TIMEOUT).driver().refresh_map().await;
        if let Ok(map) = map {
            cache.mapped = map.nodes.into_iter().map(|it| it.address).collect();
        }
        let mapped = cache.mapped.iter().cloned();
        let addresses: Vec<String> = mapped
            .chain(self.endpoints.split(',').map(|it| it.trim().to_owned()))
            .collect();
        // The lock goes along, so that callers who give up cannot start one survey each.
        spawn_blocking(move || cache.ask(&addresses))
            .await
            .unwrap_or_default()
    }
}

impl CachedReport {
    fn ask(&mut self, addresses: &[String]) -> String {
        let nodes = full_nodes(addresses, ANSWER_TIMEOUT).unwrap_or_default();
        let named = nodes.iter().take(NAMED_MAX).map(ToString::to_string);
        let more =
            (nodes.len() > NAMED_MAX).then(|| format!("{} more nodes", nodes.len() - NAMED_MAX));
        let text = named.chain(more).reduce(|all, it| format!("{all}. {it}"));
        self.text = text.unwrap_or_else(|| {
            "no node has said in time that it is full; see `margay health`".to_owned()
        });
        self.fresh_until_ns = now_ns() + FRESH_NS;
        if now_ns() >= self.quiet_until_ns {
            tracing::warn!(full = self.text, "writes are refused for lack of space");
            self.quiet_until_ns = now_ns() + LOG_INTERVAL_NS;
        }
        self.text.clone()
    }
}
