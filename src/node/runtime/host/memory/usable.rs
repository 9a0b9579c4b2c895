//! Computes how much of the host's memory this process can get.
//!
//! `MemTotal` includes two kinds of memory that the kernel never gives to this process:
//!
//! * reserved huge pages;
//! * the memory of NUMA nodes that a cpuset or `numactl --membind` forbids.
//!
//! The server refuses to grow when it nears its memory limit. If that limit included such memory, the kernel would kill
//! the process first. So both kinds are subtracted. The limits of the control groups may lower the result further.

use crate::runtime::host::control_group;
use crate::runtime::host::devices::Mount;
use crate::runtime::host::placement::parse_core_list;
use crate::runtime::host::root::{HostRoot, parse_error};
use std::path::Path;

const MEMINFO: &str = "/proc/meminfo";
const NUMA_NODES: &str = "/sys/devices/system/node";

/// Returns the least of three amounts: the host's memory without huge pages, the memory of the allowed NUMA nodes, and
/// the limit of the control groups.
///
/// # Errors
/// Fails if none of the three can be determined.
pub(crate) fn bytes(root: &HostRoot) -> Result<u64, String> {
    let host_bytes = host_kib(root).map(|kib| kib.saturating_mul(1 << 10));
    let limits = [
        host_bytes.as_ref().ok().copied(),
        allowed_numa_kib(root).map(|kib| kib.saturating_mul(1 << 10)),
        control_group::memory_bytes_max(root),
    ];
    limits.into_iter().flatten().min().map_or(host_bytes, Ok)
}

/// Returns the memory of the host without its reserved huge pages, of all sizes.
fn host_kib(root: &HostRoot) -> Result<u64, String> {
    let total_kib = first_number(root, MEMINFO, "MemTotal:")?;
    let huge_kib = first_number(root, MEMINFO, "Hugetlb:").unwrap_or(0);
    // In an LXC container, `MemTotal` is the container's limit, while `Hugetlb` still describes the whole host. So do
    // not subtract the huge pages there.
    let is_lxc =
        || Mount::of(root, Path::new(MEMINFO)).is_ok_and(|it| it.file_system == "fuse.lxcfs");
    Ok(match (1..total_kib).contains(&huge_kib) && !is_lxc() {
        true => total_kib - huge_kib,
        false => total_kib,
    })
}

/// Returns the total memory, without huge pages, of the NUMA nodes that this process may use. Returns `None` if the
/// process may use all nodes, or if the kernel does not provide the information.
fn allowed_numa_kib(root: &HostRoot) -> Option<u64> {
    let online = root.list(&format!("{NUMA_NODES}/online")).ok()?;
    if online.len() < 2 {
        return None;
    }
    let mut allowed = online.clone();
    for nodes in [cpuset_nodes(root), bound_nodes(root)]
        .into_iter()
        .flatten()
    {
        allowed.retain(|node| nodes.contains(node));
    }
    if allowed == online {
        return None;
    }
    let sum_kib: Option<u64> = allowed.iter().map(|node| numa_node_kib(root, *node)).sum();
    sum_kib.filter(|kib| *kib > 0)
}

/// Returns the NUMA nodes that the cpuset of this process allows.
fn cpuset_nodes(root: &HostRoot) -> Option<Vec<usize>> {
    let row = root.row("/proc/self/status", "Mems_allowed_list:").ok()?;
    parse_core_list(row.first()?)
}

/// Returns the NUMA nodes to which the memory policy `bind` restricts this process. Returns `None` for all other
/// policies, because they let the kernel use other NUMA nodes when the preferred ones are full.
fn bound_nodes(root: &HostRoot) -> Option<Vec<usize>> {
    // Each line describes one mapping, with its address and its policy, such as `bind:0-1` or `bind=static:0`. The
    // first mapping has the policy of the process. Read only the start of the file, because the kernel walks the page
    // tables of each mapping that it prints.
    let line = root.head("/proc/self/numa_maps").ok()?;
    let policy = line.split_whitespace().nth(1)?.strip_prefix("bind")?;
    parse_core_list(policy.split_once(':')?.1)
}

/// Returns the memory of one NUMA node without its reserved huge pages.
fn numa_node_kib(root: &HostRoot, node: usize) -> Option<u64> {
    let folder = format!("{NUMA_NODES}/node{node}");
    let label = format!("Node {node} MemTotal:");
    let total_kib = first_number(root, &format!("{folder}/meminfo"), &label).ok()?;
    let pools = root.names(&format!("{folder}/hugepages"));
    let huge_kib = pools.iter().flatten().filter_map(|pool| {
        let page_kib = pool.strip_prefix("hugepages-")?.strip_suffix("kB")?;
        let count = root.number(&format!("{folder}/hugepages/{pool}/nr_hugepages"));
        Some(page_kib.parse::<u64>().ok()? * count.ok()?)
    });
    Some(total_kib.saturating_sub(huge_kib.sum()))
}

fn first_number(root: &HostRoot, path: &str, label: &str) -> Result<u64, String> {
    let row = root.row(path, label)?;
    let number = row.first().and_then(|field| field.parse().ok());
    number.ok_or_else(|| parse_error(path))
}
