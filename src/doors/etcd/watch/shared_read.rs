//! Lets concurrent callers share one read. A caller only gets the result of a read that started after the caller
//! arrived, so sharing never makes a result stale.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tokio::sync::Mutex;

pub(super) struct SharedRead<T> {
    /// The number of reads that were started.
    started: AtomicU64,
    /// The latest result, and the sequence number of the read that produced it. Reads are numbered from 0.
    latest: Mutex<Option<(T, u64)>>,
}

impl<T: Copy> SharedRead<T> {
    pub(super) const fn new() -> Self {
        Self {
            started: AtomicU64::new(0),
            latest: Mutex::const_new(None),
        }
    }

    /// Returns the result of a read that started after this call. If another caller has done such a read by the time
    /// this one gets the lock, `read` is dropped without being polled. `read` must therefore do nothing before it is
    /// polled.
    pub(super) async fn get(&self, read: impl Future<Output = T>) -> T {
        let first_fresh_number = self.started.load(SeqCst);
        let mut latest = self.latest.lock().await;
        if let Some((answer, _)) = latest.filter(|(_, number)| *number >= first_fresh_number) {
            return answer;
        }
        let number = self.started.fetch_add(1, SeqCst);
        latest.insert((read.await, number)).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn callers_that_arrive_during_a_read_share_the_next_read() {
        let (shared, last_arrival) = (SharedRead::new(), std::cell::Cell::new(0));
        let result_for = async |arrival| {
            sleep(Duration::from_secs(arrival)).await;
            last_arrival.set(arrival);
            let read = async {
                let started = last_arrival.get();
                sleep(Duration::from_secs(10)).await;
                started
            };
            shared.get(read).await
        };
        assert_eq!(
            futures_util::future::join_all([0, 1, 9, 11, 50].map(result_for)).await,
            [0, 9, 9, 11, 50]
        );
    }
}
