//! Decides how the load generator uses TLS. For an existing cluster, it takes the user's certificate from the options
//! or the environment. If the generator starts a cluster with TLS itself, it creates new certificates instead.

use crate::failure::{Exit, Failure};
use crate::plan::tls::TlsOptions;
use margay_client::tls::{self, Choice, Mode, Tls};

impl TlsOptions {
    /// Returns whether the nodes that the generator starts itself must require TLS. This depends only on `--tls`,
    /// because the `MARGAY_TLS` environment variables are meant for existing clusters.
    pub(crate) fn is_required_by_started_nodes(&self) -> bool {
        self.tls.is_some_and(|it| it != Mode::Off)
    }

    /// Returns whether the options or the environment enable TLS for connections to an existing cluster. Returns
    /// `false` if the TLS configuration is invalid.
    pub(crate) fn is_enabled(&self) -> bool {
        self.resolved().is_ok_and(|it| it.is_some())
    }

    /// Reads the TLS configuration from the options and the environment, and makes it the default for this process's
    /// clients.
    pub(crate) fn set_as_default(&self) -> Result<(), Failure> {
        self.resolved().map(tls::set_default)
    }

    /// Builds the TLS configuration from the options and the environment. Returns `Ok(None)` if TLS is off.
    fn resolved(&self) -> Result<Option<Tls>, Failure> {
        let mut choice = Choice::default();
        (choice.mode, choice.authorities) = (self.tls, self.tls_ca.clone());
        (choice.certificate, choice.key) = (self.tls_cert.clone(), self.tls_key.clone());
        let chosen = choice.or_environment().and_then(|it| it.resolve());
        chosen.map_err(tls_failure)
    }
}

pub(crate) fn tls_failure(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Usage, "cannot use TLS").with("reason", error)
}
