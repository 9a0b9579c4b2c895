//! Defines the contents and the fixed byte layouts of the entries in a group's log. An entry is decoded into an
//! `Input`, and then applied by `Host`, which runs the group's state machine.

pub(crate) mod command_digest;
pub(crate) mod command_header;
pub(crate) mod input;
pub(crate) mod limits;
pub(crate) mod payload;
pub(crate) mod serials;
pub(crate) mod settings;
