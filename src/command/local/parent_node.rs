//! Makes a door (etcd proxy) or a gateway (JSON proxy) connect to the node that runs it as a child process.
//!
//! The cluster knows the node by an address that may not work from the node's own host. That address may even lead to
//! another cluster that has the same cluster name. So the child connects to the node's `listen` address instead, and
//! checks the id of the cluster that answers there.

use clap::Args;
use margay_client::operator::set_local_route;
use margay_engine::codes::{Code, Failure};
use margay_types::ClusterId;
use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;

/// The hidden option by which a node names itself to its child.
#[derive(Args, Debug, Default)]
pub(crate) struct ParentNodeOption {
    /// The cluster id, the address in the cluster and the local address of the node that runs this process
    #[arg(long, hide = true, value_name = "ID,HOST:PORT,IP:PORT")]
    pub(crate) parent_node: Option<ParentNode>,
}

/// The identity and the addresses of the node that runs a child process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ParentNode {
    cluster: ClusterId,
    /// The `host:port` by which the cluster knows the node.
    address: String,
    /// The address at which a process on this host reaches the node.
    local_address: SocketAddr,
}

impl ParentNode {
    /// Describes a node of `cluster`. The cluster knows the node by `address`, and the node listens on `listen`.
    pub(crate) fn new(cluster: ClusterId, address: String, listen: SocketAddr) -> Self {
        let mut local_address = listen;
        // Use the IPv4 loopback even for `[::]`. A node that listens on `[::]` accepts IPv4 too, and IPv6 may be
        // disabled on this host.
        if listen.ip().is_unspecified() {
            local_address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Self {
            cluster,
            address,
            local_address,
        }
    }

    /// Returns the `host:port` by which the cluster knows the node.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Returns the `--parent-node` argument that passes this description to a child.
    pub(crate) fn argument(&self) -> String {
        let id = u128::from_be_bytes(self.cluster.bytes());
        format!(
            "--parent-node={id:032x},{},{}",
            self.address, self.local_address
        )
    }

    /// Makes this process connect to `local_address` whenever it is asked to connect to `address`.
    pub(crate) fn route_locally(&self) {
        set_local_route(&self.address, self.local_address);
    }

    /// Checks that `reported`, the cluster id that a contacted node has reported, is the id of the parent node's
    /// cluster.
    ///
    /// # Errors
    /// Returns `WrongCluster`, with both ids, if they differ.
    pub(crate) fn require_cluster(&self, reported: ClusterId) -> Result<(), Failure> {
        if reported == self.cluster {
            return Ok(());
        }
        Err(Failure::new(Code::WrongCluster)
            .with("expected", self.cluster)
            .with(
                "node",
                format!("{} of cluster {reported}", self.local_address),
            )
            .remedy("give each node on this host a `listen` address of its own"))
    }
}

impl FromStr for ParentNode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let (id, addresses) = text.split_once(',')?;
            let (address, local_address) = addresses.split_once(',')?;
            let cluster = ClusterId::new(u128::from_str_radix(id, 16).ok()?.to_be_bytes());
            Some(Self::new(
                cluster,
                address.to_owned(),
                local_address.parse().ok()?,
            ))
        };
        parse().ok_or_else(|| "only a node passes this option, to its own children".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_compares_the_whole_cluster_id() {
        let mut id = [7; 16];
        let node = ParentNode::new(
            ClusterId::new(id),
            "n1:7400".to_owned(),
            "[::]:7400".parse().unwrap(),
        );
        let read: ParentNode = node.argument().split_once('=').unwrap().1.parse().unwrap();
        assert_eq!(read.local_address.to_string(), "127.0.0.1:7400");
        assert_eq!(read.require_cluster(ClusterId::new(id)), Ok(()));
        id[15] = 8;
        let refused = read.require_cluster(ClusterId::new(id)).unwrap_err();
        assert_eq!(refused.code(), Code::WrongCluster);
    }
}
