//! `margay kv list`: lists the keys of a keyspace in byte order, merged from all its Raft groups.
//!
//! Each group returns its keys in pages. If the keyspace runs the state machine `kv`, the list is a consistent
//! snapshot. If it runs `map`, the list is not: a key that is written during the listing may be missing.

use super::kv_group::{KeyEntry, KvGroup};
use super::read_options::ReadOptions;
use super::store::{Handle, Store};
use crate::terminal::{ByteFormat, Console, Globals, Outcome, Output, table};
use clap::Args;
use margay_client::QueryLevel;
use margay_client::sync::{Keyspace, Session};
use margay_engine::codes::{Exit, Failure};
use margay_resources::kv::{At, Keys, Range};
use margay_resources::map::{List as Ask, Listed, Map};
use serde::Serialize;
use std::ffi::OsString;

/// The maximum number of keys to request in one page from a `map` group.
const PAGE_KEYS: u32 = 1_000;

/// The maximum number of characters of a value that the table shows.
const SHOWN_CHARACTERS: usize = 40;
/// The number of bytes to request for `SHOWN_CHARACTERS` characters, each of which has up to four bytes.
const SHOWN_BYTES: u32 = 160;

const _: () = assert!(SHOWN_BYTES as usize >= 4 * SHOWN_CHARACTERS);

/// List keys in order, with their versions and values
#[derive(Args, Debug)]
pub(super) struct List {
    /// The keyspace
    keyspace: String,

    /// List only keys that begin with this
    #[arg(
        long,
        value_name = "KEY",
        default_value = "",
        hide_default_value = true
    )]
    prefix: OsString,

    /// List only keys after this one
    #[arg(long, value_name = "KEY")]
    after: Option<OsString>,

    /// List at most this many keys [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,

    /// List keys without their values
    #[arg(long)]
    keys_only: bool,

    #[command(flatten)]
    byte_format: ByteFormat,

    #[command(flatten)]
    read_options: ReadOptions,
}

/// The JSON output of `margay kv list`.
#[derive(Serialize)]
struct Report {
    keyspace: String,
    keys: Vec<ReportKey>,
    /// Whether `--limit` left out any keys.
    has_more: bool,
}

/// One key of the JSON output.
///
/// The key is in `key` if it is valid UTF-8. Otherwise, or with `--hex`, it is in `key_hex`. The same rule applies to
/// the value. With `--keys-only`, both value fields are null.
#[derive(Serialize)]
struct ReportKey {
    key: Option<String>,
    key_hex: Option<String>,
    version: u64,
    value_bytes: u64,
    value: Option<String>,
    value_hex: Option<String>,
}

/// Which keys to list, and how many bytes of each value to fetch.
struct ListRequest {
    prefix: Vec<u8>,
    after: Option<Vec<u8>>,
    limit: usize,
    value_bytes_max: u32,
}

impl List {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if let Some(why) = self.read_options.source.conflict() {
            return Ok(console.usage_error(why));
        }
        let tokens = self.read_options.tokens()?;
        let request = self.request(console.output())?;
        let mut store = Store::open(console, globals, &self.keyspace)?;
        let groups = store.groups();
        let level = self.read_options.apply_to(&mut store, &groups, &tokens)?;
        let (entries, has_more) = match store.handle() {
            Handle::Map(map) => request.list_map(&mut store, &map, level)?,
            Handle::Kv(kv) => request.list_kv(&kv, self.read_options.revision_to_read(), level)?,
        };
        let last = entries.last().filter(|_| has_more);
        let report = Report {
            keyspace: self.keyspace.clone(),
            keys: match console.output() {
                Output::Json => entries.iter().map(|entry| self.row(entry)).collect(),
                Output::Table => Vec::new(),
            },
            has_more,
        };
        console.result(&report, |_| self.text(&entries));
        if let Some(last) = last {
            let next = self.byte_format.option("--after", &last.key);
            console.note(&format!("there are more keys: go on with {next}"));
        }
        Ok(Exit::Done)
    }

    fn request(&self, output: Output) -> Result<ListRequest, Failure> {
        let after = self.after.as_ref();
        let after = after.map(|after| self.byte_format.read("--after", after));
        Ok(ListRequest {
            prefix: self.byte_format.read("--prefix", &self.prefix)?,
            after: after.transpose()?,
            limit: self.limit.map_or(usize::MAX, |limit| {
                usize::try_from(limit).unwrap_or(usize::MAX)
            }),
            value_bytes_max: match output {
                _ if self.keys_only => 0,
                Output::Table => SHOWN_BYTES,
                Output::Json => u32::MAX,
            },
        })
    }

    fn row(&self, entry: &KeyEntry) -> ReportKey {
        let key = self.byte_format.json(&entry.key);
        let value = (!self.keys_only).then(|| self.byte_format.json(&entry.value));
        let (value, value_hex) = value.map_or((None, None), |json| (json.text, json.hex));
        ReportKey {
            key: key.text,
            key_hex: key.hex,
            version: entry.version,
            value_bytes: entry.value_bytes,
            value,
            value_hex,
        }
    }

    fn text(&self, entries: &[KeyEntry]) -> String {
        let header = ["KEY", "VERSION", "BYTES", "VALUE"];
        let shown = header.len() - usize::from(self.keys_only);
        let rows = entries.iter().map(|entry| {
            let mut row = vec![
                self.byte_format.cell(&entry.key),
                entry.version.to_string(),
                entry.value_bytes.to_string(),
                self.value_cell(entry),
            ];
            row.truncate(shown);
            row
        });
        table(&header[..shown], rows)
    }

    /// Formats as much of a value as fits into the table. A truncated value ends with the marker `\..`. The marker is
    /// unambiguous, because a backslash in the value itself is printed as `\\`.
    fn value_cell(&self, entry: &KeyEntry) -> String {
        let mut shown = entry.value.as_slice();
        loop {
            let cell = self.byte_format.cell(shown);
            let excess = cell.chars().count().saturating_sub(SHOWN_CHARACTERS);
            match excess {
                0 if shown.len() as u64 == entry.value_bytes => return cell,
                0 => return format!("{cell}\\.."),
                // A byte is printed as at most four characters, so at least this many bytes must be dropped.
                _ => shown = &shown[..shown.len() - excess.div_ceil(4)],
            }
        }
    }
}

