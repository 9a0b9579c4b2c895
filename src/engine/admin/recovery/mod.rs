//! What a forced recovery decides, from the answers of the nodes. `margay recover` asks them over the network, and the
//! simulator asks its own, so both decide alike.
//!
//! ```text
//!   answers ──> nodes ──> scene ──> choice       who is up, what they have of one group, which log it keeps
//! ```

mod choice;
pub mod decisions;
mod lost_entries;
mod node_tables;
mod nodes;
mod scene;

pub use choice::{Choice, RESTORE_FIRST, Wishes, lost_option, refused, unfilled};
pub use lost_entries::{LostEntries, Told, entries_in_words};
pub use node_tables::{dropped_rows, newest_table};
pub use nodes::Nodes;
pub use scene::{Scene, leads};
