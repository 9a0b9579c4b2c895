//! Decides how a run uses TLS. For an existing cluster, the generator uses the user's certificate, from the options or
//! the environment. A cluster that is started for the run gets newly created certificates instead.

use crate::failure::{Exit, Failure};
use crate::plan::tls::TlsOptions;
use margay_client::tls::{self, Choice, Mode, Tls};

impl TlsOptions {
    /// Returns whether nodes that are started for the run require TLS. Only `--tls` counts, because the `MARGAY_TLS`
    /// variables are meant for existing clusters.
    pub(crate) fn is_for_started_nodes(&self) -> bool {
        self.tls.is_some_and(|it| it != Mode::Off)
    }

    /// Returns whether the options or the environment enable TLS for connections to an existing cluster.
    pub(crate) fn is_chosen(&self) -> bool {
        self.chosen().is_ok_and(|it| it.is_some())
    }

    /// Makes the TLS configuration from the options and the environment the default for all connections of this
    /// process.
    pub(crate) fn apply(&self) -> Result<(), Failure> {
        self.chosen().map(tls::set_default)
    }

    fn chosen(&self) -> Result<Option<Tls>, Failure> {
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
