//! `margay kv delete`: deletes one key, or all keys with a prefix.
//!
//! How a prefix is deleted depends on the keyspace's state machine:
//!
//! * `map`: the keys are listed in pages, and each key is deleted by a separate command. This way, no single log entry
//!   blocks a server thread for long. Each deletion also gets its own version, from which a watch can resume.
//! * `kv`: many keys are deleted by one command.

use super::key::Key;
use super::store::{Handle, PrintToken, Store, text_or_token};
use crate::terminal::{Console, Globals, Outcome, counted};
use clap::{Args, value_parser};
use margay_client::sync::{OwnSession, Session};
use margay_client::{ClientError, QueryLevel};
use margay_engine::codes::{Code, Exit, Failure};
use margay_resources::kv::{Keys, Txn};
use margay_resources::map::{self, CompareAndDelete, ComparedDelete, List, Map};
use serde::Serialize;
use std::time::Duration;

/// The number of keys in a page. The deletions of a page are in flight together, and each may cause an event for a
/// watching client. A server drops a client's events beyond `PENDING_EVENTS_MAX`, so this is only a quarter of that
/// limit.
const PAGE_KEYS: u32 = 256;

/// Delete a key, if it is there
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  margay kv delete kv greeting
  margay kv delete kv greeting --if-version 3  only if nobody has changed version 3
  margay kv delete kv jobs/ --prefix           in a `map` key by key, not all at one moment")]
pub(super) struct Delete {
    #[command(flatten)]
    key: Key,

    /// Delete only if the key has this version; else exit 10
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    if_version: Option<u64>,

    /// Delete all keys that begin with KEY
    #[arg(long, conflicts_with = "if_version")]
    prefix: bool,

    /// Confirm that an empty prefix deletes every key
    #[arg(short, long, requires = "prefix")]
    yes: bool,

    #[command(flatten)]
    token: PrintToken,
}

/// The JSON output of `margay kv delete`.
#[derive(Serialize)]
struct Report {
    keyspace: String,
    /// The key as text. Null if it is not valid UTF-8, or with `--hex`. `key_hex` is set instead then.
    key: Option<String>,
    key_hex: Option<String>,
    /// Whether any key was deleted. False if the key did not exist, or if its version differed from `--if-version`.
    deleted: bool,
    /// The version of the key before the command. Null if the key did not exist, or if `--prefix` was given.
    version: Option<u64>,
    deleted_count: u64,
    /// A read-your-writes token: a later read that presents it sees this deletion. Null without `--print-token`.
    token: Option<String>,
}

/// The result of a deletion: `((number of deleted keys, version of the key), token)`.
type DeleteResult = ((u64, Option<u64>), Option<String>);

/// The progress of deleting a prefix.
#[derive(Default)]
struct Progress {
    deleted_count: u64,
    /// Whether some keys may be gone even if the command fails. For `map`, this is set once a deletion was sent. For
    /// `kv`, it is set only if a deletion was confirmed.
    has_sent: bool,
}

