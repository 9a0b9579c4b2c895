//! Work that may wait for files: futures that use the ring of their core, and a helper thread for calls that block.

pub(crate) mod blocking_threads;
pub(crate) mod disk;
pub(crate) mod io;
// The client's library asks for names by it, too, and nothing here may know that.
#[path = "../../../client/look_up.rs"]
mod look_up;
