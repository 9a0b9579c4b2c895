//! `margay kv delete`: removes a key and its value.

use super::key::Key;
use super::store::Store;
use crate::codes::{Exit, Failure};
use crate::command::terminal::{Console, Globals, Outcome};
use clap::{Args, value_parser};
use margay_resources::map::{self, CompareAndDelete, ComparedDelete};
use serde::Serialize;

/// Delete a key, if it is there
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  margay kv delete kv greeting
  margay kv delete kv greeting --if-version 3  only if nobody has changed version 3")]
pub(super) struct Delete {
    #[command(flatten)]
    key: Key,

    /// Delete only if the key has this version; else exit 10
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    if_version: Option<u64>,
}

/// The result, for programs.
#[derive(Serialize)]
struct Report {
    schema: u32,
    keyspace: String,
    key: Option<String>,
    key_hex: Option<String>,
    /// Whether the key existed, with the version that was asked for.
    deleted: bool,
    /// The version that it had, or still has; null if it did not exist.
    version: Option<u64>,
}

impl Delete {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let key = self.key.bytes()?;
        let store = Store::open(console, globals, &self.key.keyspace)?;
        let (deleted, version) = self.delete(store, &key)?;
        let told = self.key.writing.told(&key);
        let report = Report {
            schema: 1,
            keyspace: self.key.keyspace.clone(),
            key: told.text,
            key_hex: told.hex,
            deleted,
            version,
        };
        console.result(&report, |report| self.text(report));
        Ok(if deleted || self.if_version.is_none() {
            Exit::Done
        } else {
            Exit::ConditionFalse
        })
    }

    /// Whether the key was deleted, and its version.
    fn delete(&self, store: Store, key: &[u8]) -> Result<(bool, Option<u64>), Failure> {
        let Some(expected) = self.if_version else {
            let version = store.run(key, &map::Delete { key })?;
            return Ok((version.is_some(), version));
        };
        let deleted = store.run(key, &CompareAndDelete { key, expected })?;
        Ok(match deleted {
            ComparedDelete::Deleted => (true, Some(expected)),
            ComparedDelete::Differs { version } => (false, version),
        })
    }

    fn text(&self, report: &Report) -> String {
        match (report.deleted, report.version) {
            (true, Some(version)) => format!("deleted; it had version {version}"),
            (false, Some(version)) => format!("not deleted: the key has version {version}"),
            (_, None) if self.if_version.is_some() => "not deleted: the key has no value".into(),
            (_, None) => "nothing to delete: the key has no value".into(),
        }
    }
}
