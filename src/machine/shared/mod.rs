//! Maps for the state of machines. Copying one takes constant time, or nearly, because the copy shares what does not
//! change.

mod batch_lookup;
mod bytes_map;
mod guide;
mod iteration;
mod map;
mod prefetch;
mod runs;
pub(crate) mod session_map;
mod tree;
#[cfg(feature = "postcard")]
mod tree_serde;

pub(crate) use batch_lookup::BATCH_KEYS_MAX;
pub use bytes_map::BytesMap;
pub use map::Map;
pub use prefetch::{prefetch, prefetch_ends};

/// Is this thread reading a checkpoint only to see that it can? The maps of this module then keep no entries. A large
/// collection with a `Deserialize` of its own should do the same, or the state is in memory twice.
///
/// It is also true while a state that was just written is searched for fields that it has left out.
#[must_use]
pub fn is_on_trial() -> bool {
    crate::encoding::trial::is_active()
}
