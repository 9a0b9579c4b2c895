//! Stops the load before it fills the store. An etcd that has reached its quota refuses the writes of all its users,
//! until an operator repairs it.
//!
//! The guard polls the size of the store, but the reported size lags behind the writes. The guard therefore adds an
//! estimated size for each write that the reported size may not include yet. While the polls fail, the guard keeps
//! adding these estimates to the last known size.

use super::messages::StatusResponse;
use crate::failure::{Exit, Failure};

/// etcd's default quota. It is assumed if neither the store nor `--quota` gives one.
const QUOTA_DEFAULT_BYTES: u64 = 2 << 30;

/// The percentage of the quota at which the load stops. The remainder is left for the store's other users, and for
/// deleting the load's keys.
const FULL_PERCENT: u64 = 80;

/// The estimated number of bytes that a store needs for each write, in addition to the key and the value.
const OVERHEAD_BYTES: u64 = 64;

/// The pause between two polls of the store's size. It equals the interval at which etcd commits to its database file.
const POLL_INTERVAL_NS: u64 = 100_000_000;

#[derive(Debug, Default)]
pub(super) struct QuotaGuard {
    quota_bytes: u64,
    /// The size of the store, as last reported.
    size_bytes: u64,
    /// The estimated growth of the store for each write. It is twice the sum of key, value and `OVERHEAD_BYTES`,
    /// because the store's pages may be half empty.
    write_bytes: u64,
    /// The number of writes that have begun.
    begun_count: u64,
    /// The number of answered writes when each of the last three polls began, oldest first. A count may be too low.
    ///
    /// The reported size lags behind the writes. So a size is assumed to include only the writes that had been answered
    /// two polls earlier.
    answered_counts: [u64; 3],
    /// The number of writes that `size_bytes` is assumed to include.
    included_count: u64,
    next_poll_ns: u64,
}

impl QuotaGuard {
    /// Creates a guard for puts with a mean size of `put_bytes`. `quota_bytes` is the value of `--quota`. If `status`
    /// reports a quota too, the lower one applies.
    pub(super) fn new(status: &StatusResponse, quota_bytes: Option<u64>, put_bytes: u64) -> Self {
        let reported = Some(status.quota_bytes).filter(|it| *it > 0);
        let mut guard = Self {
            quota_bytes: reported
                .into_iter()
                .chain(quota_bytes)
                .min()
                .unwrap_or(QUOTA_DEFAULT_BYTES),
            write_bytes: 2 * (put_bytes + OVERHEAD_BYTES),
            ..Self::default()
        };
        guard.on_status(Some(status), 0);
        guard
    }

    /// Counts a write that is about to begin. Fails instead if the write might take the store beyond `FULL_PERCENT` of
    /// its quota.
    pub(super) fn admit_write(&mut self) -> Result<(), Failure> {
        let added_bytes = (self.begun_count + 1 - self.included_count) * self.write_bytes;
        if self.size_bytes + added_bytes > self.quota_bytes / 100 * FULL_PERCENT {
            return Err(
                Failure::new(Exit::Refused, "stopped before the store is full")
                    .with("used", self.usage_text())
                    .with("to come", format!("up to {}", mebibytes(added_bytes)))
                    .remedy("lower --keys, --size, --rate or --duration, or compact the store"),
            );
        }
        self.begun_count += 1;
        Ok(())
    }

    /// Returns whether the caller must request the store's status now. `in_flight` is the number of unanswered
    /// operations. At most one request is in flight: after one `true`, the result is `false` until `on_status` is
    /// called.
    pub(super) fn try_begin_poll(&mut self, now_ns: u64, in_flight: u64) -> bool {
        let is_due = now_ns >= self.next_poll_ns && self.included_count < self.begun_count;
        if is_due {
            let [_, older, newer] = self.answered_counts;
            self.answered_counts = [older, newer, self.begun_count.saturating_sub(in_flight)];
            self.next_poll_ns = u64::MAX;
        }
        is_due
    }

    /// Records the result of a status request, and schedules the next one. `status` is `None` if the request failed.
    /// The caller also passes `None` when it opens new connections, because a request on an old one will not be
    /// answered.
    pub(super) fn on_status(&mut self, status: Option<&StatusResponse>, now_ns: u64) {
        self.next_poll_ns = now_ns + POLL_INTERVAL_NS;
        if let Some(status) = status {
            // Prefer the bytes in use to the file size, because the store reuses free pages before it grows the file.
            self.size_bytes = status.used_bytes.unwrap_or(status.size_bytes);
            self.included_count = self.answered_counts[0];
        }
    }

    /// Describes the store's size, its quota and the limit of the load, for the user.
    pub(super) fn usage_text(&self) -> String {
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
    fn the_store_never_fills_even_if_its_size_is_late_or_unknown() {
        for (writes_per_poll, reports_size, least_bytes) in [
            (10, true, 700_000),
            (5_000, true, 400_000),
            (10, false, 400_000),
        ] {
            let mut status = StatusResponse {
                quota_bytes: 1_000_000,
                ..StatusResponse::default()
            };
            let (mut guard, mut count) = (QuotaGuard::new(&status, None, 1_000), 0);
            while guard.admit_write().is_ok() {
                count += 1;
                let now_ns = count / writes_per_poll * POLL_INTERVAL_NS;
                if guard.try_begin_poll(now_ns, 0) {
                    guard.on_status(reports_size.then_some(&status), now_ns);
                    status.size_bytes = count * 1_400;
                }
            }
            assert!((least_bytes..800_000).contains(&(count * 1_400)), "{count}");
        }
    }
}
