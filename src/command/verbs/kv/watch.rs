//! `margay kv watch`: prints the changes of a key or a prefix as they happen, one per line.
//!
//! The keyspace runs one of two state machines. For `map`, the client's `Watcher` delivers the changes. For `kv`, this
//! file queries the history of changes itself. Each line begins with a *version*, which for `kv` is the *revision*: the
//! number of the transaction that made the change.

use super::key::Key;
use super::kv_group::KvGroup;
use super::read_options::ReadSource;
use super::store::{Handle, Store};
use crate::terminal::{Console, Globals, Outcome, has_reader, refused, wait_notes};
use clap::Args;
use margay_client::sync::{Events, Watcher};
use margay_client::watch::{ResetReason, Update, WatchError, WatchOptions};
use margay_client::{EventError, QueryLevel};
use margay_engine::codes::{Exit, Failure};
use margay_resources::kv::{Changes, Keys, Moved, Position, Range, Refused};
use serde::Serialize;
use std::time::Duration;

/// How often the watch checks that its standard output still has a reader.
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// The number of `POLL_PAUSE` intervals that the watch of a `kv` keyspace waits for an event. After that time (one
/// second), it queries for changes anyway.
const POLLS_MAX: usize = 5;

/// Print the changes of a key as they happen
#[derive(Args, Debug)]
#[command(after_help = "\
Each line is `VERSION put KEY VALUE` or `VERSION delete KEY`, with tabs between the parts.

The watch goes on through outages. For the time that it missed, and with --after, it prints
the deletions and the last value of each key: a map keeps no older values. The machine `kv`
does, so there it prints every change, unless that was compacted.")]
pub(super) struct Watch {
    #[command(flatten)]
    key: Key,

    /// Watch all keys that begin with KEY
    #[arg(long)]
    prefix: bool,

    /// Begin with what has changed after this version; 0 for all present values
    #[arg(long, value_name = "VERSION")]
    after: Option<u64>,

    /// Begin with the changes of this revision (machine `kv`)
    #[arg(long, value_name = "N", conflicts_with = "after")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    revision: Option<u64>,

    /// Exit after this many changes
    #[arg(long, value_name = "N")]
    count: Option<u64>,

    #[command(flatten)]
    source: ReadSource,
}

