//! Turns the bytes of segments into batches, and their records into facts. Does not know which batches belong to the
//! log.
//!
//! ```text
//!   segment ──read──> bytes ──scan──> batches ──runs──> records ──summary──> facts
//!                       └──window──> one batch after the other
//! ```

pub(crate) mod fact;
pub(crate) mod read;
pub(crate) mod relocated;
pub mod runs;
pub mod scan;
pub(crate) mod scrub;
pub(crate) mod summary;
pub mod window;
