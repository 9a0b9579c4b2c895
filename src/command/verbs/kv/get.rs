//! `margay kv get`: prints the value of a key. By default, a pipe or a file gets the bytes unchanged, and a terminal
//! gets them with escapes.

use super::key::Key;
use super::read_options::ReadOptions;
use super::store::{Handle, Store};
use crate::terminal::{Console, Globals, Outcome, Output};
use clap::Args;
use margay_engine::codes::Exit;
use margay_resources::kv::{Keys, Range};
use margay_resources::map;
use serde::Serialize;

/// Print the value of a key; exit 10 if there is none
#[derive(Args, Debug)]
pub(super) struct Get {
    #[command(flatten)]
    key: Key,

    #[command(flatten)]
    read_options: ReadOptions,
}

/// The JSON output of `margay kv get`.
///
/// The key is in `key` if it is valid UTF-8. Otherwise, or with `--hex`, it is in `key_hex`. The same rule applies to
/// the value. If the key does not exist, `version`, `value` and `value_hex` are null.
#[derive(Serialize)]
struct Report {
    keyspace: String,
    key: Option<String>,
    key_hex: Option<String>,
    version: Option<u64>,
    value: Option<String>,
    value_hex: Option<String>,
}

impl Get {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if let Some(why) = self.read_options.source.conflict() {
            return Ok(console.usage_error(why));
        }
        let tokens = self.read_options.tokens()?;
        let key = self.key.bytes()?;
        let mut store = Store::open(console, globals, &self.key.keyspace)?;
        let group = store.group_of(&key);
        let level = self.read_options.apply_to(&mut store, &[group], &tokens)?;
        let found = match store.handle() {
            Handle::Map(map) => {
                store.run_query(&map.of(&key), level, &map::Get { key: &key }, |found| {
                    found.map(|found| (found.version, found.value.to_vec()))
                })?
            }
            Handle::Kv(kv) => {
                let mut range = Range::new(Keys::One(&key));
                range.at = self.read_options.revision_to_read();
                let found = kv.list(range, level, u32::MAX)?.entries.pop();
                found.map(|found| (found.version, found.value))
            }
        };
        match (console.output(), &found) {
            (Output::Json, _) => {
                console.result(&self.report(&key, found.as_ref()), |_| String::new())
            }
            (Output::Table, Some((version, value))) => {
                console.detail(&format!("version {version}"));
                console.print_value(self.key.byte_format, value);
            }
            (Output::Table, None) => console.note(&format!(
                "no value: {} has no key {}",
                self.key.keyspace,
                self.key.byte_format.line(&key)
            )),
        }
        Ok(match found {
            Some(_) => Exit::Done,
            None => Exit::ConditionFalse,
        })
    }

    fn report(&self, key: &[u8], found: Option<&(u64, Vec<u8>)>) -> Report {
        let key = self.key.byte_format.json(key);
        let value = found.map(|(_, value)| self.key.byte_format.json(value));
        let (value, value_hex) = value.map_or((None, None), |json| (json.text, json.hex));
        Report {
            keyspace: self.key.keyspace.clone(),
            key: key.text,
            key_hex: key.hex,
            version: found.map(|(version, _)| *version),
            value,
            value_hex,
        }
    }
}
