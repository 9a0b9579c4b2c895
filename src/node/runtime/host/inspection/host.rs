//! Reads the current value of each `Fact`, for the parts of the host that a node would use.
//!
//! A *fact* is a property of the host, such as the kernel version or a disk's I/O scheduler. A *tuning profile* lists
//! the expected values of facts. The *shards* are the per-core threads of a node.

use super::cards::NetworkCard;
use super::cores::{self, CONTROL_GROUPS, governor_file, idle_states, is_numa_local};
use super::disk_paths::{paths, scheduler};
use super::hypervisor::is_virtual;
use super::interrupts::InterruptPlan;
use crate::config::Fact;
use crate::runtime::host::devices::{Mount, folder_per_file_system};
use crate::runtime::host::disk_probe::{DiskFacts, Durability};
use crate::runtime::host::memory::usable;
use crate::runtime::host::resource_limits::{ProcessLimits, descriptor_shares_reserving};
use crate::runtime::host::root::{HostRoot, Reading, parse_error};
use std::path::{Path, PathBuf};

/// The parts of a host that a node would use. Some facts cannot be read from a kernel file, so this struct also holds
/// the results of tests that the caller has run.
#[derive(Debug)]
#[doc(hidden)]
pub struct InspectedHost {
    /// The folder below which `/proc` and `/sys` are read.
    pub root: HostRoot,
    /// The cores that shards may run on.
    pub cores: Vec<usize>,
    pub shard_count: usize,
    /// The port that the node would listen on.
    pub port: u16,
    /// The network interfaces on which the node would be reached. If they lead to no network card, all cards count.
    pub interfaces: Vec<String>,
    /// The data directory, or its nearest existing ancestor if it does not exist yet. The path is absolute, and has no
    /// symbolic links. `None` if no data directory was given.
    pub directory: Option<PathBuf>,
    /// The result of trying to create an io_uring instance, or `None` if that was not tried.
    pub io_uring_test: Option<Result<(), String>>,
    /// The results of the disk probe, or `None` if the probe was not run.
    pub disk_probe: Option<DiskFacts>,
    /// Whether the disk has space for the logs that the node's first start must create. An `Err` explains the shortage.
    /// `None` if no data directory was given.
    pub log_space: Option<Result<(), String>>,
    /// The number of file descriptors that are reserved for the node's HTTP port.
    pub reserved_descriptors: usize,
    /// The facts that the node's settings make mandatory, such as `DirectIo` if the settings demand direct I/O. A
    /// failed check of such a fact is critical, even if the profile gives it a lower severity.
    pub required_facts: Vec<Fact>,
}

const NOT_TRIED: &str = "it was not tried";
pub(super) const SOMAXCONN: &str = "/proc/sys/net/core/somaxconn";
const KERNEL_VERSION: &str = "/proc/sys/kernel/osrelease";
/// The first major version of Linux in which `lazytime` keeps writes to XFS from waiting for a worker thread.
const LAZYTIME_KERNEL_MIN: u32 = 7;
/// The value of `Fact::Lazytime` for XFS on an older kernel.
pub(super) const LAZYTIME_INEFFECTIVE: &str = "ineffective";

impl InspectedHost {
    /// Returns the distinct values that `fact` has on this host (at least one), or the reason why they are unknown.
    pub fn read(&self, fact: Fact) -> Reading {
        let mut values = self.values(fact)?;
        if values.is_empty() || values.iter().any(String::is_empty) {
            return Err("the kernel gives no value".to_owned());
        }
        values.sort_unstable();
        values.dedup();
        Ok(values)
    }

