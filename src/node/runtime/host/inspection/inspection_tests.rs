//! The facts of a made-up machine with two NUMA nodes and a logical volume on NVMe.

use super::{Fix, HostRoot, InspectedHost};
use crate::config::{Fact, Layers};
use crate::runtime::host::devices::Mount;
use crate::runtime::host::disk_probe::Hazard;
use crate::runtime::host::disk_probe::write_cache::{BlockDevice, WriteCache};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

/// `FILE = LINE` adds a line to a file, `LINK -> TARGET` makes a link, and anything else is a folder.
const MACHINE: &str = r"proc/self/mountinfo = 1 0 8:1 / / rw - ext4 /dev/sda1 rw
proc/self/mountinfo = 2 1 253:0 / /my\040data rw shared:1 - xfs /dev/dm-0 rw
proc/self/mountinfo = 3 1 0:9 / /my\040data/n rw - tmpfs tmpfs rw
proc/self/limits = Max open files  512  1024  files
proc/self/limits = Max locked memory  4096  65536  bytes
proc/sys/kernel/osrelease = 7.0.1
proc/net/tcp = 0: 00000000:1CE8 00000000:0000 0A 0
proc/irq/40/effective_affinity_list = 0
proc/irq/41/effective_affinity_list = 1
sys/dev/block/253:0 -> sys/devices/dm-0
sys/devices/dm-0/queue
sys/devices/dm-0/slaves/nvme0n1p1 -> sys/devices/a/nvme0n1/nvme0n1p1
sys/devices/a/numa_node = 1
sys/devices/a/nvme0n1/nvme0n1p1
sys/devices/a/nvme0n1/slaves
sys/devices/a/nvme0n1/queue/scheduler = none [kyber]
sys/devices/a/nvme0n1/queue/write_cache = write back
sys/class/net/eth0/operstate = up
sys/class/net/eth0/device -> sys/devices/b
sys/devices/b/numa_node = 0
sys/devices/b/msi_irqs/40 = msix
sys/devices/b/msi_irqs/41 = msix
sys/devices/system/node/online = 0-1
sys/devices/system/node/node0/cpulist = 0
sys/devices/system/node/node1/cpulist = 1
sys/devices/system/cpu/online = 0-1
sys/devices/system/cpu/isolated = 1
sys/devices/system/cpu/cpu1/cpufreq/scaling_governor = powersave
sys/devices/system/cpu/cpu1/cpuidle/state0/disable = 0
sys/devices/system/cpu/cpu1/cpuidle/state0/latency = 2
sys/devices/system/cpu/cpu1/cpuidle/state1/disable = 0
sys/devices/system/cpu/cpu1/cpuidle/state1/latency = 170
sys/devices/system/cpu/cpu1/cpuidle/state2/disable = 1
sys/devices/system/cpu/cpu1/cpuidle/state2/latency = 900";

