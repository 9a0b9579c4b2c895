//! What the entries of a group's log contain, with their fixed layouts. The host gets each entry as an `Input`.

pub(crate) mod command_digest;
pub(crate) mod command_header;
pub(crate) mod input;
pub(crate) mod limits;
pub(crate) mod payload;
pub(crate) mod serials;
pub(crate) mod settings;
