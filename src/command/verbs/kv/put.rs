//! `margay kv put`: sets the value of a key, optionally only if the key has a certain version.

use super::store::{Handle, PrintToken, Store, full_failure, text_or_token};
use crate::terminal::{ByteFormat, Console, Globals, Outcome, argument_value, refused};
use clap::Args;
use margay_client::sync::Session;
use margay_engine::codes::{Exit, Failure, program};
use margay_engine::limits::COMMAND_BYTES_MAX;
use margay_machine::{COMMAND_HEADER_BYTES, Encode};
use margay_resources::kv;
use margay_resources::map::{CompareAndSet, Compared, Map, Put as Set, Written};
use serde::Serialize;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Set the value of a key
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
Examples:
  margay kv put kv greeting hello
  margay kv put kv greeting -- -hello-         a value that begins with `-`
  date | margay kv put kv now --file -         a value from a pipe
  margay kv put kv greeting hi --if-version 3  only if nobody has changed version 3"))]
pub(super) struct Put {
    /// The keyspace
    keyspace: String,

    /// The key
    key: OsString,

    /// The new value
    #[arg(allow_negative_numbers = true, required_unless_present = "file")]
    value: Option<OsString>,

    /// Read the value from a file; `-` reads standard input
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    file: Option<PathBuf>,

    /// Write only if the key has this version, or with 0 no value; else exit 10
    #[arg(long, value_name = "N")]
    if_version: Option<u64>,

    /// Delete the key after this time; less than 2s means 2s (machine `kv`)
    #[arg(long, value_name = "DURATION", value_parser = argument_value::time)]
    ttl: Option<Duration>,

    #[command(flatten)]
    byte_format: ByteFormat,

    #[command(flatten)]
    token: PrintToken,
}

/// The JSON output of `margay kv put`.
#[derive(Serialize)]
struct Report {
    keyspace: String,
    /// The key as text. Null if it is not valid UTF-8, or with `--hex`. `key_hex` is set instead then.
    key: Option<String>,
    key_hex: Option<String>,
    written: bool,
    /// The version of the key after the command; null if the key does not exist.
    version: Option<u64>,
    /// The version of the value that was overwritten; null if none was.
    replaced: Option<u64>,
    /// A read-your-writes token: a later read that presents it sees this write. Null without `--print-token`.
    token: Option<String>,
}

/// The outcome of a put.
enum Effect {
    Written(Written),
    /// The key does not have the expected version. Holds its actual version, or `None` if the key does not exist.
    Differs(Option<u64>),
}

impl Put {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if self.value.as_ref().is_some_and(|it| it == "-") && !globals.has_separator {
            let why =
                "the value `-` is ambiguous: `--file -` reads standard input, `-- -` stores a dash";
            return Ok(console.usage_error(why));
        }
        let key = self.byte_format.read("key", &self.key)?;
        let bytes_max = self.bytes_max(&key);
        let value = self.value()?.filter(|it| key.len() + it.len() <= bytes_max);
        let value = value.ok_or_else(|| too_large(bytes_max))?;
        let mut store = Store::open(console, globals, &self.keyspace)?;
        store.require_kv_for("--ttl", self.ttl.is_some())?;
        let ttl_min = Duration::from_secs(kv::TTL_SECONDS_MIN);
        if self.ttl.is_some_and(|ttl| ttl < ttl_min) {
            console.note(&format!(
                "--ttl is raised to {ttl_min:?}, the shortest lease"
            ));
        }
        let (outcome, token) = match store.handle() {
            Handle::Map(map) => self.put_in_map(&store, &map.of(&key), &key, &value)?,
            Handle::Kv(kv) => {
                let changed = kv.put(kv::Put::new(&key, &value), self.if_version, self.ttl)?;
                let replaced = changed.old_version;
                let written = |version| Effect::Written(Written { version, replaced });
                let outcome = changed
                    .revision
                    .map_or(Effect::Differs(changed.old_version), written);
                store.renew_deadline();
                (outcome, store.token(self.token)?)
            }
        };
        let (written, version, replaced) = match &outcome {
            Effect::Written(written) => (true, Some(written.version), written.replaced),
            Effect::Differs(version) => (false, *version, None),
        };
        let json = self.byte_format.json(&key);
        let report = Report {
            keyspace: self.keyspace.clone(),
            key: json.text,
            key_hex: json.hex,
            written,
            version,
            replaced,
            token,
        };
        console.result(&report, |it| {
            text_or_token(console, text(&outcome), it.token.as_deref())
        });
        Ok(if written {
            Exit::Done
        } else {
            Exit::ConditionFalse
        })
    }

    /// Writes the value to a group that runs the state machine `map`. Returns the outcome, and the token if one was
    /// requested.
    fn put_in_map(
        &self,
        store: &Store,
        group: &Session<Map>,
        key: &[u8],
        value: &[u8],
    ) -> Result<(Effect, Option<String>), Failure> {
        let full = |full| full_failure(&self.keyspace, full);
        let Some(expected) = self.if_version else {
            let (written, token) = store.run_command(group, &Set { key, value }, self.token)?;
            return Ok((Effect::Written(written.map_err(full)?), token));
        };
        // Versions begin at 1, so `--if-version 0` means that the key must not exist.
        let expected = Some(expected).filter(|version| *version > 0);
        let command = CompareAndSet {
            key,
            expected,
            value,
        };
        let (compared, token) = store.run_command(group, &command, self.token)?;
        let outcome = match compared {
            Compared::Set { version } => Effect::Written(Written {
                version,
                replaced: expected,
            }),
            Compared::Differs { version } => Effect::Differs(version),
            Compared::Full(state) => return Err(full(state)),
        };
        Ok((outcome, token))
    }

    /// Returns the maximum combined size of key and value that fits into one command of the state machine `map`. The
    /// same limit is used for the machine `kv`.
    fn bytes_max(&self, key: &[u8]) -> usize {
        let (mut encoded, value) = (Vec::new(), &[][..]);
        match self.if_version {
            None => Set { key, value }.encode(&mut encoded),
            Some(version) => {
                let expected = Some(version).filter(|version| *version > 0);
                CompareAndSet {
                    key,
                    expected,
                    value,
                }
                .encode(&mut encoded);
            }
        }
        // The overhead is the encoded size without the key. Add 2, because the length prefix of a large value is two
        // bytes longer than that of the empty value.
        COMMAND_BYTES_MAX - COMMAND_HEADER_BYTES - (encoded.len() - key.len() + 2)
    }

    /// Returns the value from the argument or from `--file`. Returns `None` if the file is so large that it was not
    /// read to its end. The caller checks the exact size limit.
    fn value(&self) -> Result<Option<Vec<u8>>, Failure> {
        match (&self.value, &self.file) {
            (Some(value), _) => self.byte_format.read("value", value).map(Some),
            (None, Some(file)) => self.byte_format.read_path(file),
            (None, None) => unreachable!("the parser demands one of them"),
        }
    }
}

fn too_large(bytes_max: usize) -> Failure {
    refused::because("the command is too large")
        .with(
            "at most",
            format!("{bytes_max} bytes, key and value together"),
        )
        .remedy("split the value over several keys, or store it elsewhere and put its address here")
}

fn text(outcome: &Effect) -> String {
    match outcome {
        Effect::Written(written) => match written.replaced {
            Some(replaced) => format!("version {} (before: {replaced})", written.version),
            None => format!("version {} (new key)", written.version),
        },
        Effect::Differs(Some(version)) => format!("not written: the key has version {version}"),
        Effect::Differs(None) => "not written: the key has no value".to_owned(),
    }
}
