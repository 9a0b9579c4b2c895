//! The limits of this process, and the share that each shard has in them.

use crate::runtime::error::RuntimeError;
use crate::runtime::limits::{
    CLIENTS_MAX, EVICTED_CONNECTIONS_MAX, PEERS_RESERVED, PROCESS_DESCRIPTORS, SEGMENTS_RESERVED,
    SHARD_DESCRIPTORS,
};
use margay_engine::limits::{SEGMENTS_MAX, WRITE_UNIT_BYTES};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Limits of this process, for `status` and for what is built on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessLimits {
    /// Bytes of memory that may be locked; `None` is no limit.
    pub locked_memory_bytes: Option<u64>,
    /// Descriptors that may be open.
    pub descriptors: u64,
}

/// Raises both limits as far as the administrator allows, and reads what then holds.
#[must_use]
pub fn process_limits() -> ProcessLimits {
    for resource in [Resource::Nofile, Resource::Memlock] {
        let maximum = getrlimit(resource).maximum;
        let current = maximum;
        // If it may not be raised, the limit read below is the one that holds.
        let _ = setrlimit(resource, Rlimit { current, maximum });
    }
    ProcessLimits {
        locked_memory_bytes: getrlimit(Resource::Memlock).current,
        descriptors: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
    }
}

/// The share of each shard in the limit of open files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescriptorShares {
    /// Clients that it takes.
    pub clients_max: usize,
    /// Segments that its log may have: each is an open file.
    pub segments_max: usize,
}

/// Divides the descriptors between the segments and the clients of `shard_count` shards: connections must never take
/// what files need, because a log that cannot open a file ends the node.
///
/// # Errors
/// `TooFewDescriptors` when not even what is reserved is there.
pub fn descriptor_shares(
    limits: ProcessLimits,
    shard_count: usize,
) -> Result<DescriptorShares, RuntimeError> {
    descriptor_shares_reserving(limits, shard_count, 0)
}

/// The same, when other threads of the process need up to `reserved` descriptors.
///
/// # Errors
/// See [`descriptor_shares`].
pub fn descriptor_shares_reserving(
    limits: ProcessLimits,
    shard_count: usize,
    reserved: usize,
) -> Result<DescriptorShares, RuntimeError> {
    let shards = shard_count.max(1) as u64;
    let fixed = (SHARD_DESCRIPTORS + PEERS_RESERVED + EVICTED_CONNECTIONS_MAX) as u64;
    let least = fixed + SEGMENTS_RESERVED as u64 + CLIENTS_MIN;
    let needed = (PROCESS_DESCRIPTORS + reserved) as u64 + shards * least;
    let Some(more) = limits.descriptors.checked_sub(needed) else {
        return Err(RuntimeError::TooFewDescriptors {
            available: limits.descriptors,
            needed,
        });
    };
    let each = more / shards;
    let segments = (SEGMENTS_RESERVED as u64 + each / 2).min(SEGMENTS_MAX as u64);
    let clients = CLIENTS_MIN + each - (segments - SEGMENTS_RESERVED as u64);
    let fitted = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
    Ok(DescriptorShares {
        clients_max: fitted(clients).min(CLIENTS_MAX),
        segments_max: fitted(segments),
    })
}

/// A shard that cannot serve this many clients is not worth starting.
const CLIENTS_MIN: u64 = 16;

const _: () = assert!(WRITE_UNIT_BYTES.is_power_of_two(), "an alignment");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::uring_refusal::UringRefusal;

    #[test]
    fn a_refusal_names_errno_sysctl_and_seccomp() {
        let refusal = UringRefusal {
            call: "io_uring_setup",
            error: rustix::io::Errno::PERM,
            disabled: Some(2),
            is_filtered: true,
        };
        let error = RuntimeError::NoIoUring { refusal };
        assert_eq!(error.code().exit().number(), 23);
        let text = error.to_string();
        for word in ["io_uring_setup", "kernel.io_uring_disabled=2", "seccomp"] {
            assert!(text.contains(word), "{word} is missing in {text}");
        }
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
        for shards in 1..4 {
            let needed = 32 + 496 * shards as u64;
            assert!(descriptor_shares(limits(needed - 1), shards).is_err());
            for descriptors in [needed, needed + 1, needed + 777, 20_000] {
                let shares = descriptor_shares(limits(descriptors), shards).unwrap();
                let each = shares.clients_max + shares.segments_max + 64 + 256 + 32;
                assert!(32 + each * shards <= usize::try_from(descriptors).unwrap());
                assert!(shares.clients_max >= 16 && shares.segments_max >= 128);
            }
        }
        let usual = descriptor_shares(limits(1024), 1).unwrap();
        assert_eq!((usual.clients_max, usual.segments_max), (264, 376));
        let beside = descriptor_shares_reserving(limits(1024), 1, 200).unwrap();
        assert_eq!(beside.clients_max + beside.segments_max, 264 + 376 - 200);
    }
}
