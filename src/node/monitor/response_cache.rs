//! A costly answer that is made once for all who ask at about the same time.

use super::node::elapsed_since;
use crate::runtime::BootClock;
use hyper::body::Bytes;
use margay_engine::shard::Clock;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_local;

/// An answer, when it was made, and for how long it may be used.
#[derive(Default)]
struct CachedBody {
    body: Bytes,
    at_ns: u64,
    max_age: Duration,
}

/// A task of its own makes the answer, so a request that is given up neither ends nor repeats the work.
#[derive(Default)]
pub(super) struct ResponseCache {
    refresh_request: Notify,
    newest: watch::Sender<CachedBody>,
}

impl ResponseCache {
    /// `make` gives an answer, and for how long it may be used. It is called only when somebody asks.
    pub(super) fn spawn(make: impl AsyncFn() -> (String, Duration) + 'static) -> Rc<Self> {
        let cache = Rc::new(Self::default());
        let own = Rc::clone(&cache);
        spawn_local(async move {
            loop {
                own.refresh_request.notified().await;
                if !own.is_fresh() {
                    let (body, max_age) = make().await;
                    own.newest.send_replace(CachedBody {
                        body: body.into(),
                        at_ns: BootClock.now_ns(),
                        max_age,
                    });
                }
            }
        });
        cache
    }

    pub(super) async fn body(&self) -> Bytes {
        if !self.is_fresh() {
            let mut next = self.newest.subscribe();
            self.refresh_request.notify_one();
            // The sender is in `self`, so it is not dropped.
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
    fn a_thousand_requests_cause_the_work_once() {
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
            let ask = |_| {
                let cache = Rc::clone(&cache);
                spawn_local(async move { cache.body().await })
            };
            for request in (0..1_000).map(ask).collect::<Vec<_>>() {
                assert_eq!(request.await.unwrap(), "1");
            }
            assert_eq!(cache.body().await, "1");
        });
    }
}
