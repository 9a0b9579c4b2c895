//! The messages between nodes: appends with their records, and small messages of many groups.
//!
//! Each append has a frame of its own, because its records are sent directly from the batch of the log. The other
//! messages are small, so one frame contains all that a shard sends to a peer in a turn:
//!
//! ```text
//!   PeerAppend     │ header 24 │ append head 64 │ records as they stand in the log ... │
//!   PeerMessages   │ header 24 │ head 16 │ fixed struct │ head 16 │ fixed struct │ ...
//!   PeerChains     │ header 24 │ fixed struct │ fixed struct │ ...
//!   PeerRoom       │ header 24 │ fixed struct │
//!   PeerRest       │ header 24 │ fixed struct │ ...
//!   PeerInvitation │ header 24 │ fixed struct │ machine │ description │
//!   PeerStamps     │ header 24 │ fixed struct │ ...
//!   PeerHistory    │ header 24 │ encoded word │
//!   PeerPleas      │ header 24 │ fixed struct │ fixed struct │ ...
//!   PeerStream     │ header 24 │ fixed struct │ a chunk, or nothing
//!   PeerNodes      │ header 24 │ encoded word │
//!   PeerPlaces     │ header 24 │ encoded list │
//!   PeerSteps      │ header 24 │ encoded word │
//!   PeerRemovals   │ header 24 │ encoded word │
//!   PeerMissing    │ header 24 │ fixed struct │ records as they stand in the log, or nothing
//!   PeerKept       │ header 24 │ fixed struct │ ids of entries, or their records
//!   PeerLineage    │ header 24 │ fixed struct │ terms of a log, or where it ended, or nothing
//! ```
//!
//! The hello of the connection names both nodes, and the [`Envelope`] of each message names the replicas.

mod append;
mod bodies;
mod chains;
mod decoded;
mod envelope;
mod free_space;
mod histories;
mod invitation;
mod kept;
mod lineage;
mod messages;
mod missing;
mod nodes;
mod quiescence;
mod removal;
mod repair_request;
mod replaced_nodes;
mod stamps;
mod steps;
mod stream;

pub use append::{APPEND_HEAD_BYTES, AppendHead, append};
pub use chains::{ChainSays, ChainWord, chains, write_chains};
pub use decoded::PeerFrame;
pub use envelope::Envelope;
pub use free_space::{room, write_room};
pub use histories::{HistoryWord, history, write_history};
pub use invitation::{Invitation, invitation, write_invitation};
pub use kept::{KeptSays, Repack, kept, write_kept};
pub use lineage::{lineage, write_lineage};
pub use messages::{Messages, MessagesWriter, messages};
pub use missing::{Missing, missing, write_missing};
pub use nodes::NodeWord;
pub use quiescence::{RestSays, RestWord, rest, write_rest};
pub use removal::{Proof, RemovalWord, removal_word, write_removal_word};
pub use repair_request::{Plea, pleas, write_pleas};
pub use replaced_nodes::{places, write_places};
pub use stamps::{StampWord, stamps, write_stamps};
pub use steps::{Filling, Hint, Hold, Report, Step, StepWord, Wishes, step_word, write_step_word};
pub use stream::{StreamOffer, StreamSays, StreamWord, stream, write_stream};
