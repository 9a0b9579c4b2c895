//! The interface for the author of a state machine. It consists of the traits to implement, the macro `operations!`
//! that lists the commands and queries, and the context that callbacks receive.

pub(crate) mod callback_scope;
pub(crate) mod context;
#[doc(hidden)]
pub mod expansion;
pub(crate) mod fullness;
pub(crate) mod gate;
pub(crate) mod gauges;
pub(crate) mod inspector;
#[doc(hidden)]
pub mod kept_expansion;
pub(crate) mod machine;
pub(crate) mod operations;
mod operations_macro;
pub(crate) mod timers;
pub(crate) mod upcoming;