    /// Returns the values of `fact`, with duplicates. Some facts have a value for each core, file system or device.
    fn values(&self, fact: Fact) -> Reading {
        let (root, cores) = (&self.root, &self.cores);
        let one = |value| Ok(vec![value]);
        match fact {
            Fact::Kernel => one(root.text(KERNEL_VERSION)?),
            Fact::IoUring => one(yes_or_no(
                self.io_uring_test.as_ref().ok_or(NOT_TRIED)?.is_ok(),
            )),
            Fact::LockedMemory => one(self.locked_memory()?),
            Fact::OpenFiles => one(self.open_files()?.to_string()),
            Fact::ClientsPerShard => one(self.clients_per_shard()?.to_string()),
            Fact::PortFree => one(yes_or_no(self.is_port_free()?)),
            Fact::Somaxconn => one(root.number(SOMAXCONN)?.to_string()),
            Fact::Memory => one(format!("{}MiB", usable::bytes(root)? >> 20)),
            Fact::Swap => one(yes_or_no(self.can_swap()?)),
            Fact::Virtual => one(yes_or_no(is_virtual(root)?)),
            Fact::Clocksource => {
                one(root.text("/sys/devices/system/clocksource/clocksource0/current_clocksource")?)
            }
            Fact::Governor => read_each(cores, |core| {
                governor_file(root, *core).map_or(Ok("none".to_owned()), |file| root.text(&file))
            }),
            Fact::Wake => {
                let slowest = idle_states(root, cores)?.iter().map(|(_, us)| *us).max();
                one(slowest.unwrap_or(0).to_string())
            }
            Fact::Isolated => {
                let isolated = cores::isolated_cores(root)?;
                read_each(cores, |core| Ok(yes_or_no(isolated.contains(core))))
            }
            Fact::SiblingThreads => read_each(cores, |core| {
                let threads = cores::sibling_threads(root, *core)?;
                Ok(yes_or_no(
                    threads.iter().any(|it| it != core && cores.contains(it)),
                ))
            }),
            Fact::NetworkInterrupts => one(self.interrupt_plan()?.misplaced_count()?.to_string()),
            Fact::NetworkLocal => read_each(&NetworkCard::below(root, &self.interfaces)?, |card| {
                self.numa_locality(std::slice::from_ref(&card.device))
            }),
            Fact::FileSystem => read_each(&self.mounts()?, |mount| Ok(mount.file_system.clone())),
            Fact::Lazytime => read_each(&self.mounts()?, |mount| self.lazytime_value(mount)),
            Fact::Nvme => read_each(&self.disks()?, |disk| Ok(yes_or_no(disk.contains("/nvme")))),
            Fact::WriteCache => read_each(&self.disks()?, |disk| {
                root.text(&format!("{disk}/queue/write_cache"))
            }),
            Fact::Fua => read_each(&self.disks()?, |disk| {
                Ok(yes_or_no(root.number(&format!("{disk}/queue/fua"))? == 1))
            }),
            Fact::Scheduler => read_each(&self.disk_paths()?, |path| scheduler(root, path)),
            Fact::DiskLocal => read_each(&self.disks()?, |disk| {
                self.numa_locality(&paths(root, disk)?)
            }),
            Fact::DirectIo => one(yes_or_no(self.probe_results()?.buffered_reason.is_none())),
            Fact::LogsFit => one(yes_or_no(self.log_space.as_ref().ok_or(NOT_TRIED)?.is_ok())),
            Fact::Persistent => one(yes_or_no(self.probe_results()?.is_persistent())),
            Fact::Durable => one(durability_label(self.probe_results()?.durability).to_owned()),
            Fact::SyncWrite => one(self
                .probe_results()?
                .synchronous_write_ns
                .div_ceil(1_000)
                .to_string()),
        }
    }

