//! Describes how to make a host pass a failed check. A check compares a `Fact` (a property of the host) with an
//! `Expectation` of a tuning profile. This module changes nothing itself.
//!
//! Each fix has advice for the operator. Some fixes also list writes to kernel files, but only for settings that a
//! reboot resets. Changes that could lose data, kill a process or undo an administrator's restriction are left to the
//! operator.
//!
//! The writes that move interrupts come from `InterruptPlan`, because they can be needed even while their check passes.

use super::cores::{governor_file, idle_states};
use super::disk_paths::scheduler_file;
use super::host::{InspectedHost, LAZYTIME_INEFFECTIVE, SOMAXCONN};
use crate::config::{Condition, Expectation, Fact};

/// The remedy for a host check that failed.
#[derive(Debug, PartialEq, Eq)]
pub struct Fix {
    /// The advice for the operator, as text.
    pub remedy: String,
    /// The writes that apply the fix, as pairs of a kernel file and its new value. Empty if the operator must act.
    pub writes: Vec<(String, String)>,
}

impl Fix {
    /// Returns the fix for an expectation that `host` does not meet.
    pub fn new(host: &InspectedHost, expectation: &Expectation) -> Self {
        let remedy = specific_remedy(host, expectation.fact).unwrap_or(remedy(expectation.fact));
        let buffered_cause = host
            .disk_probe
            .as_ref()
            .and_then(|it| it.buffered_reason.as_ref());
        let remedy = match (
            expectation.fact,
            &host.io_uring_test,
            &host.log_space,
            buffered_cause,
        ) {
            (Fact::IoUring, Some(Err(cause)), ..)
            | (Fact::LogsFit, _, Some(Err(cause)), _)
            | (Fact::DirectIo, .., Some(cause)) => {
                format!("{remedy} ({cause})")
            }
            _ => remedy.to_owned(),
        };
        Self {
            remedy,
            writes: writes(host, expectation).unwrap_or_default(),
        }
    }
}

/// Returns the writes to kernel files that would meet the expectation, or `None` if the operator must act.
fn writes(host: &InspectedHost, expectation: &Expectation) -> Option<Vec<(String, String)>> {
    let (root, cores) = (&host.root, &host.cores);
    let (files, value): (Vec<String>, String) = match (expectation.fact, &expectation.condition) {
        (Fact::Scheduler, Condition::Is(names)) => (
            host.disk_paths()
                .ok()?
                .iter()
                .filter_map(|path| scheduler_file(root, path))
                .collect(),
            names.first()?.clone(),
        ),
        (Fact::Governor, Condition::Is(names)) => (
            cores
                .iter()
                .filter_map(|core| governor_file(root, *core))
                .collect(),
            names.first()?.clone(),
        ),
        (Fact::Wake, Condition::AtMost(bound_us, _)) => {
            let states = idle_states(root, cores).ok()?.into_iter();
            let slow = states.filter(|(_, wake_us)| wake_us > bound_us);
            (
                slow.map(|(disable_file, _)| disable_file).collect(),
                "1".to_owned(),
            )
        }
        (Fact::Somaxconn, Condition::AtLeast(bound, _)) => {
            (vec![SOMAXCONN.to_owned()], bound.to_string())
        }
        _ => return None,
    };
    Some(
        files
            .into_iter()
            .map(|file| (file, value.clone()))
            .collect(),
    )
}

/// Returns the advice for a failed check of `fact` if the value that was found calls for its own advice.
fn specific_remedy(host: &InspectedHost, fact: Fact) -> Option<&'static str> {
    let has = |fact, value: &str| {
        let values = host.read(fact).unwrap_or_default();
        values.iter().any(|it| it == value)
    };
    if fact == Fact::Lazytime && has(fact, LAZYTIME_INEFFECTIVE) {
        return Some("use ext4, or Linux 7.0 or later: lazytime does not help XFS on this kernel");
    }
    (fact == Fact::WriteCache && has(fact, "write back") && has(Fact::Nvme, "yes"))
        .then_some("use the profile nvme-consumer; never write to queue/write_cache: it risks data")
}

/// Returns the advice for a failed check of `fact`. The *shards* are the per-core threads of a node.
const fn remedy(fact: Fact) -> &'static str {
    match fact {
        Fact::Kernel => "boot a kernel of the required version",
        Fact::IoUring => "allow io_uring: sysctl kernel.io_uring_disabled, seccomp, SELinux",
        Fact::LockedMemory => "set LimitMEMLOCK= of the service, or ulimit -l",
        Fact::OpenFiles | Fact::ClientsPerShard => "set LimitNOFILE= of the service, or ulimit -n",
        Fact::PortFree => "unless it is this node that listens (ss -ltnp), change `listen`",
        Fact::Somaxconn => "raise sysctl net.core.somaxconn before the node starts",
        Fact::Memory => "raise MemoryMax= or the limit of the container, or use another host",
        Fact::Virtual => "use another host, or another profile",
        Fact::Swap => "see swapon --show and /etc/fstab, or set MemorySwapMax=0 for the service",
        Fact::Clocksource => "look in dmesg why the kernel chose this one, before you change it",
        Fact::Governor => "set the frequency governor of the shards' cores",
        Fact::Wake => "disable the deep idle states of the shards' cores",
        Fact::Isolated => {
            "name the same cores in isolcpus= and in --cores, and set no CPUAffinity="
        }
        Fact::SiblingThreads => "name one thread of each core in --cores, and keep the others idle",
        Fact::NetworkInterrupts => {
            "leave a whole core out of --cores; --fix-script moves them there, and restricts irqbalance"
        }
        Fact::NetworkLocal => {
            "choose --cores on the NUMA node of the card; if `listen` is a wildcard, other cards count too"
        }
        Fact::DiskLocal => "choose --cores on the NUMA node of the disk",
        Fact::FileSystem | Fact::DirectIo => "put the data directory on another file system",
        Fact::LogsFit => "name fewer --cores, lower log.segment_bytes, or use a larger disk",
        Fact::Lazytime => "add lazytime to the options of the file system in /etc/fstab",
        Fact::Persistent => "put the data directory on a disk, mounted without nobarrier",
        Fact::Nvme | Fact::Fua => "use another disk, or another profile",
        // Writing to `queue/write_cache` only stops the kernel from flushing. The disk's cache stays volatile.
        Fact::WriteCache => "use another profile; never write to queue/write_cache: it risks data",
        Fact::Scheduler => "set the I/O scheduler of the disk",
        Fact::Durable => "make sure that the disk, and a hypervisor above it, honour flushes",
        Fact::SyncWrite => "try again while the disk is idle; else use another disk or profile",
    }
}
