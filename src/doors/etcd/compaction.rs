//! Compacts the store by age, as etcd's `--auto-compaction-retention` does. Several doors may do so side by side.

use super::failure::COMPACTED;
use super::settings::Retention;
use super::store::Store;
use super::store_access::StoreAccess;
use margay_resources::kv::Compact;
use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;
use tokio::time::sleep;

/// The revision is noted so often within the time that is kept.
const SAMPLES: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const REVISIONS_PAUSE: Duration = Duration::from_mins(5);

/// Runs for ever.
pub(super) async fn compact(store: &Store) {
    let (pause, samples_kept, revisions_kept) = match store.settings.retention {
        None => pending().await,
        Some(Retention::Time(time)) => ((time / SAMPLES).max(PAUSE_MIN), SAMPLES as usize, 0),
        Some(Retention::Revisions(count)) => (REVISIONS_PAUSE, 0, count),
    };
    let mut samples: VecDeque<u64> = VecDeque::new();
    loop {
        if let Some(now) = store.situation() {
            samples.push_back(now.standing.revision.saturating_sub(revisions_kept));
            let due = (samples.len() > samples_kept).then(|| samples.pop_front());
            if let Some(revision) = due.flatten().filter(|it| *it > now.standing.compacted) {
                let compacted = StoreAccess::as_owner(store).call(Compact(revision)).await;
                let compacted = compacted.and_then(|it| Ok(it?));
                if let Some(failure) = compacted.err().filter(|it| *it != COMPACTED) {
                    tracing::warn!(revision, "cannot compact: {}", failure.message);
                }
            }
        }
        sleep(pause).await;
    }
}
