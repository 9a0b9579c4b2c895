//! `margay kv watch`: prints the changes of a key or a prefix as they happen, one in each line.

use super::key::Key;
use super::reading::Source;
use super::store::Store;
use crate::codes::{Code, Exit, Failure};
use crate::command::terminal::{Console, Globals, Outcome, has_reader};
use clap::Args;
use margay_client::sync::Watcher;
use margay_client::watch::{ResetReason, Update, WatchError, WatchOptions};
use serde::Serialize;
use std::time::Duration;

/// The pause between two looks whether anybody reads the output.
const LOOK: Duration = Duration::from_millis(200);

/// Print the changes of a key as they happen
#[derive(Args, Debug)]
#[command(after_help = "\
Each line is `VERSION put KEY VALUE` or `VERSION delete KEY`, with tabs between the parts.

The watch goes on through outages. For the time that it missed, and with --after, it prints
the deletions and the last value of each key: a map keeps no older values.")]
pub(super) struct Watch {
    #[command(flatten)]
    key: Key,

    /// Watch all keys that begin with KEY
    #[arg(long)]
    prefix: bool,

    /// Begin with what has changed after this version; 0 for all present values
    #[arg(long, value_name = "VERSION")]
    after: Option<u64>,

    /// End after so many changes
    #[arg(long, value_name = "N")]
    count: Option<u64>,

    #[command(flatten)]
    source: Source,
}

/// A change, for programs.
#[derive(Serialize)]
struct Line {
    schema: u32,
    version: u64,
    /// `put` or `delete`.
    change: &'static str,
    key: Option<String>,
    key_hex: Option<String>,
    value: Option<String>,
    value_hex: Option<String>,
}

impl Watch {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if let Some(why) = self.source.conflict() {
            return Ok(console.misused(why));
        }
        let key = self.key.bytes()?;
        let mut store = Store::open(console, globals, &self.key.keyspace)?;
        let (mut options, groups) = match self.prefix {
            true => (WatchOptions::prefix(&key), store.groups()),
            false => (WatchOptions::key(&key), vec![store.group_of(&key)]),
        };
        if let Some(version) = self.after {
            options = options.after_version(version);
        }
        if let Some(level) = self.source.level() {
            options = options.level(level);
        }
        self.source.direct(&mut store, &groups)?;
        let mut watcher = match store.keyspace().watch(options) {
            Err(why @ WatchError::SeveralGroups) => {
                return Ok(console.misused(&format!("{why}: use --after 0")));
            }
            begun => begun.map_err(|error| failure(&store, error))?,
        };
        console.note(&match groups[..] {
            [group] => format!(
                "watching after version {}",
                watcher.position().version(group)
            ),
            _ => format!("watching {} groups", groups.len()),
        });
        self.print_all(console, &store, &mut watcher)?;
        Ok(Exit::Done)
    }

    fn print_all(
        &self,
        console: &Console,
        store: &Store,
        watcher: &mut Watcher,
    ) -> Result<(), Failure> {
        let (mut left, mut is_interrupted) = (self.count.unwrap_or(u64::MAX), false);
        while left > 0 && has_reader() {
            let next = watcher.next_within(LOOK);
            let (version, key, value) = match next.map_err(|error| failure(store, error))? {
                Some(Update::Put {
                    key,
                    version,
                    value,
                }) => (version, key, Some(value)),
                Some(Update::Deleted { key, version }) => (version, key, None),
                Some(Update::Reset(why)) => return Err(cannot_go_on(why)),
                Some(news) => {
                    self.tell(console, &news, &mut is_interrupted);
                    continue;
                }
                None => continue,
            };
            self.print(console, version, &key, value.as_deref());
            console.demand_printed()?;
            left -= 1;
        }
        Ok(())
    }

    /// Prints news that have no line among the results.
    fn tell(&self, console: &Console, news: &Update, is_interrupted: &mut bool) {
        let writing = self.key.writing;
        if let Update::Interrupted(why) = news {
            *is_interrupted = true;
            console.note(&format!("interrupted, and will catch up: {why}"));
        } else if *news == Update::CaughtUp && std::mem::take(is_interrupted) {
            console.note("caught up");
        } else if let Update::Superseded { key, version } = news {
            let key = writing.line(key);
            console.warn(&format!(
                "left out: version {version} of {key}, a large value that is gone already"
            ));
        } else if let Update::DeletedLongKey { beginning, version } = news {
            let key = writing.line(beginning);
            console.warn(&format!(
                "left out: version {version} deleted a very long key that began with {key}"
            ));
        }
    }

    fn print(&self, console: &Console, version: u64, key: &[u8], value: Option<&[u8]>) {
        let writing = self.key.writing;
        let change = if value.is_some() { "put" } else { "delete" };
        let (told_key, told) = (writing.told(key), value.map(|it| writing.told(it)));
        let (text, value_hex) = told.map_or((None, None), |told| (told.text, told.hex));
        let line = Line {
            schema: 1,
            version,
            change,
            key: told_key.text,
            key_hex: told_key.hex,
            value: text,
            value_hex,
        };
        console.result(&line, |_| {
            let value = value.map(|it| format!("\t{}", writing.line(it)));
            format!(
                "{version}\t{change}\t{}{}",
                writing.line(key),
                value.unwrap_or_default()
            )
        });
    }
}

/// A reader of the lines cannot be told to discard what it has.
fn cannot_go_on(why: ResetReason) -> Failure {
    Failure::new(Code::Refused)
        .with("reason", why)
        .remedy("begin again with all present values: --after 0")
}

fn failure(store: &Store, error: WatchError) -> Failure {
    if let WatchError::Call(error) = error {
        return store.failure(error);
    }
    Failure::new(Code::Refused).with("reason", error)
}
