//! The TLS of a run: with the user's certificate for a cluster that exists, or with new ones for one that is started.

use crate::failure::{Exit, Failure};
use crate::plan::tls::TlsOptions;
use margay_client::tls::{self, Choice, Mode, Tls};

impl TlsOptions {
    /// Whether nodes that are started require TLS. The environment is meant for other clusters.
    pub(crate) fn is_for_started_nodes(&self) -> bool {
        self.tls.is_some_and(|it| it != Mode::Off)
    }

    /// Whether the options and the environment ask for TLS towards a cluster that exists.
    pub(crate) fn is_chosen(&self) -> bool {
        self.chosen().is_ok_and(|it| it.is_some())
    }

    /// Makes the options and the environment hold for all connections of this process.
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