/// One line of the JSON output.
#[derive(Serialize)]
struct Line {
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
            return Ok(console.usage_error(why));
        }
        let key = self.key.bytes()?;
        let mut store = Store::open(console, globals, &self.key.keyspace)?;
        store.require_kv_for("--revision", self.revision.is_some())?;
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
        self.source.apply_to(&mut store, &groups)?;
        let map = match store.handle() {
            Handle::Map(map) => map,
            Handle::Kv(kv) => return self.watch_kv(console, &kv, &key).map(|()| Exit::Done),
        };
        let mut watcher = match map.watch(options) {
            Err(why @ WatchError::SeveralGroups) => {
                return Ok(console.usage_error(&format!("{why}: use --after 0")));
            }
            started => started.map_err(|error| failure(&store, error))?,
        };
        console.note(&match groups[..] {
            [group] => format!(
                "watching after version {}",
                watcher.position().version(group)
            ),
            _ => format!("watching {} groups", groups.len()),
        });
        let _waits_for_changes = wait_notes::suspend();
        self.print_map_changes(console, &store, &mut watcher)?;
        Ok(Exit::Done)
    }

    /// Prints the changes of a `map` keyspace, until `--count` is reached or the standard output has no reader.
    fn print_map_changes(
        &self,
        console: &Console,
        store: &Store,
        watcher: &mut Watcher,
    ) -> Result<(), Failure> {
        let (mut lines_left, mut is_interrupted) = (self.count.unwrap_or(u64::MAX), false);
        while lines_left > 0 && has_reader() {
            let next = watcher.next_within(POLL_PAUSE);
            let (version, key, value) = match next.map_err(|error| failure(store, error))? {
                Some(Update::Put {
                    key,
                    version,
                    value,
                }) => (version, key, Some(value)),
                Some(Update::Deleted { key, version }) => (version, key, None),
                Some(Update::Reset(why)) => return Err(reset_failure(why)),
                Some(notice) => {
                    self.print_notice(console, &notice, &mut is_interrupted);
                    continue;
                }
                None => continue,
            };
            self.print_change(console, version, &key, value.as_deref());
            console.require_printed()?;
            lines_left -= 1;
        }
        Ok(())
    }

    /// Prints a message about an update that is not printed as a change, such as an interruption. `is_interrupted`
    /// tracks whether an interruption was reported, so that "caught up" is printed only after one.
    fn print_notice(&self, console: &Console, notice: &Update, is_interrupted: &mut bool) {
        let byte_format = self.key.byte_format;
        if let Update::Interrupted(why) = notice {
            *is_interrupted = true;
            console.note(&format!("interrupted, and will catch up: {why}"));
        } else if *notice == Update::CaughtUp && std::mem::take(is_interrupted) {
            console.note("caught up");
        } else if let Update::Superseded { key, version } = notice {
            let key = byte_format.line(key);
            console.warn(&format!(
                "left out: version {version} of {key}, a large value that is gone already"
            ));
        } else if let Update::DeletedLongKey { beginning, version } = notice {
            let key = byte_format.line(beginning);
            console.warn(&format!(
                "left out: version {version} deleted a very long key that began with {key}"
            ));
        }
    }

    /// Prints one change. `value` is `None` for a deletion.
    fn print_change(&self, console: &Console, version: u64, key: &[u8], value: Option<&[u8]>) {
        let byte_format = self.key.byte_format;
        let change = if value.is_some() { "put" } else { "delete" };
        let (json_key, json) = (byte_format.json(key), value.map(|it| byte_format.json(it)));
        let (text, value_hex) = json.map_or((None, None), |json| (json.text, json.hex));
        let line = Line {
            version,
            change,
            key: json_key.text,
            key_hex: json_key.hex,
            value: text,
            value_hex,
        };
        console.result(&line, |_| {
            let value = value.map(|it| format!("\t{}", byte_format.line(it)));
            format!(
                "{version}\t{change}\t{}{}",
                byte_format.line(key),
                value.unwrap_or_default()
            )
        });
    }
}

/// The watch for the state machine `kv`. It fetches the changes with queries, and uses the server's events only as a
/// hint to query again. So it misses no change if an event or the session is lost.
impl Watch {
    fn watch_kv(&self, console: &Console, kv: &KvGroup, key: &[u8]) -> Result<(), Failure> {
        let keys = if self.prefix {
            Keys::Prefix(key)
        } else {
            Keys::One(key)
        };
        let mut lines_left = self.count.unwrap_or(u64::MAX);
        let mut changes = Changes::new(
            keys,
            self.start_position(console, kv, keys, &mut lines_left)?,
        );
        let _waits_for_changes = wait_notes::suspend();
        let (mut wakeups, mut is_interrupted) = (None, false);
        while lines_left > 0 && has_reader() {
            wakeups = wakeups.or_else(|| kv.listen());
            match self.print_page(console, kv, &mut changes, &mut lines_left) {
                Ok(false) => continue,
                Ok(true) => self.print_notice(console, &Update::CaughtUp, &mut is_interrupted),
                Err(failure) if !is_outage(&failure) => return Err(failure),
                Err(_) if is_interrupted => {}
                Err(failure) => {
                    is_interrupted = true;
                    let why = failure.summary();
                    console.note(&format!("interrupted, and will catch up: {why}"));
                }
            }
            if lines_left > 0 {
                wait_for_event(&mut wakeups);
            }
        }
        Ok(())
    }

    fn level(&self) -> QueryLevel {
        self.source.level().unwrap_or(QueryLevel::Linearizable)
    }