pub(super) fn host(top: &Path, machine: &str) -> InspectedHost {
    for line in machine.lines() {
        let path = top.join(line.split(' ').next().unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        if let Some((_, text)) = line.split_once(" = ") {
            let before = fs::read_to_string(&path).unwrap_or_default();
            fs::write(path, format!("{before}{text}\n")).unwrap();
        } else if let Some((_, target)) = line.split_once(" -> ") {
            symlink(top.join(target), path).unwrap();
        } else {
            fs::create_dir(path).unwrap();
        }
    }
    InspectedHost {
        root: HostRoot(top.to_owned()),
        cores: vec![1],
        shard_count: 1,
        port: 7400,
        interfaces: Vec::new(),
        directory: Some("/my data/n1".into()),
        io_uring_test: None,
        disk_probe: None,
        log_space: None,
        reserved_descriptors: 0,
        required_facts: Vec::new(),
    }
}

#[test]
fn nothing_is_known_of_a_host_without_files() {
    let top = tempfile::tempdir().unwrap();
    let host = host(top.path(), "");
    for fact in Fact::ALL {
        assert!(host.read(*fact).is_err(), "{fact:?}");
    }
}

#[test]
fn facts_are_those_of_the_cores_and_the_disk_that_the_node_would_use() {
    let top = tempfile::tempdir().unwrap();
    let mut host = host(top.path(), MACHINE);
    for (fact, value) in [
        (Fact::OpenFiles, "1024"),
        (Fact::LockedMemory, "64KiB"),
        (Fact::PortFree, "no"),
        (Fact::Governor, "powersave"),
        (Fact::Wake, "170"),
        (Fact::Isolated, "yes"),
        (Fact::NetworkInterrupts, "1"),
        (Fact::NetworkLocal, "no"),
        (Fact::FileSystem, "xfs"),
        (Fact::Nvme, "yes"),
        (Fact::Scheduler, "kyber"),
        (Fact::DiskLocal, "yes"),
    ] {
        assert_eq!(host.read(fact).unwrap(), [value], "{fact:?}");
    }
    host.cores = vec![0, 1];
    assert_eq!(host.read(Fact::Isolated).unwrap(), ["no", "yes"]);
    assert!(host.read(Fact::Governor).unwrap_err().contains("cpu0"));
}

#[test]
fn a_fix_writes_to_switches_and_never_to_the_write_cache() {
    let top = tempfile::tempdir().unwrap();
    let host = host(top.path(), MACHINE);
    let mut layers = Layers::new();
    layers.add_profile("low-latency");
    let expects = &layers.profile().unwrap().expects;
    let writes = expects.values().flat_map(|it| Fix::new(&host, it).writes);
    let writes: Vec<String> = writes
        .map(|(file, value)| format!("{file} {value}"))
        .collect();
    assert_eq!(
        writes,
        [
            "/proc/sys/net/core/somaxconn 8192",
            "/sys/devices/system/cpu/cpu1/cpufreq/scaling_governor performance",
            "/sys/devices/system/cpu/cpu1/cpuidle/state1/disable 1",
            "/sys/devices/a/nvme0n1/queue/scheduler none",
        ]
    );
}

#[test]
fn memory_is_the_lowest_limit_of_the_host_and_of_the_control_groups() {
    for (groups, memory) in [
        ("0::/a/b\nsys/fs/cgroup/a/b/memory.max = max", "1024MiB"),
        (
            "0::/a/b\nsys/fs/cgroup/a/b/memory.max = 419430400\nsys/fs/cgroup/a/memory.max = 209715200",
            "200MiB",
        ),
        (
            "0::/a\nsys/fs/cgroup/a/memory.max = 419430400\nsys/fs/cgroup/a/memory.high = 209715200",
            "200MiB",
        ),
        ("0::/\nsys/fs/cgroup/memory.max = 4294967296", "1024MiB"),
        (
            "4:memory:/unseen\nsys/fs/cgroup/memory/memory.limit_in_bytes = 209715200",
            "200MiB",
        ),
    ] {
        let top = tempfile::tempdir().unwrap();
        let machine = format!("proc/meminfo = MemTotal: 1048576 kB\nproc/self/cgroup = {groups}");
        assert_eq!(
            host(top.path(), &machine).read(Fact::Memory).unwrap(),
            [memory],
            "{groups}"
        );
    }
}

#[test]
fn a_file_system_is_judged_by_its_options_and_by_the_disks_below_it() {
    let (memory, unflushed) = (Some(Hazard::InMemory), Some(Hazard::NoFlushes));
    let looped = "sys/devices/a/loop0/loop/backing_file = /my data/n/image";
    for (mounted, disk, hazard, is_real, lazytime) in [
        ("xfs /dev/dm-0 rw", "nvme0n1", None, true, "no"),
        ("xfs /dev/dm-0 rw,lazytime", "vda", None, false, "yes"),
        ("ext4 /dev/dm-0 rw,barrier=1", "sda", None, true, "unneeded"),
        (
            "ext4 /dev/dm-0 rw,nobarrier",
            "sda",
            unflushed,
            true,
            "unneeded",
        ),
        (
            "ext4 /dev/dm-0 rw,barrier=0",
            "sda",
            unflushed,
            true,
            "unneeded",
        ),
        ("ext4 /dev/dm-0 rw", "zram0", memory, false, "unneeded"),
        ("ext4 /dev/dm-0 rw", "loop0", memory, false, "unneeded"),
    ] {
        let top = tempfile::tempdir().unwrap();
        let machine = MACHINE
            .replace("xfs /dev/dm-0 rw", mounted)
            .replace("nvme0n1", disk);
        let host = host(top.path(), &format!("{machine}\n{looped}"));
        let mount = Mount::of(&host.root, Path::new("/my data/n1")).unwrap();
        assert_eq!(Hazard::of(&host.root, &mount), hazard, "{mounted} {disk}");
        assert_eq!(mount.is_on_real_disks(&host.root), is_real, "{disk}");
        assert_eq!(host.read(Fact::Lazytime).unwrap(), [lazytime], "{mounted}");
    }
}

#[test]
fn reserved_huge_pages_and_forbidden_numa_nodes_are_not_usable_memory() {
    let machine = "proc/meminfo = MemTotal: 8388608 kB
proc/meminfo = Hugetlb: 3145728 kB
sys/devices/system/node/online = 0-1
sys/devices/system/node/node0/meminfo = Node 0 MemTotal: 4194304 kB
sys/devices/system/node/node0/hugepages/hugepages-2048kB/nr_hugepages = 512
sys/devices/system/node/node0/hugepages/hugepages-1048576kB/nr_hugepages = 2
sys/devices/system/node/node1/meminfo = Node 1 MemTotal: 4194304 kB";
    let in_container = "proc/self/mountinfo = 1 0 0:9 / /proc/meminfo rw - fuse.lxcfs lxcfs rw";
    for (restriction, memory) in [
        ("proc/self/status = Mems_allowed_list: 0-1", "5120MiB"),
        ("proc/self/status = Mems_allowed_list: 0", "1024MiB"),
        ("proc/self/numa_maps = 55d0 bind:1 file=/m", "4096MiB"),
        ("proc/self/numa_maps = 55d0 bind=static:0", "1024MiB"),
        ("proc/self/numa_maps = 55d0 prefer:0 file=/m", "5120MiB"),
        ("proc/self/numa_maps = 55d0 interleave:0", "5120MiB"),
        (in_container, "8192MiB"),
    ] {
        let top = tempfile::tempdir().unwrap();
        let host = host(top.path(), &format!("{machine}\n{restriction}"));
        assert_eq!(host.read(Fact::Memory).unwrap(), [memory], "{restriction}");
    }
}

#[test]
fn the_caches_of_an_array_are_those_of_its_members() {
    use WriteCache::{Bypassed, Flushed, NeverFlushed, Through};
    let members = "sys/dev/block/9:0 -> sys/md0
sys/md0/slaves/sda -> sys/sda
sys/md0/slaves/sdb -> sys/sdb
sys/sda/slaves
sys/sda/queue/write_cache = write through
sys/sdb/slaves
sys/sdb/queue/write_cache = write back
sys/sdb/queue/fua = 1";
    for (cache, fua, caches) in [
        ("write back", 1, [Bypassed, Through]),
        ("write back", 0, [Flushed, Through]),
        ("write through", 0, [NeverFlushed, Through]),
    ] {
        let top = tempfile::tempdir().unwrap();
        let array = format!("sys/md0/queue/write_cache = {cache}\nsys/md0/queue/fua = {fua}");
        let host = host(top.path(), &format!("{members}\n{array}"));
        let device = BlockDevice::read(&host.root, "9:0");
        assert_eq!((&*device.name, device.caches), ("md0", caches.to_vec()));
    }
}
