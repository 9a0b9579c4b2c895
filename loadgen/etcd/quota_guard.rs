//! Ends the load before it fills a store. A full etcd refuses the writes of all its users, until somebody repairs it.
//!
//! The size that a store reports lags behind. So writes that it may not include yet are added by an estimate. If the
//! store does not tell its size, all writes are.

use super::messages::StatusResponse;
use crate::failure::{Exit, Failure};

/// That of etcd, for a store that does not tell its own.
const QUOTA_DEFAULT_BYTES: u64 = 2 << 30;

/// The rest is for the store's own users, and for the removal of the keys.
const FULL_PERCENT: u64 = 80;

/// What a store keeps beside a key and its value. Its pages may be half empty, so all is counted twice.
const OVERHEAD_BYTES: u64 = 64;

/// etcd commits to its file at this interval.
const POLL_INTERVAL_NS: u64 = 100_000_000;

#[derive(Debug, Default)]
pub(super) struct QuotaGuard {
    quota_bytes: u64,
    size_bytes: u64,
    write_bytes: u64,
    begun_count: u64,
    /// The writes that were answered at each of the last looks, the oldest first.
    answered_counts: [u64; 3],
    /// The writes that `size_bytes` includes.
    included_count: u64,
    next_poll_ns: u64,
}

impl QuotaGuard {
    /// For puts of this mean size. The lower one counts of the quotas that the store and the user name.
    pub(super) fn new(status: &StatusResponse, quota_bytes: Option<u64>, put_bytes: u64) -> Self {
        let reported = Some(status.quota_bytes).filter(|it| *it > 0);
        let mut space = Self {
            quota_bytes: reported
                .into_iter()
                .chain(quota_bytes)
                .min()
                .unwrap_or(QUOTA_DEFAULT_BYTES),
            write_bytes: 2 * (put_bytes + OVERHEAD_BYTES),
            ..Self::default()
        };
        space.on_status(Some(status), 0);
        space
    }

    /// Counts a write, unless it might be one too many.
    pub(super) fn try_write(&mut self) -> Result<(), Failure> {
        let added_bytes = (self.begun_count + 1 - self.included_count) * self.write_bytes;
        if self.size_bytes + added_bytes > self.quota_bytes / 100 * FULL_PERCENT {
            return Err(
                Failure::new(Exit::Refused, "stopped before the store is full")
                    .with("used", self.text())
                    .with("to come", format!("up to {}", mebibytes(added_bytes)))
                    .remedy("lower --keys, --size, --rate or --duration, or compact the store"),
            );
        }
        self.begun_count += 1;
        Ok(())
    }

    /// Whether the store should be asked now. One question is under way at most.
    pub(super) fn try_begin_poll(&mut self, now_ns: u64, in_flight: u64) -> bool {
        let is_due = now_ns >= self.next_poll_ns && self.included_count < self.begun_count;
        if is_due {
            let [_, older, newer] = self.answered_counts;
            self.answered_counts = [older, newer, self.begun_count.saturating_sub(in_flight)];
            self.next_poll_ns = u64::MAX;
        }
        is_due
    }

    /// `None` if the question was refused, or its connection is gone.
    pub(super) fn on_status(&mut self, status: Option<&StatusResponse>, now_ns: u64) {
        self.next_poll_ns = now_ns + POLL_INTERVAL_NS;
        if let Some(status) = status {
            // Free pages of the file are used again before it grows.
            self.size_bytes = status.used_bytes.unwrap_or(status.size_bytes);
            self.included_count = self.answered_counts[0];
        }
    }

    pub(super) fn text(&self) -> String {
        let [size, quota] = [self.size_bytes, self.quota_bytes].map(mebibytes);
        format!("{size} of {quota}; the load stops before {FULL_PERCENT} %")
    }
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_never_filled_however_late_or_little_it_tells() {
        for (writes_per_look, tells, least_bytes) in [
            (10, true, 700_000),
            (5_000, true, 400_000),
            (10, false, 400_000),
        ] {
            let mut status = StatusResponse {
                quota_bytes: 1_000_000,
                ..StatusResponse::default()
            };
            let (mut space, mut count) = (QuotaGuard::new(&status, None, 1_000), 0);
            while space.try_write().is_ok() {
                count += 1;
                let now_ns = count / writes_per_look * POLL_INTERVAL_NS;
                if space.try_begin_poll(now_ns, 0) {
                    space.on_status(tells.then_some(&status), now_ns);
                    status.size_bytes = count * 1_400;
                }
            }
            assert!((least_bytes..800_000).contains(&(count * 1_400)), "{count}");
        }
    }
}
