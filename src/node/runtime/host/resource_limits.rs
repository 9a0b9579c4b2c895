//! Raises and reads the limits on open files and locked memory. Also divides the file descriptors among the *shards*,
//! the per-core threads of a node. Each shard has its own clients and its own log, which consists of segment files.

use crate::runtime::error::RuntimeError;
use crate::runtime::limits::{
    CLIENTS_MAX, EVICTED_DESCRIPTORS, FULLY_RESERVED_SHARDS, PEERS_RESERVED, PEERS_RESERVED_MIN,
    PROCESS_DESCRIPTORS, SEGMENT_DESCRIPTORS_MIN, SHARD_DESCRIPTORS,
};
use margay_engine::limits::{SEGMENTS_MAX, WRITE_UNIT_BYTES};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The resource limits of this process, from which other limits are derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessLimits {
    /// The number of bytes that the process may lock in memory, or `None` if there is no limit.
    pub locked_memory_bytes: Option<u64>,
    /// The number of file descriptors that the process may have open.
    pub descriptors: u64,
}

/// Raises the soft limits on open files and locked memory to the hard limits, and returns the limits that then apply.
#[must_use]
pub fn raise_limits() -> ProcessLimits {
    for resource in [Resource::Nofile, Resource::Memlock] {
        let maximum = getrlimit(resource).maximum;
        let current = maximum;
        // A failure is harmless, because the limit that actually applies is read below.
        let _ = setrlimit(resource, Rlimit { current, maximum });
    }
    ProcessLimits {
        locked_memory_bytes: getrlimit(Resource::Memlock).current,
        descriptors: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
    }
}

/// The shares of the limit on open files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescriptorShares {
    /// The maximum number of clients that each shard accepts.
    pub clients_max: usize,
    /// The maximum number of segments in each shard's log. Each segment is an open file.
    pub segments_max: usize,
    /// The number of sockets that the node as a whole has beyond those of its clients.
    pub reserved_sockets: usize,
}

/// Divides the file descriptors among the log segments, the clients and the reserved sockets of `shard_count` shards.
/// Each of these first gets its minimum. Up to an eighth of the spare descriptors then completes the reserve
/// (`PEERS_RESERVED` per shard). Of the remainder, half go to segments (up to `SEGMENTS_MAX`), and the rest to clients
/// (up to `CLIENTS_MAX`).
///
/// Connections must never use up the descriptors that files need, because the node stops if a log cannot open a file.
///
/// # Errors
/// Returns `TooFewDescriptors` if the limit is below the minimum that the process and its shards need.
pub fn descriptor_shares(
    limits: ProcessLimits,
    shard_count: usize,
) -> Result<DescriptorShares, RuntimeError> {
    descriptor_shares_reserving(limits, shard_count, 0)
}

/// Divides the file descriptors between the log segments and the clients of `shard_count` shards, after setting aside
/// `reserved` descriptors for other threads of the process.
///
/// # Errors
/// Fails in the same case as [`descriptor_shares`].
pub fn descriptor_shares_reserving(
    limits: ProcessLimits,
    shard_count: usize,
    reserved: usize,
) -> Result<DescriptorShares, RuntimeError> {
    let shards = shard_count.max(1) as u64;
    let further_shards = shards.saturating_sub(FULLY_RESERVED_SHARDS as u64);
    let optional_sockets = further_shards * (PEERS_RESERVED - PEERS_RESERVED_MIN) as u64;
    let sockets_min = shards * PEERS_RESERVED as u64 - optional_sockets;
    let shard_min = (SHARD_DESCRIPTORS + SEGMENT_DESCRIPTORS_MIN) as u64 + CLIENTS_MIN;
    let node_min = (PROCESS_DESCRIPTORS + EVICTED_DESCRIPTORS + reserved) as u64 + sockets_min;
    let needed = node_min + shards * shard_min;
    let Some(spare) = limits.descriptors.checked_sub(needed) else {
        return Err(RuntimeError::TooFewDescriptors {
            available: limits.descriptors,
            needed,
        });
    };
    let added_sockets = optional_sockets.min(spare / 8);
    let per_shard = (spare - added_sockets) / shards;
    let segments = (SEGMENT_DESCRIPTORS_MIN as u64 + per_shard / 2).min(SEGMENTS_MAX as u64);
    let clients = CLIENTS_MIN + per_shard - (segments - SEGMENT_DESCRIPTORS_MIN as u64);
    let to_usize = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    Ok(DescriptorShares {
        clients_max: to_usize(clients).min(CLIENTS_MAX),
        segments_max: to_usize(segments),
        reserved_sockets: to_usize(sockets_min + added_sockets),
    })
}

/// The minimum number of clients per shard. A node that has too few descriptors for this many refuses to start.
const CLIENTS_MIN: u64 = 16;

const _: () = assert!(WRITE_UNIT_BYTES.is_power_of_two(), "an alignment");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::uring_refusal::UringRefusal;

    #[test]
    fn a_refusal_names_errno_sysctl_and_seccomp() {
        let refusal = UringRefusal {
            syscall: "io_uring_setup",
            error: rustix::io::Errno::PERM,
            disabled_sysctl: Some(2),
            has_seccomp_filter: true,
        };
        let error = RuntimeError::NoIoUring { refusal };
        assert_eq!(error.code().exit().number(), 23);
        let text = error.to_string();
        for word in ["io_uring_setup", "kernel.io_uring_disabled=2", "seccomp"] {
            assert!(text.contains(word), "{word} is missing in {text}");
        }
    }

    #[test]
    fn sixty_four_shards_fit_into_twenty_thousand_descriptors() {
        let shares = |descriptors| {
            let limits = ProcessLimits {
                locked_memory_bytes: None,
                descriptors,
            };
            descriptor_shares_reserving(limits, 64, 200).unwrap()
        };
        assert_eq!(shares(20_000).clients_max, 40);
        assert_eq!(shares(20_000).reserved_sockets, 3_379);
        assert_eq!(shares(1 << 20).reserved_sockets, 64 * PEERS_RESERVED);
    }

    #[test]
    fn segments_and_clients_share_the_descriptors_that_are_left() {
        let limits = |descriptors| ProcessLimits {
            locked_memory_bytes: None,
            descriptors,
        };
        let plenty = descriptor_shares(limits(1 << 20), 1).unwrap();
        assert_eq!(plenty.clients_max, CLIENTS_MAX);
        assert_eq!(plenty.segments_max, SEGMENTS_MAX);
        for (shards, needed) in [(1, 528), (2, 992), (4, 1_920), (5, 2_160), (64, 16_320)] {
            assert!(descriptor_shares(limits(needed - 1), shards).is_err());
            for descriptors in [needed, needed + 1, needed + 777, 20_000, 1 << 20] {
                let shares = descriptor_shares(limits(descriptors), shards).unwrap();
                let per_shard = shares.clients_max + shares.segments_max + 64;
                let used = 32 + 32 + shares.reserved_sockets + per_shard * shards;
                assert!(used <= usize::try_from(descriptors).unwrap());
                assert!(shares.clients_max >= 16 && shares.segments_max >= 128);
            }
        }
        let usual = descriptor_shares(limits(1024), 1).unwrap();
        assert_eq!((usual.clients_max, usual.segments_max), (264, 376));
        let with_reserve = descriptor_shares_reserving(limits(1024), 1, 200).unwrap();
        assert_eq!(
            with_reserve.clients_max + with_reserve.segments_max,
            264 + 376 - 200
        );
    }
}
