//! The facts, interrupts and proposed cores of a made-up server with two sockets.
//!
//! Each socket is a NUMA node with eight physical cores. Core `n` and core `n + 16` are siblings. The node's address is
//! on a VLAN above a bond, whose card is on NUMA node 1. A management card and a USB link are on NUMA node 0.

use super::inspection_tests::host;
use super::{CoreProposal, Fix, InspectedHost, ShardCount};
use crate::config::{Fact, Layers};
use crate::runtime::host::placement::HostCores;
use tempfile::TempDir;

const SERVER: &str = r"proc/self/mountinfo = 1 0 259:0 / / rw - xfs /dev/nvme0n1 rw
sys/dev/block/259:0 -> sys/devices/virtual/nvme-subsystem/s0/nvme0n1
sys/devices/virtual/nvme-subsystem/s0/nvme0n1/slaves
sys/devices/virtual/nvme-subsystem/s0/nvme0n1/queue/write_cache = write back
sys/devices/virtual/nvme-subsystem/s0/nvme3 -> sys/devices/d0/nvme/nvme3
sys/devices/d0/numa_node = 0
sys/devices/d0/nvme/nvme3/nvme0c3n1/queue/scheduler = none [kyber]
sys/devices/d0/nvme/nvme3/nvme0c3n11/queue/scheduler = none [bfq]
sys/devices/system/node/online = 0-1
sys/devices/system/node/node0/cpulist = 0-7,16-23
sys/devices/system/node/node1/cpulist = 8-15,24-31
sys/devices/system/cpu/online = 0-31
sys/class/net/vlan7/lower_bond0
sys/class/net/bond0/lower_eth1
sys/class/net/eth1/operstate = up
sys/class/net/eth1/device -> sys/devices/fast
sys/devices/fast/numa_node = 1
sys/devices/fast/irq = 11
sys/devices/fast/msi_irqs/40 = msix
sys/devices/fast/msi_irqs/41 = msix
sys/devices/fast/msi_irqs/42 = msix
sys/class/net/eth0/operstate = up
sys/class/net/eth0/device -> sys/devices/bridge/management
sys/devices/bridge/msi_irqs/30 = msi
sys/devices/bridge/management/numa_node = 0
sys/devices/bridge/management/irq = 17
sys/class/net/usb0/operstate = unknown
sys/class/net/usb0/device -> sys/devices/xhci/usb1/1-1
sys/devices/xhci/usb1/1-1
sys/devices/xhci/numa_node = 0
sys/devices/xhci/msi_irqs/50 = msi
proc/irq/default_smp_affinity = ffffffff
proc/irq/17/effective_affinity_list = 9
proc/irq/30/effective_affinity_list = 9
proc/irq/40/effective_affinity_list = 25
proc/irq/40/smp_affinity_list = 25
proc/irq/41/effective_affinity_list = 0
proc/irq/41/smp_affinity_list = 0-31
proc/irq/42/effective_affinity_list = 1
proc/irq/42/smp_affinity_list = 1
proc/irq/50/effective_affinity_list = 9";

/// Returns the server with the further lines `extra`, and with shards on the cores 9 to 15.
fn server(extra: &str) -> (TempDir, InspectedHost) {
    let top = tempfile::tempdir().unwrap();
    let mut lines = vec![
        SERVER.to_owned(),
        "sys/devices/system/cpu/isolated = ".to_owned(),
    ];
    for core in 0..32 {
        let (first, second) = (core % 16, core % 16 + 16);
        lines.push(format!(
            "sys/devices/system/cpu/cpu{core}/topology/thread_siblings_list = {first},{second}"
        ));
    }
    lines.push(extra.to_owned());
    let mut host = host(top.path(), &lines.join("\n"));
    host.cores = (9..16).collect();
    host.interfaces = vec!["vlan7".to_owned()];
    (top, host)
}

fn value(host: &InspectedHost, fact: Fact) -> String {
    host.read(fact).unwrap().join(", ")
}

fn fix(host: &InspectedHost, fact: Fact) -> Fix {
    let mut layers = Layers::new();
    layers.add_profile("low-latency");
    let expects = &layers.profile().unwrap().expects;
    Fix::new(host, expects.values().find(|it| it.fact == fact).unwrap())
}

fn interrupt_writes(host: &InspectedHost) -> Vec<String> {
    let writes = host.interrupt_plan().unwrap().writes().into_iter();
    let short = |file: String| file.split('/').nth(3).unwrap().to_owned();
    writes
        .map(|(file, cores)| format!("{} to {cores}", short(file)))
        .collect()
}

fn banned(host: &InspectedHost) -> Option<String> {
    let [list, _] = host.interrupt_plan().unwrap().irqbalance_variables()?;
    Some(list.split_once('=').unwrap().1.to_owned())
}

fn process(allowed: impl IntoIterator<Item = usize>) -> HostCores {
    let mut process = HostCores::detect();
    process.allowed = allowed.into_iter().collect();
    process.quota = process.allowed.len();
    process.can_pin = |_| true;
    process
}

