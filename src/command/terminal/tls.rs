//! The TLS options with which a subcommand verifies the nodes and authenticates itself to them.

use clap::Args;
use margay_client::tls::{self, Choice, ChoiceError, FileError, Mode};
use margay_engine::codes::{Code, Failure};
use std::path::PathBuf;

#[derive(Args, Clone, Debug, Default)]
pub(crate) struct TlsOptions {
    /// require, prefer (if the node has TLS), or off [env: MARGAY_TLS]
    #[arg(long, global = true, value_name = "MODE", num_args = 0..=1, default_missing_value = "require")]
    tls: Option<Mode>,

    /// Authorities of the nodes' certificates [env: MARGAY_TLS_CA]
    #[arg(long, global = true, value_name = "FILE")]
    tls_ca: Option<PathBuf>,

    /// Your certificate; --tls defaults to require [env: MARGAY_TLS_CERT]
    #[arg(long, global = true, value_name = "FILE")]
    tls_cert: Option<PathBuf>,

    /// Its key [env: MARGAY_TLS_KEY]
    #[arg(long, global = true, value_name = "FILE")]
    tls_key: Option<PathBuf>,
}

impl TlsOptions {
    /// Returns the TLS options that were given on the command line, ignoring the environment.
    pub(crate) fn explicit(&self) -> Choice {
        let mut choice = Choice::default();
        (choice.mode, choice.authorities) = (self.tls, self.tls_ca.clone());
        (choice.certificate, choice.key) = (self.tls_cert.clone(), self.tls_key.clone());
        choice
    }

    /// Fills in the missing options from environment variables, and returns the result. Also makes the result the
    /// default TLS configuration of this process.
    ///
    /// # Errors
    /// Fails if `--tls` is not given and `MARGAY_TLS` is set to an invalid mode. Also fails if TLS is on and one of the
    /// three files is not specified, or is unreadable or invalid. TLS is on if any option is set, unless the mode is
    /// `off`.
    pub(crate) fn apply(&self) -> Result<Choice, Failure> {
        let choice = self.explicit().or_environment().map_err(options_failure)?;
        tls::set_default(choice.resolve().map_err(options_failure)?);
        Ok(choice)
    }
}

/// Converts an error in the TLS options into an error for the user.
fn options_failure(error: ChoiceError) -> Failure {
    if let ChoiceError::File(error) = &error {
        return file_failure(error);
    }
    Failure::new(Code::Misused)
        .with("reason", error)
        .remedy("name all of --tls-ca, --tls-cert and --tls-key, or turn TLS off with --tls off")
}

/// Returns the error for a certificate, key or CA file that cannot be used.
pub(crate) fn file_failure(error: &FileError) -> Failure {
    Failure::new(Code::CertificateUnfit)
        .with("file", error.path.display())
        .with("reason", &error.reason)
}
