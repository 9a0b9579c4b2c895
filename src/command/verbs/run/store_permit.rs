//! Decides whether this node may create an empty *store*, the keyspace that its etcd proxy (*door*) serves.
//!
//! A store may be missing because it is about to be restored. An empty store in its place would accept writes that must
//! later be discarded. A node therefore creates a store only while its cluster is new, that is, until the deadline for
//! *founding* (first forming) the cluster.
//!
//! That deadline, `cluster.found_until`, is not enough by itself: regenerating the configuration file sets a new
//! deadline even in an old cluster. The node also needs a permit file. It writes this file only while it is *blank*
//! (belongs to no cluster), and removes it on seeing that the store exists.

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
    /// Updates the permit file when the node starts. If the node has no door, or its settings do not permit founding,
    /// the file is removed. Otherwise it is written if the node is blank.
    ///
    /// Must be called with the data directory locked, and before the node can become a member.
    pub(super) fn at_startup(config: &Config, is_blank: bool) -> Self {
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
