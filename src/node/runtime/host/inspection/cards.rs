//! Finds the network cards that carry a node's traffic, and their interrupts.
//!
//! A server often has cards that the node does not use, such as a management card on the other socket, or the USB link
//! of its management controller (BMC). Those cards must not fail a check or decide where shards run. So the search
//! starts at the interfaces that have the node's address, and follows bonds, VLANs and bridges down to the cards.

use crate::runtime::host::root::HostRoot;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use std::net::IpAddr;

const INTERFACES: &str = "/sys/class/net";

/// A network interface that is backed by a device.
#[derive(Debug)]
pub(super) struct NetworkCard {
    /// The name of the interface, such as `eth0`.
    pub(super) name: String,
    /// The sysfs folder of the device.
    pub(super) device: String,
}

impl NetworkCard {
    /// Returns the cards below `interfaces` that are not down, ordered by name. The result is never empty.
    ///
    /// If `interfaces` lead to no card, all cards of the host are considered. That happens, for example, if the node's
    /// address is on the loopback interface and is reached by routing.
    pub(super) fn below(root: &HostRoot, interfaces: &[String]) -> Result<Vec<Self>, String> {
        let cards_among = |names: Vec<String>| -> Vec<Self> {
            let cards = names.into_iter().filter_map(|name| Self::read(root, name));
            cards.collect()
        };
        let mut candidates = cards_among(with_lower_interfaces(root, interfaces));
        if candidates.is_empty() {
            candidates = cards_among(root.names(INTERFACES)?);
        }
        let mut cards = Vec::new();
        for card in candidates {
            if root.text(&format!("{INTERFACES}/{}/operstate", card.name))? != "down" {
                cards.push(card);
            }
        }
        if cards.is_empty() {
            return Err(format!(
                "{INTERFACES} has no network card for `listen` that is up"
            ));
        }
        Ok(cards)
    }

    /// Returns the `/proc/irq` folders of the card's interrupts.
    pub(super) fn interrupts(&self, root: &HostRoot) -> Result<Vec<String>, String> {
        let with_msi = root.ancestor_with(&self.device, "msi_irqs");
        // A card without MSI has a single interrupt line. A folder `msi_irqs` further up then belongs to a PCI bridge.
        let with_line = root.ancestor_with(&self.device, "irq").ok();
        let with_line =
            with_line.filter(|it| !with_msi.as_ref().is_ok_and(|msi| msi.starts_with(it)));
        let numbers = match with_line {
            Some(bus_device) => vec![root.text(&format!("{bus_device}/irq"))?],
            None => root.names(&format!("{}/msi_irqs", with_msi?))?,
        };
        // The number 0 means that the card has no interrupt line.
        let numbers = numbers.iter().filter(|number| *number != "0");
        let folders = numbers.map(|number| format!("/proc/irq/{number}"));
        // Skip an interrupt without a folder: the driver has reserved it, but never used it. If all of `/proc/irq` is
        // hidden, do not skip, so that the caller's reads fail.
        let is_hidden = !root.exists("/proc/irq/default_smp_affinity");
        Ok(folders.filter(|it| is_hidden || root.exists(it)).collect())
    }

    /// Returns `None` if the interface has no device, as with a bond or a bridge. Also returns `None` for a USB link,
    /// whose NUMA node and interrupts are those of the USB controller.
    fn read(root: &HostRoot, name: String) -> Option<Self> {
        let link = format!("{INTERFACES}/{name}/device");
        let device = root.ancestor_with(&link, ".").ok()?;
        let is_usb_bus = |folder: &str| {
            let number = folder.strip_prefix("usb");
            number.is_some_and(|it| it.parse::<u32>().is_ok())
        };
        (!device.split('/').any(is_usb_bus)).then_some(Self { name, device })
    }
}

/// Returns the sorted names of `interfaces` and of all interfaces below them, such as the members of a bond.
fn with_lower_interfaces(root: &HostRoot, interfaces: &[String]) -> Vec<String> {
    let (mut found, mut pending) = (Vec::new(), interfaces.to_vec());
    while let Some(name) = pending.pop() {
        if found.contains(&name) {
            continue;
        }
        let entries = root
            .names(&format!("{INTERFACES}/{name}"))
            .unwrap_or_default();
        let lower = entries.iter().filter_map(|it| it.strip_prefix("lower_"));
        pending.extend(lower.map(str::to_owned));
        found.push(name);
    }
    found.sort_unstable();
    found
}

/// Returns the names of this host's interfaces on which a socket that listens on `listen` can be reached. For a
/// wildcard address, these are the interfaces that have an address other than a link-local one.
#[must_use]
pub fn interfaces_of(listen: IpAddr) -> Vec<String> {
    let interfaces = getifaddrs().into_iter().flatten();
    let reached =
        interfaces.filter(|it| ip_address(it).is_some_and(|it| is_reached_at(listen, it)));
    // A further IPv4 address can have a label such as `eth0:1`.
    let name = |it: InterfaceAddress| it.interface_name.split(':').next().map(str::to_owned);
    reached.filter_map(name).collect()
}

fn ip_address(interface: &InterfaceAddress) -> Option<IpAddr> {
    let address = interface.address.as_ref()?;
    let version_4 = address.as_sockaddr_in().map(|it| it.ip().into());
    version_4.or_else(|| Some(address.as_sockaddr_in6()?.ip().into()))
}

/// Returns whether a socket that listens on `listen` is meant to be reached at the local address `address`.
fn is_reached_at(listen: IpAddr, address: IpAddr) -> bool {
    if !listen.is_unspecified() {
        return listen.to_canonical() == address;
    }
    match address {
        IpAddr::V4(address) => !address.is_link_local(),
        IpAddr::V6(address) => listen.is_ipv6() && !address.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_is_reached_at_each_address_that_is_not_link_local() {
        for (listen, address, is_reached) in [
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("0.0.0.0", "10.0.0.2", true),
            ("0.0.0.0", "fd00::1", false),
            ("::", "10.0.0.2", true),
            ("::", "fd00::1", true),
            ("::", "fe80::1", false),
            ("::", "169.254.0.2", false),
        ] {
            let found = is_reached_at(listen.parse().unwrap(), address.parse().unwrap());
            assert_eq!(found, is_reached, "{listen} at {address}");
        }
    }

    #[test]
    fn the_loopback_address_is_on_the_loopback_interface() {
        assert_eq!(interfaces_of(std::net::Ipv4Addr::LOCALHOST.into()), ["lo"]);
    }
}
