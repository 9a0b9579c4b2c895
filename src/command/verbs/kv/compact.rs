//! `margay kv compact`: discards the old revisions of a keyspace that runs the state machine `kv`.

use super::store::{Handle, Store};
use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, value_parser};
use margay_engine::codes::Exit;
use serde::Serialize;

/// Give up old revisions, to free their room (machine `kv`)
#[derive(Args, Debug)]
pub(super) struct Compact {
    /// The keyspace
    keyspace: String,

    /// The oldest revision to keep [default: the newest]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    revision: Option<u64>,
}

/// The JSON output of `margay kv compact`.
#[derive(Serialize)]
struct Report<'a> {
    keyspace: &'a str,
    /// The oldest revision that can still be read after the compaction.
    compacted: u64,
}

impl Compact {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let store = Store::open(console, globals, &self.keyspace)?;
        let Handle::Kv(kv) = store.handle() else {
            return Err(store.needs_kv_failure("compact"));
        };
        let report = Report {
            keyspace: &self.keyspace,
            compacted: kv.compact(self.revision)?,
        };
        console.result(&report, |it| {
            format!(
                "the history begins at revision {}; the room of the rest is free within 20 s",
                it.compacted
            )
        });
        Ok(Exit::Done)
    }
}