#[test]
fn a_multipath_drive_has_the_schedulers_and_numa_nodes_of_its_controllers() {
    let (_top, host) = server("");
    assert_eq!(value(&host, Fact::Scheduler), "kyber");
    assert_eq!(value(&host, Fact::DiskLocal), "no");
    let file = "/sys/devices/d0/nvme/nvme3/nvme0c3n1/queue/scheduler";
    assert_eq!(
        fix(&host, Fact::Scheduler).writes,
        [(file.to_owned(), "none".to_owned())]
    );

    let (_top, host) = server(
        "sys/devices/virtual/nvme-subsystem/s0/nvme4 -> sys/devices/d1/nvme/nvme4
sys/devices/d1/numa_node = 1
sys/devices/d1/nvme/nvme4/nvme0c4n1/queue",
    );
    assert_eq!(value(&host, Fact::Scheduler), "kyber, none");
    assert_eq!(value(&host, Fact::DiskLocal), "yes");
    assert_eq!(fix(&host, Fact::Scheduler).writes.len(), 1);
}

#[test]
fn a_volatile_cache_on_nvme_names_the_profile_for_it() {
    let (_top, host) = server("");
    assert!(
        fix(&host, Fact::WriteCache)
            .remedy
            .contains("nvme-consumer")
    );
}

#[test]
fn without_processor_flags_the_firmware_says_whether_the_host_is_virtual() {
    let dmi = |vendor, product| {
        format!("sys/class/dmi/id/sys_vendor = {vendor}\nsys/class/dmi/id/product_name = {product}")
    };
    let tree = |name| format!("sys/firmware/devicetree/base/compatible = {name}");
    for (firmware, is_virtual) in [
        (dmi("Supermicro", "ARS-110M-NR"), "no"),
        (dmi("QEMU", "KVM Virtual Machine"), "yes"),
        (dmi("Microsoft Corporation", "Virtual Machine"), "yes"),
        (dmi("Amazon EC2", "c7g.large"), "yes"),
        (dmi("Amazon EC2", "c7g.metal"), "no"),
        (tree("linux,dummy-virt"), "yes"),
        (tree("raspberrypi,5-model-b"), "no"),
    ] {
        let (_top, host) = server(&format!("proc/cpuinfo = Features : fp asimd\n{firmware}"));
        assert_eq!(value(&host, Fact::Virtual), is_virtual, "{firmware}");
    }
}

#[test]
fn lazytime_is_advised_only_on_a_kernel_where_it_helps() {
    for (kernel, found, advice) in [
        ("6.12.9-amd64", "ineffective", "use ext4"),
        ("7.0.0", "no", "add lazytime"),
        ("10.1", "no", "add lazytime"),
    ] {
        let (_top, host) = server(&format!("proc/sys/kernel/osrelease = {kernel}"));
        assert_eq!(value(&host, Fact::Lazytime), found);
        assert!(fix(&host, Fact::Lazytime).remedy.starts_with(advice));
    }
}

#[test]
fn swap_does_not_count_if_a_control_group_forbids_it() {
    for (limit, can_swap) in [
        ("a/b/memory.swap.max = max", "yes"),
        ("a/b/memory.swap.max = 4096", "yes"),
        ("a/b/memory.swap.max = 0", "no"),
        ("a/memory.swap.max = 0", "no"),
        ("c/memory.swap.max = 0", "yes"),
    ] {
        let (_top, host) = server(&format!(
            "proc/meminfo = SwapTotal: 1024 kB\nproc/self/cgroup = 0::/a/b\nsys/fs/cgroup/{limit}"
        ));
        assert_eq!(value(&host, Fact::Swap), can_swap, "{limit}");
    }
}

#[test]
fn cores_without_drivers_have_no_governor_and_no_idle_states() {
    let (_top, host) = server("");
    assert_eq!(value(&host, Fact::Governor), "none");
    assert_eq!(value(&host, Fact::Wake), "0");
    assert_eq!(fix(&host, Fact::Governor).writes, []);
}

#[test]
fn the_cores_of_an_isolated_cpuset_partition_are_isolated() {
    let nested = |kind| {
        format!(
            "sys/fs/cgroup/a/cpuset.cpus.partition = root
sys/fs/cgroup/a/b/cpuset.cpus.partition = {kind}
sys/fs/cgroup/a/b/cpuset.cpus.effective = 9-15"
        )
    };
    for (groups, is_isolated) in [
        (
            "sys/fs/cgroup/cpuset.cpus.isolated = 9-15".to_owned(),
            "yes",
        ),
        (nested("isolated"), "yes"),
        (
            nested("isolated invalid (Parent is not a partition root)"),
            "no",
        ),
        (nested("root"), "no"),
    ] {
        let (_top, host) = server(&groups);
        assert_eq!(value(&host, Fact::Isolated), is_isolated, "{groups}");
    }
}

