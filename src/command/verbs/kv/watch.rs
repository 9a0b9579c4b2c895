//! `margay kv watch`: prints the changes of a key or a prefix as they happen, one in each line.

use super::follower::{Follower, Report};
use super::key::Key;
use super::store::Store;
use crate::codes::{Exit, Failure};
use crate::command::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_resources::map::{Change, Reach};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

/// Changes that wait to be printed. At the limit followers wait, and catch up later.
const REPORTS_MAX: usize = 256;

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
        let key = self.key.bytes()?;
        let mut store = Store::open(console, globals, &self.key.keyspace)?;
        let (reach, groups) = match self.prefix {
            true => (Reach::Prefix, store.groups()),
            false => (Reach::Key, vec![store.group_of(&key)]),
        };
        if groups.len() > 1 && self.after > Some(0) {
            let why = "these keys are in several groups, each with its own versions: use --after 0";
            return Ok(console.misused(why));
        }
        let (reports, reported) = sync_channel(REPORTS_MAX);
        for &group in &groups {
            let follower = Follower {
                store: store.clone(),
                group,
                key: key.clone(),
                reach,
                known: self.after,
                recoveries: None,
                reports: reports.clone(),
            };
            std::thread::spawn(move || follower.run());
        }
        let printed = self.print_all(console, &reported, groups.len());
        // A session that is not closed ends by its timeout.
        let _ = store.client().within(LOOK).end();
        printed.map(|()| Exit::Done)
    }

    fn print_all(
        &self,
        console: &Console,
        reports: &Receiver<Report>,
        groups: usize,
    ) -> Result<(), Failure> {
        let (mut left, mut begun) = (self.count.unwrap_or(u64::MAX), 0);
        while left > 0 && has_reader() {
            match reports.recv_timeout(LOOK) {
                Ok(Report::Changed(change)) => {
                    self.print(console, &change);
                    console.demand_printed()?;
                    left -= 1;
                }
                Ok(Report::Watching(version)) if groups == 1 => {
                    console.note(&format!("watching after version {version}"))
                }
                Ok(Report::Watching(_)) => {
                    begun += 1;
                    if begun == groups {
                        console.note(&format!("watching {groups} groups"));
                    }
                }
                Ok(Report::Interrupted(why)) => {
                    console.note(&format!("interrupted, and will catch up: {why}"))
                }
                Ok(Report::Failed(failure)) => return Err(failure),
                Err(_) => {}
            }
        }
        Ok(())
    }

    fn print(&self, console: &Console, change: &Change) {
        let (version, writing) = (change.version(), self.key.writing);
        let (change, key, value) = match change {
            Change::Put { key, value, .. } => ("put", key, value.as_deref()),
            Change::Deleted { key, .. } => ("delete", key, None),
            Change::Untold { .. } => return,
        };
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

/// Whether the other end of standard output is still there, so that `watch | head` ends.
fn has_reader() -> bool {
    let mut output = [PollFd::from_borrowed_fd(
        rustix::stdio::stdout(),
        PollFlags::empty(),
    )];
    poll(&mut output, Some(&Timespec::default())) != Ok(1)
}
