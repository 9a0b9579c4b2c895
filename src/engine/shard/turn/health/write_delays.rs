//! Warns when log writes are delayed on a node that has a disk budget. The *budget* is the limit that the settings
//! `disk.iops` and `disk.bandwidth` put on the node's writes.
//!
//! The warning names the cause, because the remedies are opposite. If the budget delays the writes, it may be too low.
//! If the device delays them, the budget may be too high.

use crate::limits::{WRITE_DELAYS_REPEAT_NS, WRITE_DELAYS_WINDOW_NS};
use crate::shard::parts::meters::Meters;

const BUDGET_CAUSE: &str =
    "its budget: raise disk.iops and disk.bandwidth if the device can do more";
const DEVICE_CAUSE: &str =
    "the device, within its budget: disk.iops or disk.bandwidth may be too high";

/// Decides when to warn of delayed writes.
#[derive(Debug, Default)]
pub(super) struct WriteDelays {
    /// The start of the current measurement window.
    window_start_ns: u64,
    /// The cause that was reported last, and the time of that report.
    reported: Option<(&'static str, u64)>,
}

impl WriteDelays {
    /// Ends the measurement window if it is due. Returns a warning for the node's text log if the budget or the device
    /// delayed writes for at least a fifth of the window. Two successive warnings with the same cause are at least
    /// `WRITE_DELAYS_REPEAT_NS` apart.
    pub(super) fn check(&mut self, meters: &mut Meters, now_ns: u64) -> Option<String> {
        let window_ns = now_ns - self.window_start_ns;
        if window_ns < WRITE_DELAYS_WINDOW_NS {
            return None;
        }
        self.window_start_ns = now_ns;
        let (budget_ns, device_ns) = meters.take_delays_ns();
        let (delayed_ns, cause) = (budget_ns, BUDGET_CAUSE).max((device_ns, DEVICE_CAUSE));
        let is_repeat = self
            .reported
            .is_some_and(|it| it.0 == cause && now_ns - it.1 < WRITE_DELAYS_REPEAT_NS);
        (delayed_ns >= window_ns / 5 && !is_repeat).then(|| {
            self.reported = Some((cause, now_ns));
            let percent = (delayed_ns * 100 / window_ns).min(100);
            format!("for {percent} % of the last seconds, the log waited for {cause}")
        })
    }
}
