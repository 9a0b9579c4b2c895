//! What a forced recovery decides, from the answers of the nodes. `margay recover` asks them over the network, and the
//! simulator asks its own, so both decide alike.
//!
//! ```text
//!   answers ──> nodes ──> scene ──> choice       who is up, what they have of one group, which log it keeps
//! ```

mod choice;
pub mod decisions;
mod group_survivors;
mod lost_entries;
mod node_tables;
mod nodes;

pub use choice::{Choice, RESTORE_FIRST, RecoveryOptions, lost_flag, refused, unfilled_failure};
pub use group_survivors::{GroupSurvivors, leads};
pub use lost_entries::{KeptEntryStatus, LostEntries, format_entries};
pub use node_tables::{dropped_rows, newest_table};
pub use nodes::Nodes;
