//! Events: every replica computes them, and the one at which a session listens sends them.
//!
//! ```text
//!   apply ──> pending in the host ── sending ──> client ── Listen ──> receipts ──> answers that waited
//!                    ▲                                        │
//!                    └── dropped by a command or a refresh ───┘
//! ```

pub(crate) mod listeners;
pub(crate) mod receipts;
pub(crate) mod sending;
