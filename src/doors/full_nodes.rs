//! Names the nodes behind a refusal for lack of space, for all callers that get one at about the same time.

use margay_client::Client;
use margay_client::clock::now_ns;
use margay_client::operator::full_nodes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

/// The time that the nodes have to answer. It delays a refusal.
const PATIENCE: Duration = Duration::from_millis(500);
/// For this long, their answers serve all refusals.
const FRESH_NS: u64 = 2_000_000_000;
/// The log repeats them after this long.
const TOLD_NS: u64 = 60_000_000_000;
/// Further nodes are only counted, because the text becomes a header.
const NAMED_MAX: usize = 5;

/// The last answers of the nodes.
#[derive(Debug, Default)]
pub(crate) struct FullNodes(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    text: Option<String>,
    fresh_until_ns: u64,
    quiet_until_ns: u64,
}

impl FullNodes {
    /// Each full node with its figures. `None` if none says that it is full.
    pub(crate) async fn describe(&self, client: &Client) -> Option<String> {
        let mut known = Arc::clone(&self.0).lock_owned().await;
        if now_ns() < known.fresh_until_ns {
            return known.text.clone();
        }
        let map = client.within(PATIENCE).driver().refresh_map().await;
        let addresses: Vec<String> = map
            .into_iter()
            .flat_map(|it| it.nodes)
            .map(|it| it.address)
            .collect();
        // The lock goes along, so that callers who give up cannot start one survey each.
        spawn_blocking(move || known.ask(&addresses)).await.ok()?
    }
}

impl Known {
    fn ask(&mut self, addresses: &[String]) -> Option<String> {
        let nodes = full_nodes(addresses, PATIENCE).unwrap_or_default();
        let named = nodes.iter().take(NAMED_MAX).map(ToString::to_string);
        let more =
            (nodes.len() > NAMED_MAX).then(|| format!("{} more nodes", nodes.len() - NAMED_MAX));
        self.text = named.chain(more).reduce(|all, it| format!("{all}. {it}"));
        self.fresh_until_ns = now_ns() + FRESH_NS;
        if let Some(full) = &self.text
            && now_ns() >= self.quiet_until_ns
        {
            tracing::warn!(full, "writes are refused for lack of space");
            self.quiet_until_ns = now_ns() + TOLD_NS;
        }
        self.text.clone()
    }
}
