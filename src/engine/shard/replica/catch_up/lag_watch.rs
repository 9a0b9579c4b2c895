//! Detects a member that cannot catch up because its leader's disk budget is used up by clients.
//!
//! The leader reads the entries that a member lacks from its disk. Those reads and the clients' writes draw on the same
//! *budget* (the configured limits of the disk). If clients take half of it, the member gets entries no faster than new
//! ones arrive, and the group stays without its spare replica for as long as the load lasts.
//!
//! So the leader samples each transfer. Clients must *yield* if both of these held during a sample:
//!
//! * The transfer spent most of the time waiting for the leader's disk. This is not so if the member is down, or is
//!   slow for a reason of its own: the transfer then waits for acknowledgements.
//! * The member received hardly more bytes than the clients added.
//!
//! Once the clients yield, the member gains ground. They keep yielding for as long as the first condition holds,
//! because the member would otherwise lose that ground again.

use crate::limits::CATCH_UP_SAMPLE_NS;
use margay_types::ReplicaNumber;

/// The measurements of the transfer to one member, since `start_ns`.
#[derive(Debug)]
struct TransferSample {
    to: ReplicaNumber,
    start_ns: u64,
    /// The value of `LagWatch::admitted_bytes` at `start_ns`.
    admitted_bytes_at_start: u64,
    sent_bytes: u64,
    waited_ns: u64,
    /// The time since which the next piece has waited for the allowance or for the disk.
    waiting_since_ns: Option<u64>,
    /// Whether the previous sample made clients yield.
    is_yielding: bool,
}

/// Samples a leader's transfers to the members that are behind.
#[derive(Debug, Default)]
pub(crate) struct LagWatch {
    /// The total size of the commands that this leader has admitted. Only counted if the node has a disk budget.
    admitted_bytes: u64,
    samples: Vec<TransferSample>,
}

impl LagWatch {
    pub(crate) fn on_admitted(&mut self, bytes: u64) {
        self.admitted_bytes += bytes;
    }

    /// Records that the next piece for `to` has to wait for the allowance for background I/O, or for the disk.
    pub(crate) fn on_waiting(&mut self, to: ReplicaNumber, now_ns: u64) {
        self.sample_of(to, now_ns)
            .waiting_since_ns
            .get_or_insert(now_ns);
    }

    /// Records that `bytes` were sent to `to`. Returns `true` if that completes a sample in which the member was held
    /// back by the leader's disk, so that clients should yield.
    pub(crate) fn on_sent(&mut self, to: ReplicaNumber, bytes: usize, now_ns: u64) -> bool {
        let admitted_bytes = self.admitted_bytes;
        let sample = self.sample_of(to, now_ns);
        sample.sent_bytes += bytes as u64;
        sample.waited_ns += sample.waiting_since_ns.take().map_or(0, |it| now_ns - it);
        let duration_ns = now_ns - sample.start_ns;
        if duration_ns < CATCH_UP_SAMPLE_NS {
            return false;
        }
        let grown_bytes = admitted_bytes - sample.admitted_bytes_at_start;
        let loses_ground = sample.sent_bytes < grown_bytes + grown_bytes / 4;
        let is_yielding =
            2 * sample.waited_ns > duration_ns && (loses_ground || sample.is_yielding);
        *sample = TransferSample {
            is_yielding,
            ..TransferSample::new(to, admitted_bytes, now_ns)
        };
        is_yielding
    }

    /// Returns the current sample of `to`. Begins a new one if there is none, or if the transfer was interrupted.
    fn sample_of(&mut self, to: ReplicaNumber, now_ns: u64) -> &mut TransferSample {
        self.samples
            .retain(|it| now_ns - it.start_ns < 3 * CATCH_UP_SAMPLE_NS);
        let position = self.samples.iter().position(|it| it.to == to);
        let position = position.unwrap_or_else(|| {
            let sample = TransferSample::new(to, self.admitted_bytes, now_ns);
            self.samples.push(sample);
            self.samples.len() - 1
        });
        &mut self.samples[position]
    }
}

impl TransferSample {
    const fn new(to: ReplicaNumber, admitted_bytes: u64, now_ns: u64) -> Self {
        Self {
            to,
            start_ns: now_ns,
            admitted_bytes_at_start: admitted_bytes,
            sent_bytes: 0,
            waited_ns: 0,
            waiting_since_ns: None,
            is_yielding: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP_NS: u64 = CATCH_UP_SAMPLE_NS / 10;

    /// Runs one sample for each row of `(bytes admitted in a step, percent of a step spent waiting)`. Each step sends
    /// 100 bytes. Returns whether clients should yield after each sample.
    fn verdicts<const N: usize>(rows: [(u64, u64); N]) -> [bool; N] {
        let (mut watch, mut now_ns, to) = (LagWatch::default(), 0, ReplicaNumber::new(2));
        watch.on_sent(to, 0, now_ns);
        rows.map(|(admitted_bytes, waiting_percent)| {
            let steps = (0..10).map(|_| {
                now_ns += STEP_NS;
                watch.on_admitted(admitted_bytes);
                watch.on_waiting(to, now_ns - STEP_NS * waiting_percent / 100);
                watch.on_sent(to, 100, now_ns)
            });
            steps.filter(|it| *it).count() == 1
        })
    }

    #[test]
    fn clients_yield_from_the_loss_of_ground_until_the_disk_is_no_longer_the_limit() {
        let rows = [(70, 90), (90, 90), (10, 90), (10, 20), (10, 90)];
        assert_eq!(verdicts(rows), [false, true, true, false, false]);
    }

    #[test]
    fn a_member_that_is_slow_by_itself_slows_no_client() {
        assert_eq!(verdicts([(1_000, 40), (1_000, 0)]), [false, false]);
    }

    #[test]
    fn the_absence_of_a_member_does_not_count_as_waiting() {
        let (mut watch, to) = (LagWatch::default(), ReplicaNumber::new(2));
        watch.on_waiting(to, 0);
        watch.on_admitted(1 << 30);
        assert!(!watch.on_sent(to, 1, 10 * CATCH_UP_SAMPLE_NS));
    }
}
