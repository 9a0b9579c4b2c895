//! Streams: a member that needs entries which the others have released gets the state at an index, and then the log
//! from there.
//!
//! ```text
//!   leader     outgoing, sending ── Offer ──────────────────────────────> incoming, receiving     member
//!              (pins checkpoint and log)  <── Ask, some chunks at a time ──  (chunks go into its log)
//!                                        ── Chunk ──> ...                    all there: read, then installing
//! ```
//!
//! The member writes the chunks beside its present state, and switches with one record. It asks for what it lacks, so a
//! stream goes on after a lost connection, and with another leader that has the same checkpoint.

pub(crate) mod incoming;
pub(crate) mod installing;
pub(crate) mod outgoing;
pub(crate) mod receiving;
pub(crate) mod sending;