impl Delete {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let key = self.key.bytes()?;
        if self.prefix && key.is_empty() && !self.yes {
            return Err(Failure::new(Code::Unconfirmed)
                .with(
                    "would",
                    format!("delete every key of {}", self.key.keyspace),
                )
                .remedy("if the empty prefix is meant, repeat the command with --yes"));
        }
        let mut store = Store::open(console, globals, &self.key.keyspace)?;
        let ((deleted_count, version), token) = match self.prefix {
            true => (
                (self.delete_prefix(&mut store, &key)?, None),
                store.token(self.token)?,
            ),
            false => self.delete(&mut store, &key)?,
        };
        let (json, deleted) = (self.key.byte_format.json(&key), deleted_count > 0);
        let report = Report {
            keyspace: self.key.keyspace.clone(),
            key: json.text,
            key_hex: json.hex,
            deleted,
            version,
            deleted_count,
            token,
        };
        console.result(&report, |it| {
            text_or_token(console, self.text(it), it.token.as_deref())
        });
        Ok(if deleted || self.if_version.is_none() {
            Exit::Done
        } else {
            Exit::ConditionFalse
        })
    }

    /// Deletes a single key, subject to `--if-version`.
    fn delete(&self, store: &mut Store, key: &[u8]) -> Result<DeleteResult, Failure> {
        let group = match store.handle() {
            Handle::Map(map) => map.of(key),
            Handle::Kv(kv) => {
                let changed = kv.change(key, Txn::delete(Keys::One(key)), self.if_version)?;
                let deleted = (changed.revision.is_some().into(), changed.old_version);
                store.renew_deadline();
                return Ok((deleted, store.token(self.token)?));
            }
        };
        let Some(expected) = self.if_version else {
            let (version, token) = store.run_command(&group, &map::Delete { key }, self.token)?;
            return Ok(((version.is_some().into(), version), token));
        };
        let (deleted, token) =
            store.run_command(&group, &CompareAndDelete { key, expected }, self.token)?;
        Ok(match deleted {
            ComparedDelete::Deleted => ((1, Some(expected)), token),
            ComparedDelete::Differs { version } => ((0, version), token),
        })
    }

    /// Deletes all keys with the prefix, and returns their number.
    fn delete_prefix(&self, store: &mut Store, prefix: &[u8]) -> Result<u64, Failure> {
        let mut progress = Progress::default();
        let result = match store.handle() {
            Handle::Map(map) => map.sessions().try_for_each(|group| {
                self.delete_prefix_in_group(store, &group, prefix, &mut progress)
            }),
            Handle::Kv(kv) => {
                let result = kv.delete_prefix(prefix, &mut progress.deleted_count);
                progress.has_sent = progress.deleted_count > 0;
                store.renew_deadline();
                result
            }
        };
        match result {
            Ok(()) => Ok(progress.deleted_count),
            Err(failure) if progress.has_sent && failure.code() == Code::LittleSpace => {
                Err(Failure::new(Code::LittleSpace)
                    .with("deleted", format!("at least {}", progress.deleted_count))
                    .remedy(
                        "repeat the command when there is room: it deletes the keys that are left",
                    ))
            }
            // Some keys may be gone, but the original failure may say that nothing was changed. So replace it.
            Err(failure) if progress.has_sent => Err(Failure::new(Code::OutcomeUnknown)
                .with("reason", failure.summary())
                .with("deleted", format!("at least {}", progress.deleted_count))
                .remedy("repeat the command: it deletes the keys that are left")),
            Err(failure) => Err(failure),
        }
    }

    /// Deletes the keys with the prefix from one Raft group of a `map` keyspace, page by page.
    fn delete_prefix_in_group(
        &self,
        store: &mut Store,
        group: &Session<Map>,
        prefix: &[u8],
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let (mut session, mut last_key) = (None, None::<Vec<u8>>);
        loop {
            let list = List {
                prefix,
                after: last_key.as_deref(),
                keys_max: PAGE_KEYS,
                value_bytes_max: 0,
            };
            let (mut keys, has_more) =
                store.run_query(group, QueryLevel::Linearizable, &list, |page| {
                    let keys: Vec<Vec<u8>> =
                        page.entries.iter().map(|it| it.key.to_vec()).collect();
                    (keys, page.has_more)
                })?;
            // With `--print-token`, open a session even if the group has no matching keys, so that the token covers
            // this group. Another client may have deleted the keys, and a read with the token must see those deletions
            // too.
            if session.is_none() && (!keys.is_empty() || self.token.print_token) {
                session = Some(store.open_session(group, self.token)?);
            }
            if let Some(session) = &session {
                progress
                    .delete(session, &keys)
                    .map_err(|error| store.failure(error))?;
            }
            store.renew_deadline();
            if !has_more {
                return Ok(());
            }
            last_key = keys.pop();
        }
    }

    fn text(&self, report: &Report) -> String {
        if self.prefix {
            let count = usize::try_from(report.deleted_count).unwrap_or(usize::MAX);
            return format!("deleted {}", counted(count, "key"));
        }
        match (report.deleted, report.version) {
            (true, Some(version)) => format!("deleted; it had version {version}"),
            (false, Some(version)) => format!("not deleted: the key has version {version}"),
            (_, None) if self.if_version.is_some() => "not deleted: the key has no value".into(),
            (_, None) => "nothing to delete: the key has no value".into(),
        }
    }
}

impl Progress {
    /// Submits a deletion for each key, then waits for all of them, and counts the keys that existed.
    fn delete(&mut self, session: &OwnSession<Map>, keys: &[Vec<u8>]) -> Result<(), ClientError> {
        let mut calls = Vec::new();
        for key in keys {
            calls.push(session.submit(&map::Delete { key })?);
            self.has_sent = true;
        }
        for mut call in calls {
            let version = call.wait(Duration::MAX).into_result()?;
            self.deleted_count += u64::from(version.is_some());
        }
        Ok(())
    }
}
