//! Who is at the other end of a connection.

use margay_types::PrincipalId;

/// One that has proved its name with a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Principal {
    /// The name in its certificate.
    pub name: String,
    /// The number for that name.
    pub id: PrincipalId,
    /// Whether it needs no roles: it is a node of this cluster, or the settings name it as an administrator.
    pub is_unlimited: bool,
}

impl Principal {
    /// A principal that may do what its roles allow.
    #[must_use]
    pub const fn new(name: String, id: PrincipalId) -> Self {
        Self {
            name,
            id,
            is_unlimited: false,
        }
    }
}

/// Where a connection comes from.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    /// `host:port`.
    pub(crate) address: String,
    /// `None` without TLS.
    pub(crate) principal: Option<Principal>,
}

impl Origin {
    /// The principal, if its roles must be checked.
    pub(crate) fn limited(&self) -> Option<&Principal> {
        self.principal.as_ref().filter(|it| !it.is_unlimited)
    }
}
