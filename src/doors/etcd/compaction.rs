//! Periodically compacts the old history of the `kv` keyspace, like etcd's `--auto-compaction-retention`. Several
//! proxies may compact the same keyspace concurrently.

use super::failure::COMPACTED;
use super::settings::Retention;
use super::store::Store;
use super::store_access::StoreAccess;
use margay_resources::kv::Compact;
use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;
use tokio::time::sleep;

/// The number of samples of the current revision that cover one retention period. Samples are at least `PAUSE_MIN`
/// apart, so a retention of less than a second acts as one second.
const SAMPLES: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The pause between two compactions if the retention is a number of revisions.
const REVISIONS_PAUSE: Duration = Duration::from_mins(5);

/// Compacts the history according to the configured retention, if there is one. Never returns.
///
/// If the retention is a time, each round samples the current revision, and compacts up to the revision that was
/// sampled `SAMPLES` rounds earlier. If it is a number of revisions, each round compacts up to the current revision
/// minus that number. No round runs while the status of the keyspace is unknown.
pub(super) async fn compact(store: &Store) {
    let (pause, samples_kept, revisions_kept) = match store.settings.retention {
        None => pending().await,
        Some(Retention::Time(time)) => ((time / SAMPLES).max(PAUSE_MIN), SAMPLES as usize, 0),
        Some(Retention::Revisions(count)) => (REVISIONS_PAUSE, 0, count),
    };
    let mut samples: VecDeque<u64> = VecDeque::new();
    loop {
        if let Some(status) = store.situation() {
            samples.push_back(status.standing.revision.saturating_sub(revisions_kept));
            let oldest_sample = (samples.len() > samples_kept).then(|| samples.pop_front());
            if let Some(revision) = oldest_sample
                .flatten()
                .filter(|it| *it > status.standing.compacted)
            {
                let compacted = StoreAccess::as_owner(store)
                    .call_in(&store.sessions().upkeep, Compact(revision))
                    .await;
                let compacted = compacted.and_then(|it| Ok(it?));
                if let Some(failure) = compacted.err().filter(|it| *it != COMPACTED) {
                    tracing::warn!(revision, "cannot compact: {}", failure.message);
                }
            }
        }
        sleep(pause).await;
    }
}
