//! The TLS options of a run: the mode, the trusted certificate authorities, and the load generator's own certificate.
//!
//! The three files apply only to an existing cluster (`--endpoints`). If the generator starts the nodes itself and
//! `--tls` enables TLS, it also creates their certificates.

use clap::Args;
use margay_client::tls::Mode;
use std::path::PathBuf;

#[derive(Args, Clone, Debug, PartialEq)]
pub(crate) struct TlsOptions {
    /// require, prefer or off; nodes that are started get certificates [env: MARGAY_TLS]
    #[arg(long, value_name = "MODE", num_args = 0..=1, default_missing_value = "require")]
    pub(crate) tls: Option<Mode>,

    /// Authorities that have signed the certificates of the nodes [env: MARGAY_TLS_CA]
    #[arg(long, value_name = "FILE", requires = "endpoints")]
    pub(crate) tls_ca: Option<PathBuf>,

    /// Your certificate; with it, TLS is required [env: MARGAY_TLS_CERT]
    #[arg(long, value_name = "FILE", requires = "endpoints")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// Its key [env: MARGAY_TLS_KEY]
    #[arg(long, value_name = "FILE", requires = "endpoints")]
    pub(crate) tls_key: Option<PathBuf>,
}