#[test]
fn only_the_cards_below_the_nodes_interfaces_count() {
    let (_top, mut host) = server("");
    assert_eq!(value(&host, Fact::NetworkLocal), "yes");
    assert_eq!(value(&host, Fact::NetworkInterrupts), "1");
    // All cards count now, but neither the USB controller nor the PCI bridge is one.
    host.interfaces = vec!["lo".to_owned()];
    assert_eq!(value(&host, Fact::NetworkLocal), "no, yes");
    assert_eq!(
        interrupt_writes(&host),
        ["17 to 0-7,16-23", "40 to 8,24", "41 to 8,24"]
    );
}

#[test]
fn interrupts_go_to_whole_cores_near_the_card_and_to_siblings_only_without_those() {
    let (_top, mut host) = server("");
    assert_eq!(interrupt_writes(&host), ["40 to 8,24", "41 to 8,24"]);
    assert_eq!(banned(&host).unwrap(), "9-15,25-31");
    host.cores = (8..16).collect();
    assert_eq!(
        interrupt_writes(&host),
        ["40 to 0-7,16-23", "41 to 0-7,16-23"]
    );
    host.cores = (0..16).collect();
    assert_eq!(interrupt_writes(&host), ["41 to 24-31", "42 to 24-31"]);
    assert_eq!(banned(&host).unwrap(), "0-15");
    host.cores = (0..32).collect();
    assert_eq!((interrupt_writes(&host), banned(&host)), (vec![], None));
}

#[test]
fn an_idle_interrupt_whose_move_is_pending_is_not_misplaced() {
    let (_top, host) = server(
        "sys/devices/fast/msi_irqs/43 = msix
proc/irq/43/effective_affinity_list = 9
proc/irq/43/smp_affinity_list = 8",
    );
    assert_eq!(value(&host, Fact::NetworkInterrupts), "1");
}

#[test]
fn cores_that_the_administrator_keeps_free_of_interrupts_stay_so() {
    for restriction in [
        "etc/default/irqbalance = IRQBALANCE_BANNED_CPULIST=\"2,24\"",
        "etc/sysconfig/irqbalance = IRQBALANCE_BANNED_CPUS=01000004",
        "sys/devices/system/cpu/isolated = 2,24",
        "sys/devices/system/cpu/nohz_full = 2,24",
    ] {
        let commented = "etc/default/irqbalance = #IRQBALANCE_BANNED_CPULIST=8";
        let (_top, host) = server(&format!("{commented}\n{restriction}"));
        assert_eq!(interrupt_writes(&host), ["40 to 8", "41 to 8"]);
        assert_eq!(banned(&host).unwrap(), "2,9-15,24-31", "{restriction}");
    }
}

#[test]
fn the_proposal_leaves_a_whole_core_on_each_numa_node_and_offers_that_of_the_card() {
    let (_top, host) = server("");
    let proposal = CoreProposal::new(&host, &process(0..32), ShardCount::Free).unwrap();
    assert_eq!(proposal.value(), "1-7,9-15");
    assert_eq!(proposal.spare_cores, [0, 8, 16, 24]);
    assert_eq!(proposal.local_cores, Some((9..16).collect()));
    let small = CoreProposal::new(&host, &process([0, 1, 8, 9]), ShardCount::Free).unwrap();
    assert_eq!(
        (small.cores, small.local_cores),
        (vec![0, 1, 9], Some(vec![9]))
    );
    assert!(proposal.reasons[2].contains("(eth1) is on NUMA node 1;"));
}

#[test]
fn the_proposal_keeps_a_fixed_number_of_shards_and_prefers_the_card() {
    let (_top, host) = server("");
    let propose = |count| CoreProposal::new(&host, &process(0..32), count).unwrap();
    for (count, cores) in [
        (ShardCount::AtMost(3), "9-11"),
        (ShardCount::AtMost(40), "1-7,9-15"),
        (ShardCount::Fixed(7), "9-15"),
        (ShardCount::Fixed(9), "1-2,9-15"),
        (ShardCount::Fixed(15), "0-7,9-15"),
        (ShardCount::Fixed(18), "0-15,24-25"),
        (ShardCount::Fixed(33), "auto"),
    ] {
        assert_eq!(propose(count).value(), cores, "{count:?}");
    }
    for count in 1..=32 {
        let proposal = propose(ShardCount::Fixed(count));
        assert_eq!((proposal.cores.len(), proposal.local_cores), (count, None));
        assert_eq!(proposal.spare_cores.contains(&8), count < 16);
    }
}

#[test]
fn the_proposal_follows_isolation_affinity_and_quota() {
    let propose = |extra, process: HostCores| {
        let (_top, host) = server(extra);
        CoreProposal::new(&host, &process, ShardCount::Free)
            .unwrap()
            .value()
    };
    let isolated = "sys/devices/system/cpu/isolated = 10-15,26-31";
    assert_eq!(propose(isolated, process((0..10).chain(16..26))), "10-15");
    assert_eq!(propose("", process(20..24)), "21-23");
    assert_eq!(propose("", process(0..2)), "0-1");
    let mut limited = process(0..32);
    limited.quota = 4;
    assert_eq!(propose("", limited), "auto");
}
