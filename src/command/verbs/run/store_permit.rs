//! Decides whether this node may create an empty *store*, the keyspace that its etcd proxy (*door*) serves.
//!
//! If an empty store took the place of a store that is to be restored, it would accept writes that must later be
//! discarded. So a node creates a store only while its cluster is being *founded* (first formed from the nodes'
//! settings).
//!
//! The setting `cluster.found_until` is a deadline for founding. But it does not prove that the cluster is new, because
//! a newly generated configuration file sets a new deadline even in an old cluster. So the node also needs a permit
//! file. It writes the file only while it belongs to no cluster, and removes the file once it sees that the store
//! exists.

use crate::local::data_directory::CREATES_STORE_FILE;
use crate::local::identity::Membership;
use crate::local::marker::Marker;
use crate::verbs::bootstrap::founder::require_founding_open;
use margay_node::config::Config;

/// The permission of one of a cluster's initial nodes to create the cluster's first store.
#[derive(Clone)]
pub(super) struct StorePermit {
    file: Marker,
    /// The value of `cluster.found_until`.
    until_seconds: Option<u64>,
}

impl StorePermit {
    /// Grants the permit if the node is blank, has a door, and its settings permit founding. Revokes an existing permit
    /// if the node has no door, or its settings do not permit founding.
    ///
    /// Must be called with the data directory locked, and before the node can become a member.
    pub(super) fn begin(config: &Config, is_blank: bool) -> Self {
        let permit = Self {
            file: Marker::new(&config.data, CREATES_STORE_FILE),
            until_seconds: config
                .services
                .founding
                .as_ref()
                .and_then(|it| it.until_seconds),
        };
        if config.services.etcd.is_none() || require_founding_open(permit.until_seconds).is_err() {
            permit.revoke();
        } else if is_blank {
            permit.file.write("");
        }
        permit
    }

    /// Returns whether this node may create the store now. A node that joined an existing cluster never may.
    pub(super) fn is_valid(&self, member: &Membership) -> bool {
        require_founding_open(self.until_seconds).is_ok()
            && self.file.read().is_some()
            && member.is_founder
    }

    pub(super) fn revoke(&self) {
        self.file.remove();
    }
}
