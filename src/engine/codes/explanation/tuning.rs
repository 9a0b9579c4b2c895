//! The texts of `margay explain` for M198 and M263: busy polling that is turned off, and disk writes that are delayed.

use super::Explanation;

pub(super) const POLLING_OFF: Explanation = Explanation {
    meaning: "`shards.poll_us` is set, but the shards are not pinned, or the control group has less processor time \
              than they would use. Polling would then take time from other work, or get the whole node throttled.",
    danger: "None. Latencies are those of a node without the setting.",
    done: "The node started without polling.",
    remedy: "Name cores in `shards.cores`, and make any CPU quota one core larger than their number. Or set \
             `shards.poll_us` to 0.",
    avoid: "Do not let shards poll on cores that other programs need.",
    concerns: &["shards.poll_us", "shards.cores"],
};

pub(super) const WRITES_DELAYED: Explanation = Explanation {
    meaning: "The node has `disk.iops` or `disk.bandwidth`, and a log spent a fifth of its time in waits of 15 ms or \
              more. If it waited for its budget, the load needs more than those settings allow. If it waited for the \
              device, the device is slower than the settings say: burst credit has run out, or another program uses \
              the disk.",
    danger: "Commands take longer. Leaders refuse load beyond their budget, and clients repeat it. Nothing is lost.",
    done: "The node kept writing. It reports the same cause once in five minutes.",
    remedy: "Stop the node, run `margay check disk --measure`, and correct the settings. If they are right, get a \
             faster volume. Fewer shards need fewer operations.",
    avoid: "Do not set more than the provider promises without burst credit.",
    concerns: &["disk.iops", "disk.bandwidth", "margay check disk"],
};
