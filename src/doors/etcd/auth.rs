//! Implements etcd's `Auth` service, which logs users in and manages users and roles.
//!
//! The accounts live in the store (the `kv` keyspace), whose state machine also checks the rights. The door (this
//! etcd-compatible proxy) hashes passwords and generates tokens.

use super::failure::{
    Code, Failure, NO_AUTHENTICATION, NO_PERMISSION, NO_ROLE, NO_USER, NOT_FINALIZED, Result,
};
use super::protocol::accounts::{
    self, AuthStatusResponse, AuthenticateResponse, GrantPermissionRequest, GrantRoleRequest, Name,
    PasswordRequest, PermissionsResponse, RevokePermissionRequest, RevokeRoleRequest, RoleName,
    RolesResponse, UserAddRequest, UsersResponse,
};
use super::protocol::messages::{Empty, HeaderResponse, ResponseHeader};
use super::store_access::{ReadSource, StoreAccess};
use super::tokens;
use crate::memory_pool::Reservation;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use margay_client::QueryLevel::Linearizable;
use margay_resources::kv::{
    Access, As, Authorize, Login, Manage, NAME_BYTES_MAX, Names, Permission, Permissions, Salt,
};

/// The kinds of access, indexed by their numbers in etcd's protocol.
const ACCESSES: [Access; 3] = [Access::Read, Access::Write, Access::ReadWrite];

impl accounts::Permission {
    pub(super) fn of(permission: Permission) -> Self {
        let kind = (0..)
            .zip(ACCESSES)
            .find(|(_, it)| *it == permission.access)
            .map_or(0, |it| it.0);
        Self {
            kind,
            key: permission.key.into(),
            range_end: permission.range_end.into(),
        }
    }

    /// Converts the permission to the state machine's type. Returns `None` if its kind of access is unknown.
    pub(super) fn for_machine(&self) -> Option<Permission> {
        let access = *ACCESSES.get(usize::try_from(self.kind).ok()?)?;
        Some(Permission::new(
            access,
            self.key.to_vec(),
            self.range_end.to_vec(),
        ))
    }
}

pub(super) async fn authenticate(
    access: StoreAccess<'_>,
    request: &PasswordRequest,
) -> Result<AuthenticateResponse> {
    // Before version 3 of the state machine `kv`, a store has no users. Answer "authentication is not enabled" in that
    // case, so that clients continue without logging in.
    access.require_version_3().await.map_err(|it| {
        if it == NOT_FINALIZED {
            NO_AUTHENTICATION
        } else {
            it
        }
    })?;
    let (store, sessions) = (access.store, access.store.sessions());
    // Replace an overlong name with the empty name, to keep the query small. Neither name matches a user, so the login
    // fails as usual.
    let name = Some(request.name.as_str())
        .filter(|it| it.len() <= NAME_BYTES_MAX)
        .unwrap_or_default();
    // Fetch the salt of the stored hash, and hash the password with it. The store then compares the two hashes.
    let salt_answer = sessions.reads.ask(&Salt(name), Linearizable).await?;
    let (hash, token) = (
        store
            .passwords
            .hash_with_prefix(&request.password, salt_answer.value()??)
            .await?,
        tokens::generate()?,
    );
    let revision = sessions
        .writes
        .call(&Login(name, &hash, tokens::hash(token.as_bytes())))
        .await??;
    if store.settings.token_ttl_seconds.is_some() {
        tokens::keep_alive(store, vec![tokens::hash(token.as_bytes())]).await?;
    }
    Ok(AuthenticateResponse {
        header: store.header(revision),
        token,
    })
}

/// Reports whether authentication is enabled, which the store calls `has_users`.
pub(super) async fn status(
    access: StoreAccess<'_>,
    _: Empty,
    _: &mut Reservation,
) -> Result<AuthStatusResponse> {
    let store_status = access.store.read_situation().await?;
    Ok(AuthStatusResponse {
        header: access.store.header(store_status.standing.revision),
        enabled: store_status.has_users,
        auth_revision: store_status.account_changes.saturating_add(1),
    })
}