    /// Returns the cores that should handle the interrupts of the node's network cards.
    ///
    /// # Errors
    /// Fails if the kernel does not show which cores are online.
    pub fn interrupt_plan(&self) -> Result<InterruptPlan<'_>, String> {
        InterruptPlan::new(&self.root, &self.cores, &self.interfaces)
    }

    /// Returns the results of the disk probe. Fails if the probe was not run, or if the disk was too full for its
    /// writes.
    pub fn probe_results(&self) -> Result<&DiskFacts, &'static str> {
        match &self.disk_probe {
            None => Err(NOT_TRIED),
            Some(facts) if facts.is_timed() => Ok(facts),
            Some(_) => Err("the disk is full, so the probe could not write"),
        }
    }

    /// Returns the sysfs folders of the paths through which the kernel reaches the disks.
    pub(super) fn disk_paths(&self) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        for disk in self.disks()? {
            all.extend(paths(&self.root, &disk)?);
        }
        Ok(all)
    }

    /// Returns the sysfs folders of the disks that hold the data directory and its logs.
    fn disks(&self) -> Result<Vec<String>, String> {
        let mut disks = Vec::new();
        for mount in self.mounts()? {
            disks.extend(mount.disks(&self.root)?);
        }
        disks.sort_unstable();
        disks.dedup();
        Ok(disks)
    }

    /// Returns the file systems of the data directory and of its logs.
    fn mounts(&self) -> Result<Vec<Mount>, String> {
        let directory = self.directory.as_ref();
        let directory = directory.ok_or("no data directory is set: give --data DIR")?;
        let mount =
            |folder: PathBuf| Mount::of(&self.root, &folder.canonicalize().unwrap_or(folder));
        folder_per_file_system(directory)
            .into_iter()
            .map(mount)
            .collect()
    }

    /// Returns "yes" if each of `self.cores` is on the NUMA node of one of the `paths` to a device, and otherwise "no".
    /// One path suffices, because by default the kernel sends each NVMe request through the nearest path.
    fn numa_locality(&self, paths: &[String]) -> Result<String, String> {
        is_numa_local(&self.root, &self.cores, paths).map(yes_or_no)
    }

    /// Returns whether the host has swap space that this process may use. `memory.swap.max` of its control group, or of
    /// an ancestor, can forbid the use.
    fn can_swap(&self) -> Result<bool, String> {
        let groups = self.root.text("/proc/self/cgroup").unwrap_or_default();
        let group = groups.lines().find_map(|line| line.strip_prefix("0::"));
        let forbids_swap = |group: &Path| {
            let file = format!("{CONTROL_GROUPS}{}/memory.swap.max", group.display());
            self.root.number(&file) == Ok(0)
        };
        let is_forbidden = group.is_some_and(|it| Path::new(it).ancestors().any(forbids_swap));
        Ok(!is_forbidden && self.read_column("/proc/meminfo", "SwapTotal:", 0)? > 0)
    }

    /// Returns whether the mount has the option `lazytime`, as `yes` or `no`, where that option matters.
    ///
    /// XFS hands a write to a kernel worker thread when the file's timestamp must be updated. `lazytime` avoids that,
    /// but not on older kernels, where the value is `ineffective` with or without the option. Another file system
    /// without the option has the value `unneeded`.
    fn lazytime_value(&self, mount: &Mount) -> Result<String, String> {
        let is_set = mount.has_option("lazytime");
        if mount.file_system != "xfs" {
            return Ok(if is_set { "yes" } else { "unneeded" }.to_owned());
        }
        let version = self.root.text(KERNEL_VERSION)?;
        let major = version
            .split('.')
            .next()
            .and_then(|it| it.parse::<u32>().ok());
        Ok(match major.ok_or_else(|| parse_error(KERNEL_VERSION))? {
            ..LAZYTIME_KERNEL_MIN => LAZYTIME_INEFFECTIVE.to_owned(),
            _ => yes_or_no(is_set),
        })
    }

    /// Returns the hard limit on locked memory. The soft limit does not matter, because a node raises it to the hard
    /// limit.
    fn locked_memory(&self) -> Result<String, String> {
        Ok(
            match self.read_column("/proc/self/limits", "Max locked memory", 1)? {
                u64::MAX => "unlimited".to_owned(),
                bytes => format!("{}KiB", bytes >> 10),
            },
        )
    }

    /// Returns the hard limit on open files. The soft limit does not matter, because a node raises it to the hard
    /// limit.
    fn open_files(&self) -> Result<u64, String> {
        self.read_column("/proc/self/limits", "Max open files", 1)
    }

    /// Returns how many clients each shard could accept. Returns zero if a node would refuse to start for lack of file
    /// descriptors.
    fn clients_per_shard(&self) -> Result<usize, String> {
        let limits = ProcessLimits {
            locked_memory_bytes: None,
            descriptors: self.open_files()?,
        };
        let shares =
            descriptor_shares_reserving(limits, self.shard_count, self.reserved_descriptors);
        Ok(shares.map_or(0, |shares| shares.clients_max))
    }

    /// Reads a number from the line of the file `path` that begins with `label`. Column 0 is the first word after the
    /// label. `unlimited` is returned as `u64::MAX`.
    fn read_column(&self, path: &str, label: &str, column: usize) -> Result<u64, String> {
        match self.root.row(path, label)?.get(column).map(String::as_str) {
            Some("unlimited") => Ok(u64::MAX),
            field => field
                .and_then(|it| it.parse().ok())
                .ok_or_else(|| parse_error(path)),
        }
    }

    /// Returns whether no socket listens on the node's port. Reads the kernel's socket tables and does not try to bind
    /// the port, because that could make a node fail that starts at the same moment.
    fn is_port_free(&self) -> Result<bool, String> {
        /// The state `TCP_LISTEN`, in the tables' hexadecimal notation.
        const LISTENING: &str = "0A";
        let mut tables = vec![self.root.text("/proc/net/tcp")?];
        if self.root.exists("/proc/net/tcp6") {
            tables.push(self.root.text("/proc/net/tcp6")?);
        }
        let port = format!(":{:04X}", self.port);
        Ok(!tables.iter().flat_map(|table| table.lines()).any(|line| {
            let words: Vec<&str> = line.split_whitespace().collect();
            matches!(words[..], [_, local, _, LISTENING, ..] if local.ends_with(&port))
        }))
    }
}

fn read_each<T>(items: &[T], read: impl Fn(&T) -> Result<String, String>) -> Reading {
    items.iter().map(read).collect()
}

fn yes_or_no(is_true: bool) -> String {
    if is_true { "yes" } else { "no" }.to_owned()
}

/// Returns the word that profiles and reports use for `durability`. `told` means that the disk reports a write-through
/// cache.
const fn durability_label(durability: Durability) -> &'static str {
    match durability {
        Durability::Proven => "proven",
        Durability::Reported => "told",
        Durability::Unproven => "unproven",
    }
}
