//! A file of settings in the making.

/// What goes into the file besides the settings of the package.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) name: Option<String>,
    pub(super) nodes: Vec<String>,
    /// Each with its value.
    pub(super) settings: Vec<(&'static str, toml::Value)>,
    /// What the operator should know. The file has them as comments.
    pub(super) notes: Vec<String>,
    /// What must be mended before a move.
    pub(super) misfits: Vec<String>,
}
