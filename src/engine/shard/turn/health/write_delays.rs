//! Tells the operator of a node with a budget for its disk whether that budget or the device delays its writes.

use crate::limits::{WRITE_DELAYS_REPEAT_NS, WRITE_DELAYS_WINDOW_NS};
use crate::shard::parts::meters::Meters;

const BUDGET: &str = "its budget: raise disk.iops and disk.bandwidth if the device can do more";
const DEVICE: &str = "the device, within its budget: disk.iops or disk.bandwidth may be too high";

#[derive(Debug, Default)]
pub(super) struct WriteDelays {
    since_ns: u64,
    /// The cause that was told last, and when.
    reported: Option<(&'static str, u64)>,
}

impl WriteDelays {
    /// Returns a line for the log, if one is due.
    pub(super) fn check(&mut self, meters: &mut Meters, now_ns: u64) -> Option<String> {
        let window_ns = now_ns - self.since_ns;
        if window_ns < WRITE_DELAYS_WINDOW_NS {
            return None;
        }
        self.since_ns = now_ns;
        let (budget_ns, device_ns) = meters.take_delays_ns();
        let (delayed_ns, cause) = (budget_ns, BUDGET).max((device_ns, DEVICE));
        let is_known = self
            .reported
            .is_some_and(|it| it.0 == cause && now_ns - it.1 < WRITE_DELAYS_REPEAT_NS);
        (delayed_ns >= window_ns / 5 && !is_known).then(|| {
            self.reported = Some((cause, now_ns));
            let percent = (delayed_ns * 100 / window_ns).min(100);
            format!("for {percent} % of the last seconds, the log waited for {cause}")
        })
    }
}
