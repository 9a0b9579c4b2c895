//! Who leads, and for how long: how replicas change their roles, and what time does to them.
//!
//! ```text
//!   ticking ──> election ──> transitions <── transfer       rest: groups with nothing to send
//!                                                           taking_over: one replica leads alone, for an operator
//!                                                           lease: until when nobody else can be elected
//!                                                           heartbeats: how a leader is heard
//! ```

pub(crate) mod transfer;
pub(crate) mod transitions;

mod election;
mod forced_recovery;
mod heartbeats;
mod lease;
mod quiescence;
mod ticking;
