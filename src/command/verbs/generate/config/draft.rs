//! A file of settings in the making.

/// What goes into the file besides the settings of the package.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) name: Option<String>,
    pub(super) nodes: Vec<String>,
    /// The members of the etcd that is to move in, if its data was read.
    pub(super) etcd_voters: usize,
    /// Each with its value.
    pub(super) settings: Vec<(&'static str, toml::Value)>,
    /// What the operator should know. The file has them as comments.
    pub(super) notes: Vec<String>,
    /// What must be mended before a move.
    pub(super) misfits: Vec<String>,
}

impl Draft {
    /// `initial-cluster` of an etcd that has grown lacks the later members, and differs between hosts.
    pub(super) fn review_nodes(&mut self) {
        let (count, voters) = (self.nodes.len(), self.etcd_voters);
        if count < voters {
            let text = format!(
                "etcd has {voters} members, and the file names {count}: name all with --nodes"
            );
            self.misfits.push(text);
        } else if count < 3 {
            let text =
                "a cluster of fewer than three nodes stops when one fails; --nodes names more";
            self.notes.push(text.to_owned());
        }
    }
}
