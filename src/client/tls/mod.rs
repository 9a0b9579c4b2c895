//! TLS for clients and for operators' requests. This module requires the feature `tls`.
//!
//! ```no_run
//! use margay_client::tls::Tls;
//! use margay_client::{Options, options::TIMEOUT, sync::Client};
//!
//! let tls = Tls::new("certs/ca.crt", "certs/billing.crt", "certs/billing.key")?;
//! let client = Client::connect_tls("n1,n2,n3", &tls, Options::default(), TIMEOUT)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Alternatively, [`set_default`] sets a configuration for the whole process. Clients that are created without a
//! configuration then use it, and so do the functions of [`operator`](crate::operator).

mod channel;
mod choice;

pub(crate) use channel::Channel;
pub use channel::{Tls, default_store, set_default};
pub use choice::{Choice, ChoiceError, Mode};
pub use margay_tls::FileError;

/// Returns whether an error message reports a TLS failure, for example that one side has rejected the other's
/// certificate. Retrying rarely helps in that case.
#[must_use]
pub fn is_refusal(reason: &str) -> bool {
    reason.contains(margay_tls::PREFIX)
}
