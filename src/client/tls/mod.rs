//! TLS for clients and operators, with the feature `tls`.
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
//! After [`set_default`], all other ways to connect use TLS, too, and so do the functions of
//! [`operator`](crate::operator).

mod channel;
mod choice;

pub(crate) use channel::Channel;
pub use channel::{Tls, default_store, set_default};
pub use choice::{Choice, ChoiceError, Mode};
pub use margay_tls::FileError;

/// Whether the reason in an error says that one side has refused the TLS of the other. Trying again does not help.
#[must_use]
pub fn is_refusal(reason: &str) -> bool {
    reason.contains(margay_tls::PREFIX)
}
