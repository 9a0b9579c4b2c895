//! What tools show of a log, batch by batch. A node that starts does not need it.

pub mod flaws;
pub mod outline;
pub mod streams;
