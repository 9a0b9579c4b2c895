//! Identifies the node that `node join` or `node replace` adds to a cluster.
//!
//! A host that is cloned from an image with a formatted data directory has the same *incarnation* (the id of that
//! directory) as every other clone. If one of them is or was a member, the cluster would take the new node for that
//! member. So such a node gets a new incarnation first. It is blank, and loses nothing by that.

use super::change::fetch_node_info;
use crate::cluster::{AddressSource, operator_failure};
use crate::local::identity::random_incarnation;
use crate::terminal::{Console, Globals, refused};
use margay_client::operator::ask_cluster;
use margay_engine::codes::{Code, Failure};
use margay_wire::Refusal;
use margay_wire::admin::{Formation, NodeInfo, NodeReplace, NodeReplaced, NodeState, NodeTable};

/// A node that is about to be added.
pub(super) struct Newcomer {
    address: String,
    /// The node's identity, with the incarnation that it has after `renew_if_copy`.
    info: NodeInfo,
    is_copy: bool,
}

impl Newcomer {
    /// Asks the node at `address` who it is, and looks it up in the cluster's `table`. Changes nothing.
    pub(super) fn fetch(
        globals: &Globals,
        address: &str,
        table: Option<&NodeTable>,
    ) -> Result<Self, Failure> {
        let mut info = fetch_node_info(globals, address)?;
        // A joining node is still blank if the command that admitted it was interrupted.
        let row = table.and_then(|it| it.row_of(info.incarnation));
        let is_copy = info.formation == Formation::Blank
            && row.is_some_and(|it| it.state != NodeState::Joining);
        if is_copy {
            let drawn = random_incarnation();
            info.incarnation = drawn.map_err(|error| refused::node(address).because(error))?;
        }
        let address = address.to_owned();
        Ok(Self {
            address,
            info,
            is_copy,
        })
    }

    pub(super) const fn info(&self) -> &NodeInfo {
        &self.info
    }

    /// Makes the node store its new incarnation, if it needs one.
    pub(super) fn renew_if_copy(
        &self,
        console: &Console,
        globals: &Globals,
    ) -> Result<(), Failure> {
        if !self.is_copy {
            return Ok(());
        }
        let (address, request) = (&self.address, NodeReplace::Renew(self.info.incarnation));
        match ask_cluster(std::slice::from_ref(address), &request, globals.deadline()) {
            Ok(NodeReplaced::Renewed) => {
                console.note(&format!(
                    "{address} had a copy of a member's blank data directory, and has a new id now"
                ));
                Ok(())
            }
            Ok(_) => Err(Failure::new(Code::NodeNotBlank)
                .with("node", address)
                .with("reason", "a cluster has taken it meanwhile")),
            Err(error) if error.refusal() == Some(&Refusal::BadRequest) => {
                Err(refused::node(address)
                    .because("it runs on a blank copy of a member's data directory")
                    .remedy("format a new directory there, and repeat this command"))
            }
            Err(error) => Err(operator_failure(error, AddressSource::Positional)),
        }
    }
}
