//! Maps for the state of machines. Copying one takes constant time, or nearly, because the copy shares what does not
//! change.

mod map;
mod prefetch;
pub(crate) mod session_map;
mod together;
mod tree;

pub use map::Map;
pub use prefetch::{prefetch, prefetch_ends};
pub(crate) use together::TOGETHER_MAX;
