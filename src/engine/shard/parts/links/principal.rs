//! The address and the authenticated identity of the client or operator at the other end of a connection.

use margay_types::PrincipalId;

/// The identity of a client or operator that has authenticated with a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Principal {
    /// The name in the certificate.
    pub name: String,
    /// The numeric id that stands for `name`.
    pub id: PrincipalId,
    /// Whether the principal is exempt from role checks. The nodes of this cluster are exempt, and so are the
    /// administrators that the settings name.
    pub skips_role_checks: bool,
}

impl Principal {
    /// Creates a principal that may do only what its roles allow.
    #[must_use]
    pub const fn new(name: String, id: PrincipalId) -> Self {
        Self {
            name,
            id,
            skips_role_checks: false,
        }
    }
}

/// The address and the identity of the remote end of a connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    /// The remote `host:port`.
    pub(crate) address: String,
    /// The authenticated identity, or `None` if the remote end has not authenticated, for example without TLS.
    pub(crate) principal: Option<Principal>,
}

impl Origin {
    /// Returns the principal if its roles must be checked.
    pub(crate) fn principal_to_check(&self) -> Option<&Principal> {
        self.principal.as_ref().filter(|it| !it.skips_role_checks)
    }
}