    /// Returns the position in the history at which the watch starts. With `--after 0`, first prints the current
    /// values. `lines_left` is the number of lines that `--count` still allows, and is decremented for each printed
    /// line.
    fn start_position(
        &self,
        console: &Console,
        kv: &KvGroup,
        keys: Keys<'_>,
        lines_left: &mut u64,
    ) -> Result<Position, Failure> {
        if self.after == Some(0) {
            let mut listing = kv.list(Range::new(keys), self.level(), u32::MAX)?;
            listing.entries.sort_by_key(|it| it.version);
            console.note("watching after version 0");
            for entry in listing
                .entries
                .iter()
                .take(usize::try_from(*lines_left).unwrap_or(usize::MAX))
            {
                self.print_change(console, entry.version, &entry.key, Some(&entry.value));
                console.require_printed()?;
                *lines_left -= 1;
            }
            return Ok(listing.before);
        }
        let status = kv.status(self.level())?;
        let after = self.revision.map(|it| it - 1).or(self.after);
        let after = after.unwrap_or(status.revision);
        if after > status.revision {
            return Err(kv.refused(Refused::FutureRevision));
        }
        if after + 1 < status.compacted {
            return Err(kv.refused(Refused::Compacted(status.compacted)));
        }
        console.note(&format!("watching after version {after}"));
        Ok(Position::after(after))
    }

    /// Fetches and prints one page of changes. Advances the query `changes` past the printed changes, and decrements
    /// `lines_left` for each. Returns whether the watch has caught up.
    fn print_page(
        &self,
        console: &Console,
        kv: &KvGroup,
        changes: &mut Changes<'_>,
        lines_left: &mut u64,
    ) -> Result<bool, Failure> {
        let query = *changes;
        kv.ask(&query, self.level(), |page| {
            let page = match page {
                // After a reconnect, the replica may not have reached the watch's position yet. Treat that as no new
                // changes, and ask again later.
                Err(Refused::FutureRevision) => return Ok(true),
                page => page.map_err(|why| kv.refused(why))?,
            };
            for change in page
                .changes
                .iter()
                .take(usize::try_from(*lines_left).unwrap_or(usize::MAX))
            {
                let (pair, position) = (&change.pair, change.pair.position);
                let entry = kv.fetch_entry(pair, self.level(), u32::MAX)?;
                // `pair.version` is not the printed version. It counts the puts since the key was created, and is 0
                // after a deletion.
                let value = (pair.version > 0).then_some(entry.value.as_slice());
                self.print_change(console, entry.version, &entry.key, value);
                console.require_printed()?;
                changes.from = Position::new(position.revision, position.change + 1);
                *lines_left -= 1;
            }
            changes.from = page.next;
            Ok(page.next.revision > page.revision)
        })
    }
}

fn is_outage(failure: &Failure) -> bool {
    matches!(failure.exit(), Exit::NotReached | Exit::OutcomeUnknown)
}

/// Waits up to one second for an event that signals a change of the store. Sets `wakeups` to `None` if the session that
/// delivers the events has ended.
fn wait_for_event(wakeups: &mut Option<Events<Moved>>) {
    for _ in (0..POLLS_MAX).take_while(|_| has_reader()) {
        let Some(events) = wakeups else {
            std::thread::sleep(POLL_PAUSE);
            continue;
        };
        let mut next = events.next_within(POLL_PAUSE);
        if matches!(next, Err(EventError::TimedOut)) {
            continue;
        }
        // Drain the pending events, because the next query covers all of them.
        while next.is_ok() {
            next = events.next_within(Duration::ZERO);
        }
        if matches!(next, Err(EventError::SessionEnded(_))) {
            *wakeups = None;
        }
        return;
    }
}

/// Returns the failure for a watch that was reset. A reset invalidates the changes that were delivered so far. Printed
/// lines cannot be taken back, so the watch ends.
fn reset_failure(why: ResetReason) -> Failure {
    refused::because(why).remedy("begin again with all present values: --after 0")
}

fn failure(store: &Store, error: WatchError) -> Failure {
    if let WatchError::Call(error) = error {
        return store.failure(error);
    }
    refused::because(error)
}
