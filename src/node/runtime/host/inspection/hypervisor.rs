//! Detects whether the host is a virtual machine.
//!
//! An x86 processor has a flag for this. Other architectures, such as arm64, have none, so the firmware's description
//! of the machine is compared with the names that hypervisors use. A hypervisor with an unknown name is taken for
//! hardware.

use crate::runtime::host::root::HostRoot;

/// The files in which the firmware names the machine, through DMI or through a device tree.
const DESCRIPTIONS: [&str; 4] = [
    "/sys/class/dmi/id/sys_vendor",
    "/sys/class/dmi/id/product_name",
    "/sys/firmware/devicetree/base/compatible",
    "/sys/firmware/devicetree/base/hypervisor/compatible",
];

/// Parts of the descriptions of virtual machines, in lower case. `virt` also matches "Virtual Machine" of Hyper-V,
/// VirtualBox, Apple's hypervisor, and the device tree `linux,dummy-virt`.
const GUEST_NAMES: [&str; 11] = [
    "virt",
    "qemu",
    "kvm",
    "vmware",
    "xen",
    "parallels",
    "openstack",
    "cloud hypervisor",
    "amazon ec2",
    "google compute engine",
    "alibaba cloud ecs",
];

/// Returns whether the host is a virtual machine. Fails if neither the processor nor the firmware says.
pub(super) fn is_virtual(root: &HostRoot) -> Result<bool, String> {
    let no_flags = match root.row("/proc/cpuinfo", "flags") {
        Ok(flags) => return Ok(flags.iter().any(|flag| flag == "hypervisor")),
        Err(reason) => reason,
    };
    let parts = DESCRIPTIONS.iter().filter_map(|file| root.text(file).ok());
    let description = parts.collect::<Vec<_>>().join(" ").to_lowercase();
    if description.trim().is_empty() {
        return Err(format!("{no_flags}, and the firmware names no machine"));
    }
    // Amazon's bare-metal hosts have the same vendor as its guests, and a product name such as `c7g.metal`.
    Ok(
        GUEST_NAMES.iter().any(|name| description.contains(name))
            && !description.contains(".metal"),
    )
}