impl ListRequest {
    /// Lists the keys of a `kv` keyspace. `at` selects the current or an older state. Also returns whether the limit
    /// has left any keys out.
    fn list_kv(
        &self,
        kv: &KvGroup,
        at: At,
        level: QueryLevel,
    ) -> Result<(Vec<KeyEntry>, bool), Failure> {
        // The smallest key that is greater than `after` is `after` followed by a zero byte.
        let from = self.after.as_ref().map(|after| [after, &[0][..]].concat());
        let mut range = Range::new(Keys::Prefix(&self.prefix));
        (range.at, range.pairs_max) = (at, self.limit as u64);
        range.from = from.as_deref().unwrap_or_default();
        let listing = kv.list(range, level, self.value_bytes_max)?;
        Ok((listing.entries, listing.has_more))
    }

    /// Lists the keys of all groups of a `map` keyspace. Also returns whether the limit has left any keys out.
    fn list_map(
        &self,
        store: &mut Store,
        map: &Keyspace<Map>,
        level: QueryLevel,
    ) -> Result<(Vec<KeyEntry>, bool), Failure> {
        let (mut all, mut has_more) = (Vec::new(), false);
        for group in map.sessions() {
            let (entries, more) = self.list_group(store, &group, level)?;
            all.extend(entries);
            has_more |= more;
        }
        all.sort_by(|one, other| one.key.cmp(&other.key));
        has_more |= all.len() > self.limit;
        all.truncate(self.limit);
        Ok((all, has_more))
    }

    /// Lists the keys of one group of a `map` keyspace. Also returns whether the limit has left any keys out.
    fn list_group(
        &self,
        store: &mut Store,
        group: &Session<Map>,
        level: QueryLevel,
    ) -> Result<(Vec<KeyEntry>, bool), Failure> {
        let mut entries: Vec<KeyEntry> = Vec::new();
        loop {
            let last = entries.last().map(|last| last.key.as_slice());
            let keys_left = u32::try_from(self.limit - entries.len()).unwrap_or(u32::MAX);
            let query = Ask {
                prefix: &self.prefix,
                after: last.or(self.after.as_deref()),
                keys_max: keys_left.min(PAGE_KEYS),
                value_bytes_max: self.value_bytes_max,
            };
            let (page, has_more) = store.run_query(group, level, &query, |page| {
                let keys: Vec<KeyEntry> = page.entries.iter().map(KeyEntry::new).collect();
                (keys, page.has_more)
            })?;
            // The next page gets the full timeout, so a long list continues as long as answers arrive.
            store.renew_deadline();
            entries.extend(page);
            if !has_more || entries.len() >= self.limit {
                return Ok((entries, has_more));
            }
        }
    }
}

impl KeyEntry {
    fn new(listed: &Listed<'_>) -> Self {
        Self {
            key: listed.key.to_vec(),
            version: listed.version,
            value_bytes: listed.value_bytes,
            value: listed.value.to_vec(),
        }
    }
}
