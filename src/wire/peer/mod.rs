//! Defines the messages between nodes: Raft's messages, and those for repairs and membership changes.
//!
//! Each append (Raft's AppendEntries) has its own frame, because its records are sent directly from the log's buffers.
//! The other Raft messages are small, so they can share a frame. A shard (one of a node's event loops) packs the
//! small messages for one peer together in each iteration.
//!
//! The table shows which module encodes each kind of frame. "postcard" means a value that is serialized with the crate
//! of that name.
//!
//! ```text
//!   kind                module          body, after the frame's header of 24 bytes
//!   PeerAppend          append          head of 64 bytes, then records as they are stored in the log
//!   PeerMessages        messages        for each message: head of 16 bytes, fixed struct
//!   PeerChains          chains          list of fixed structs
//!   PeerFreeSpace       free_space      fixed struct
//!   PeerQuiescence      quiescence      list of fixed structs, which may be empty
//!   PeerInvitation      invitation      fixed struct, name of the state machine, description of the group
//!   PeerStamps          stamps          list of fixed structs
//!   PeerHistory         histories       postcard
//!   PeerRepairRequests  repair_request  list of fixed structs
//!   PeerStream          stream          fixed struct, then a chunk of a checkpoint or nothing
//!   PeerNodes           nodes           postcard
//!   PeerPlaces          replaced_nodes  postcard
//!   PeerSteps           steps           postcard
//!   PeerRemovals        removal         postcard
//!   PeerMissing         missing         fixed struct, then log records or nothing
//!   PeerKept            kept            fixed struct, then ids of entries, log records, a number or nothing
//!   PeerLineage         lineage         fixed struct, then the terms of a log, a position or nothing
//!   PeerAudit           admin::audit    postcard
//! ```
//!
//! The handshake of a connection identifies the two nodes. Most messages also carry an [`Envelope`], which names the
//! group, the sending replica and the receiving replica.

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
pub use chains::{ChainBody, ChainMessage, chains, write_chains};
pub use decoded::PeerFrame;
pub use envelope::Envelope;
pub use free_space::{room, write_room};
pub use histories::{HistoryMessage, history, write_history};
pub use invitation::{Invitation, invitation, write_invitation};
pub use kept::{KeptBody, Repack, kept, write_kept};
pub use lineage::{lineage, write_lineage};
pub use messages::{Messages, MessagesWriter, messages};
pub use missing::{Missing, missing, write_missing};
pub use nodes::NodeMessage;
pub use quiescence::{QuiescenceBody, QuiescenceMessage, quiescence_messages, write_quiescence};
pub use removal::{Proof, RemovalMessage, removal_message, write_removal_message};
pub use repair_request::{RepairRequest, repair_requests, write_repair_requests};
pub use replaced_nodes::{places, write_places};
pub use stamps::{StampMessage, stamps, write_stamps};
pub use steps::{
    Filling, Footprint, Hint, Hold, Report, RoomReport, Step, StepMessage, Wishes, step_message,
    write_step_message,
};
pub use stream::{StreamBody, StreamMessage, StreamOffer, stream, write_stream};
