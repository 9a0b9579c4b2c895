//! A costly answer that is made once for all who ask at about the same time.

use super::node::since;
use crate::runtime::BootClock;
use hyper::body::Bytes;
use margay_engine::shard::Clock;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_local;

/// An answer, when it was made, and for how long it may be used.
#[derive(Default)]
struct Made {
    body: Bytes,
    at_ns: u64,
    fresh: Duration,
}

/// A task of its own makes the answer, so a request that is given up neither ends nor repeats the work.
#[derive(Default)]
pub(super) struct Shared {
    wanted: Notify,
    newest: watch::Sender<Made>,
}

impl Shared {
    /// `make` gives an answer, and for how long it may be used. It is called only when somebody asks.
    pub(super) fn begin(make: impl AsyncFn() -> (String, Duration) + 'static) -> Rc<Self> {
        let shared = Rc::new(Self::default());
        let own = Rc::clone(&shared);
        spawn_local(async move {
            loop {
                own.wanted.notified().await;
                if !own.is_fresh() {
                    let (body, fresh) = make().await;
                    own.newest.send_replace(Made {
                        body: body.into(),
                        at_ns: BootClock.now_ns(),
                        fresh,
                    });
                }
            }
        });
        shared
    }

    pub(super) async fn body(&self) -> Bytes {
        if !self.is_fresh() {
            let mut next = self.newest.subscribe();
            self.wanted.notify_one();
            // The sender is in `self`, so it is not dropped.
            let _ = next.changed().await;
        }
        self.newest.borrow().body.clone()
    }

    fn is_fresh(&self) -> bool {
        let newest = self.newest.borrow();
        since(newest.at_ns) < newest.fresh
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
            let shared = Shared::begin(async move || {
                count.set(count.get() + 1);
                yield_now().await;
                (count.get().to_string(), Duration::from_secs(3_600))
            });
            let ask = |_| {
                let shared = Rc::clone(&shared);
                spawn_local(async move { shared.body().await })
            };
            for request in (0..1_000).map(ask).collect::<Vec<_>>() {
                assert_eq!(request.await.unwrap(), "1");
            }
            assert_eq!(shared.body().await, "1");
        });
    }
}