/// Applies a change of users or roles on behalf of the caller.
pub(super) async fn manage(access: StoreAccess<'_>, change: Manage<'_>) -> Result<HeaderResponse> {
    access.require_version_3().await?;
    let revision = access
        .store
        .sessions()
        .writes
        .call(&As(access.caller, change))
        .await??;
    Ok(HeaderResponse {
        header: access.store.header(revision),
    })
}

/// Hashes a new password. Hashing is slow, so the caller's right to set passwords is checked first.
async fn new_hash(access: StoreAccess<'_>, password: &str) -> Result<Vec<u8>> {
    access.authorize(Authorize::Root).await?;
    access.store.passwords.hash_new(password).await
}

pub(super) async fn add_user(
    access: StoreAccess<'_>,
    request: UserAddRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let hash = match request.options.is_some_and(|it| it.no_password) {
        true => None,
        false => Some(new_hash(access, &request.password).await?),
    };
    manage(access, Manage::AddUser(&request.name, hash.as_deref())).await
}

pub(super) async fn set_password(
    access: StoreAccess<'_>,
    request: PasswordRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let hash = match request.password.is_empty() {
        true => STANDARD
            .decode(&request.hashed_password)
            .map_err(|_| Failure::new(Code::InvalidArgument, "hashedPassword is not in base64"))?,
        false => new_hash(access, &request.password).await?,
    };
    manage(access, Manage::SetPassword(&request.name, &hash)).await
}

/// Grants a permission to a role. Fails with `NO_PERMISSION` ("permission not given") if the request contains no valid
/// permission.
pub(super) async fn grant_permission(
    access: StoreAccess<'_>,
    request: GrantPermissionRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let permission = request
        .perm
        .and_then(|it| it.for_machine())
        .ok_or(NO_PERMISSION)?;
    manage(access, Manage::GrantPermission(&request.name, permission)).await
}

pub(super) async fn enable(
    access: StoreAccess<'_>,
    _: Empty,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    let enabled = manage(access, Manage::Enable).await?;
    // An older door cannot decode the store's authentication errors, and reports them as timeouts. That door cannot
    // explain the cause itself, so warn about it here.
    tracing::warn!(
        "users are enabled; a door that is too old for them answers only `request timed out` until it is upgraded"
    );
    Ok(enabled)
}

pub(super) async fn disable(
    access: StoreAccess<'_>,
    _: Empty,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    manage(access, Manage::Disable).await
}

pub(super) async fn delete_user(
    access: StoreAccess<'_>,
    request: Name,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    manage(access, Manage::DeleteUser(&request.name)).await
}

pub(super) async fn grant_role(
    access: StoreAccess<'_>,
    request: GrantRoleRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    manage(access, Manage::GrantRole(&request.user, &request.role)).await
}

pub(super) async fn revoke_role(
    access: StoreAccess<'_>,
    request: RevokeRoleRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    manage(access, Manage::RevokeRole(&request.name, &request.role)).await
}

pub(super) async fn add_role(
    access: StoreAccess<'_>,
    request: Name,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    manage(access, Manage::AddRole(&request.name)).await
}

pub(super) async fn delete_role(
    access: StoreAccess<'_>,
    request: RoleName,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    manage(access, Manage::DeleteRole(&request.role)).await
}

pub(super) async fn revoke_permission(
    access: StoreAccess<'_>,
    request: RevokePermissionRequest,
    _: &mut Reservation,
) -> Result<HeaderResponse> {
    manage(
        access,
        Manage::RevokePermission(&request.role, &request.key, &request.range_end),
    )
    .await
}

/// Returns the header for a response about accounts, and whether the store's version supports accounts
/// (`takes_callers`).
async fn header_and_account_support(
    access: StoreAccess<'_>,
) -> Result<(Option<ResponseHeader>, bool)> {
    let store_status = access.store.read_situation().await?;
    Ok((
        access.store.header(store_status.standing.revision),
        store_status.takes_callers,
    ))
}

