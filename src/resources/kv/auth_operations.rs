//! Implements the commands and queries of the `kv` machine that deal with users, roles and login tokens.
//!
//! This data is in `state.added`, the part of the state that version 3 of the machine added. `SINCE` is the first
//! version of the machine that has a command.

use super::accounts::require;
use super::auth::{
    Access, As, Authorize, Denial, KeepTokens, KeepTokensFor, Login, Manage, Names, PasswordOf,
    Permission, Permissions, Salt,
};
use super::bounds::{HASH_BYTES_MAX, TOKENS_AT_ONCE_MAX};
use super::commands::Refused;
use super::leases::SECOND_NS;
use super::machine::{Kv, SMALL_OUTPUT_BYTES, TOKEN_EXPIRY, set_timer};
use super::tokens::IDLE_TIMEOUT_NS;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};
use core::time::Duration;
use margay_machine::{Answer, Apply, Commit, Context, Shortage, TIMER_NS_MAX, View, shared};

/// The length of the first part of a bcrypt hash: its header (such as `$2a$10$`) and its salt.
const SALT_PREFIX_BYTES: usize = 29;

/// The maximum number of names in a page. A full page of the longest names still fits into an answer.
const PAGE_NAMES_MAX: usize = 512;

impl Kv {
    /// Removes a batch of expired tokens, and sets the timer for the earliest remaining deadline. If that deadline is
    /// extended later, the timer fires too early. That is harmless: it calls this function, which sets the timer again.
    pub(super) fn expire_tokens(&mut self, context: &mut Context<Self>) {
        let (tokens, now_ns) = (
            &mut self.state.added.accounts.tokens,
            context.time().number(),
        );
        tokens.expire(now_ns, TOKENS_AT_ONCE_MAX);
        if let Some(deadline_ns) = tokens.first_deadline_ns() {
            set_timer(
                context,
                TOKEN_EXPIRY,
                Duration::from_nanos(deadline_ns.saturating_sub(now_ns)),
            );
        }
    }

    /// Returns the password hash against which a login of `user` is checked.
    fn password_hash_of(&self, user: &str) -> Result<&[u8], Refused> {
        let accounts = &self.state.added.accounts;
        require(accounts.is_enabled, Denial::NotEnabled)?;
        let user = accounts.users.get(user).ok_or(Denial::WrongPassword)?;
        let hash = user.hash.as_deref().ok_or(Denial::NoPassword)?;
        require(hash.len() > SALT_PREFIX_BYTES, Denial::WrongPassword).map(|()| hash)
    }
}

impl Apply<As<'_, Manage<'_>>> for Kv {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 3;

    /// Returns whether the change adds data, and so must be refused while disk space or memory is short.
    fn needs_room(&self, As(_, change): &As<'_, Manage<'_>>, _: Shortage) -> bool {
        matches!(
            change,
            Manage::AddUser(..)
                | Manage::AddRole(_)
                | Manage::GrantRole(..)
                | Manage::GrantPermission(..)
        )
    }

    fn apply(
        &mut self,
        commit: Commit<As<'_, Manage<'_>>>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        self.run_callback(context, |kv, _| {
            let As(caller, change) = &commit.command;
            kv.rights(*caller)?.require_root()?;
            kv.state.added.accounts.manage(change)?;
            if *change == Manage::Disarm {
                kv.state.added.refused_bytes = 0;
            }
            Ok(kv.state.history.revision())
        })
    }
}

impl Apply<Login<'_>> for Kv {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES;
    const SINCE: u32 = 3;
    /// A login does add a token, but it must not be refused when disk space or memory is short: a user has to log in to
    /// free space. The number of tokens is bounded, so the growth is too.
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Login<'_>>, context: &mut Context<Self>) -> Self::Output {
        self.run_callback(context, |kv, context| {
            let Login(user, hash, token) = commit.command;
            require(kv.password_hash_of(user)? == hash, Denial::WrongPassword)?;
            kv.state.added.accounts.tokens.add(
                token,
                user.into(),
                commit.time.number().saturating_add(IDLE_TIMEOUT_NS),
            );
            kv.expire_tokens(context);
            Ok(kv.state.history.revision())
        })
    }
}

impl Apply<KeepTokens> for Kv {
    type Output = ();
    const OUTPUT_BYTES_MAX: usize = 0;
    const SINCE: u32 = 3;
    const GROWS_STATE: bool = false;

    fn changed_items(&self, KeepTokens(tokens): &KeepTokens) -> usize {
        tokens.len()
    }

