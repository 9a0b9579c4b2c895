//! What runs the engine on Linux: the settings of a node, its cores, rings and sockets, and its HTTP port.
//!
//! This crate is a part of the server. Programs use the crate `margay`.

pub mod config;
#[doc(hidden)]
pub mod monitor;
pub mod runtime;

/// Is this a release build? The others are for trying and testing, and their speed says nothing about Margay.
pub const IS_OPTIMISED: bool = !cfg!(debug_assertions);

/// The version that a node tells. That of an unoptimised build has a mark, which `status` shows and `loadgen` reads.
pub const VERSION: &str = match IS_OPTIMISED {
    true => env!("CARGO_PKG_VERSION"),
    false => concat!(env!("CARGO_PKG_VERSION"), "+unoptimised"),
};
