//! Caches an HTTP response body that is expensive to compute. Requests that arrive at about the same time then share
//! one computation.

use super::node::elapsed_since;
use crate::runtime::BootClock;
use hyper::body::Bytes;
use margay_engine::shard::Clock;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_local;

/// A response body, with the time at which it was computed and the duration for which it stays valid.
#[derive(Default)]
struct CachedBody {
    body: Bytes,
    at_ns: u64,
    max_age: Duration,
}

/// A cache for one response body. A separate task computes the body. So if a request is cancelled, the computation
/// continues, and the other requests can still use its result.
#[derive(Default)]
pub(super) struct ResponseCache {
    refresh_request: Notify,
    newest: watch::Sender<CachedBody>,
}

impl ResponseCache {
    /// Creates a cache and starts its task. `compute` computes a body, and also returns how long that body stays valid.
    /// The task calls `compute` only when a request finds no valid body.
    pub(super) fn spawn(compute: impl AsyncFn() -> (String, Duration) + 'static) -> Rc<Self> {
        let cache = Rc::new(Self::default());
        let task_cache = Rc::clone(&cache);
        spawn_local(async move {
            loop {
                task_cache.refresh_request.notified().await;
                if !task_cache.is_fresh() {
                    let (body, max_age) = compute().await;
                    task_cache.newest.send_replace(CachedBody {
                        body: body.into(),
                        at_ns: BootClock.now_ns(),
                        max_age,
                    });
                }
            }
        });
        cache
    }

    /// Returns the cached body. If it has expired, waits for a new one.
    pub(super) async fn body(&self) -> Bytes {
        if !self.is_fresh() {
            let mut next = self.newest.subscribe();
            self.refresh_request.notify_one();
            // `changed` cannot fail, because `self` owns the sender.
            let _ = next.changed().await;
        }
        self.newest.borrow().body.clone()
    }

    fn is_fresh(&self) -> bool {
        let newest = self.newest.borrow();
        elapsed_since(newest.at_ns) < newest.max_age
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use tokio::task::{LocalSet, yield_now};

    #[test]
    fn a_thousand_requests_share_one_computation() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        LocalSet::new().block_on(&runtime, async {
            let count = Cell::new(0);
            let cache = ResponseCache::spawn(async move || {
                count.set(count.get() + 1);
                yield_now().await;
                (count.get().to_string(), Duration::from_secs(3_600))
            });
            let spawn_request = |_| {
                let cache = Rc::clone(&cache);
                spawn_local(async move { cache.body().await })
            };
            for request in (0..1_000).map(spawn_request).collect::<Vec<_>>() {
                assert_eq!(request.await.unwrap(), "1");
            }
            assert_eq!(cache.body().await, "1");
        });
    }
}