    fn apply(&mut self, commit: Commit<KeepTokens>, context: &mut Context<Self>) {
        self.run_callback(context, |kv, context| {
            let deadline_ns = commit.time.number().saturating_add(IDLE_TIMEOUT_NS);
            kv.state
                .added
                .accounts
                .tokens
                .renew(&commit.command.0, deadline_ns);
            // Since version 4, this command can shorten a lifetime that `KeepTokensFor` has set. The timer may then
            // have to fire earlier, so set it again.
            if context.version() >= 4 {
                kv.expire_tokens(context);
            }
        });
    }
}

impl Apply<KeepTokensFor> for Kv {
    type Output = ();
    const OUTPUT_BYTES_MAX: usize = 0;
    const SINCE: u32 = 4;
    const GROWS_STATE: bool = false;

    fn changed_items(&self, KeepTokensFor(_, tokens): &KeepTokensFor) -> usize {
        tokens.len()
    }

    fn apply(&mut self, commit: Commit<KeepTokensFor>, context: &mut Context<Self>) {
        self.run_callback(context, |kv, context| {
            let KeepTokensFor(seconds, tokens) = &commit.command;
            let idle_ns = (u64::from(*seconds) * SECOND_NS).min(TIMER_NS_MAX);
            let deadline_ns = commit.time.number().saturating_add(idle_ns);
            kv.state.added.accounts.tokens.renew(tokens, deadline_ns);
            kv.expire_tokens(context);
        });
    }
}

impl Apply<As<'_, PasswordOf<'_>>> for Kv {
    type Output = Result<Option<Vec<u8>>, Refused>;
    const OUTPUT_BYTES_MAX: usize = SMALL_OUTPUT_BYTES + HASH_BYTES_MAX;
    const SINCE: u32 = 3;
    const GROWS_STATE: bool = false;

    fn apply(
        &mut self,
        commit: Commit<As<'_, PasswordOf<'_>>>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        self.run_callback(context, |kv, _| {
            let As(caller, PasswordOf(user)) = commit.command;
            kv.rights(caller)?.require_root()?;
            Ok(kv.state.added.accounts.user(user)?.hash.clone())
        })
    }
}

impl Answer<Salt<'_>> for Kv {
    type Output<'a> = Result<&'a [u8], Refused>;

    fn answer<'a>(&'a self, Salt(user): Salt<'_>, _: &View) -> Self::Output<'a> {
        Ok(&self.password_hash_of(user)?[..SALT_PREFIX_BYTES])
    }
}

impl Answer<As<'_, Authorize<'_>>> for Kv {
    type Output<'a> = Result<Option<String>, Refused>;

    fn answer<'a>(
        &'a self,
        As(caller, right): As<'_, Authorize<'_>>,
        _: &View,
    ) -> Self::Output<'a> {
        let rights = self.rights(caller)?;
        match right {
            Authorize::Any => {}
            Authorize::Root => rights.require_root()?,
            Authorize::Read(keys) => rights.require(Access::Read, keys)?,
        }
        Ok(rights.name().map(String::from))
    }
}

impl Answer<As<'_, Names<'_>>> for Kv {
    type Output<'a> = Result<Vec<&'a str>, Refused>;

    fn answer<'a>(&'a self, As(caller, names): As<'_, Names<'_>>, _: &View) -> Self::Output<'a> {
        fn page<'a, T: Clone>(by_name: &'a shared::Map<String, T>, after: &str) -> Vec<&'a str> {
            let later = by_name.range::<str>((Excluded(after), Unbounded));
            later
                .take(PAGE_NAMES_MAX)
                .map(|(name, _)| name.as_str())
                .collect()
        }
        let (accounts, rights) = (&self.state.added.accounts, self.rights(caller)?);
        if !matches!(names, Names::RolesOf(user) if rights.name() == Some(user)) {
            rights.require_root()?;
        }
        Ok(match names {
            Names::UsersAfter(after) => page(&accounts.users, after),
            Names::RolesAfter(after) => page(&accounts.roles, after),
            Names::RolesOf(user) => accounts
                .user(user)?
                .roles
                .iter()
                .map(String::as_str)
                .collect(),
        })
    }
}

impl Answer<As<'_, Permissions<'_>>> for Kv {
    type Output<'a> = Result<Vec<Permission>, Refused>;

    fn answer<'a>(
        &'a self,
        As(caller, Permissions(role)): As<'_, Permissions<'_>>,
        _: &View,
    ) -> Self::Output<'a> {
        let rights = self.rights(caller)?;
        if !rights.has_role(role) {
            rights.require_root()?;
        }
        Ok(self
            .state
            .added
            .accounts
            .roles
            .get(role)
            .ok_or(Denial::NoRole)?
            .clone())
    }
}
