//! Decides whether the door of this node may create an empty store.
//!
//! An empty store in the place of a real one takes writes that must later be thrown away. So a node creates one only
//! while its cluster is being founded. `cluster.found_until` cannot tell that by itself, because a newly generated file
//! opens that time again in a cluster of any age. The permit is therefore a file that a node writes only while it is
//! blank, and removes as soon as its door has a store.

use crate::local::data_directory::CREATES_STORE_FILE;
use crate::local::identity::Membership;
use crate::local::marker::Marker;
use crate::verbs::bootstrap::founder::require_founding_open;
use margay_node::config::Config;

/// The permission of a founder to create the first store of its cluster.
#[derive(Clone)]
pub(super) struct StorePermit {
    file: Marker,
    until_seconds: Option<u64>,
}

impl StorePermit {
    /// Grants the permit to a blank node that has a door and may found, and revokes it if the settings no longer say
    /// so. Call it with the directory locked, and before the node can be formed.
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
