//! Lets concurrent callers share one read. A caller only gets the result of a read that started after the caller
//! arrived, so sharing never makes a result stale.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tokio::sync::Mutex;

pub(super) struct SharedRead<T> {
    /// The number of reads that were started.
    started: AtomicU64,
    /// The latest result, and the sequence number of the read that produced it. Reads are numbered from 0.
    last: Mutex<Option<(T, u64)>>,
}

impl<T: Copy> SharedRead<T> {
    pub(super) const fn new() -> Self {
        Self {
            started: AtomicU64::new(0),
            last: Mutex::const_new(None),
        }
    }

    /// Returns the result of a read that started after this call. If another caller has done such a read by the time
    /// this one gets the lock, `read` is dropped without being polled. `read` must therefore do nothing before it is
    /// polled.
    pub(super) async fn get(&self, read: impl Future<Output = T>) -> T {
        let too_early = self.started.load(SeqCst);
        let mut last = self.last.lock().await;
        if let Some((answer, _)) = last.filter(|(_, number)| *number >= too_early) {
            return answer;
        }
        let number = self.started.fetch_add(1, SeqCst);
        last.insert((read.await, number)).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn those_who_come_during_a_read_share_the_next_one() {
        let (shared, last_came) = (SharedRead::new(), std::cell::Cell::new(0));
        let seen_by = async |came| {
            sleep(Duration::from_secs(came)).await;
            last_came.set(came);
            let read = async {
                let started = last_came.get();
                sleep(Duration::from_secs(10)).await;
                started
            };
            shared.get(read).await
        };
        assert_eq!(
            futures_util::future::join_all([0, 1, 9, 11, 50].map(seen_by)).await,
            [0, 9, 9, 11, 50]
        );
    }
}