/// Runs one query for the names of users or roles, and returns the names.
pub(super) async fn names(
    access: StoreAccess<'_>,
    source: ReadSource<'_>,
    names: Names<'_>,
) -> Result<Vec<String>> {
    let answer = source.ask(&As(access.caller, names)).await?;
    Ok(answer.value()??.into_iter().map(str::to_owned).collect())
}

/// Returns the names of all users or all roles, read page by page. `query_after` builds the query for the names that
/// follow a given name.
pub(super) async fn all_names(
    access: StoreAccess<'_>,
    source: ReadSource<'_>,
    query_after: fn(&str) -> Names<'_>,
    reservation: &mut Reservation,
) -> Result<Vec<String>> {
    let mut all = Vec::<String>::new();
    loop {
        let page = names(
            access,
            source,
            query_after(all.last().map_or("", String::as_str)),
        )
        .await?;
        if page.is_empty() {
            return Ok(all);
        }
        reservation.grow(page.iter().map(|it| size_of::<String>() + it.len()).sum())?;
        all.extend(page);
    }
}

pub(super) async fn permissions(
    access: StoreAccess<'_>,
    source: ReadSource<'_>,
    role: &str,
) -> Result<Vec<accounts::Permission>> {
    let answer = source.ask(&As(access.caller, Permissions(role))).await?;
    Ok(answer
        .value()??
        .into_iter()
        .map(accounts::Permission::of)
        .collect())
}

/// Lists all users.
pub(super) async fn users(
    access: StoreAccess<'_>,
    _: Empty,
    reservation: &mut Reservation,
) -> Result<UsersResponse> {
    let (header, has_accounts) = header_and_account_support(access).await?;
    let users = if has_accounts {
        all_names(
            access,
            ReadSource::Session(&access.store.sessions().reads),
            |it| Names::UsersAfter(it),
            reservation,
        )
        .await?
    } else {
        Vec::new()
    };
    Ok(UsersResponse { header, users })
}

/// Lists all roles.
pub(super) async fn roles(
    access: StoreAccess<'_>,
    _: Empty,
    reservation: &mut Reservation,
) -> Result<RolesResponse> {
    let (header, has_accounts) = header_and_account_support(access).await?;
    let roles = if has_accounts {
        all_names(
            access,
            ReadSource::Session(&access.store.sessions().reads),
            |it| Names::RolesAfter(it),
            reservation,
        )
        .await?
    } else {
        Vec::new()
    };
    Ok(RolesResponse { header, roles })
}

/// Returns the roles of a user.
pub(super) async fn user(
    access: StoreAccess<'_>,
    request: Name,
    _: &mut Reservation,
) -> Result<RolesResponse> {
    let (header, true) = header_and_account_support(access).await? else {
        return Err(NO_USER);
    };
    Ok(RolesResponse {
        header,
        roles: names(
            access,
            ReadSource::Session(&access.store.sessions().reads),
            Names::RolesOf(&request.name),
        )
        .await?,
    })
}

/// Returns the permissions of a role. The role `root` is reported as allowed to read and write all keys.
pub(super) async fn role(
    access: StoreAccess<'_>,
    request: RoleName,
    _: &mut Reservation,
) -> Result<PermissionsResponse> {
    let (header, true) = header_and_account_support(access).await? else {
        return Err(NO_ROLE);
    };
    let mut perm = permissions(
        access,
        ReadSource::Session(&access.store.sessions().reads),
        &request.role,
    )
    .await?;
    // In etcd's protocol, a range end of one zero byte means that the range has no upper bound.
    if request.role == "root" {
        perm = vec![accounts::Permission::of(Permission::new(
            Access::ReadWrite,
            Vec::new(),
            vec![0],
        ))];
    }
    Ok(PermissionsResponse { header, perm })
}
