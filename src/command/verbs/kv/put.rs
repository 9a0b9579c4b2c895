//! `margay kv put`: sets the value of a key, optionally only if the key has a certain version.

use super::bytes::Writing;
use super::store::{Store, is_full};
use crate::codes::{Code, Exit, Failure, program};
use crate::command::cluster::too_large;
use crate::command::terminal::{Console, Globals, Outcome};
use crate::limits::COMMAND_BYTES_MAX;
use clap::Args;
use margay_resources::map::{CompareAndSet, Compared, Put as Set, Written};
use serde::Serialize;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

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

    #[command(flatten)]
    writing: Writing,
}

/// The result, for programs.
#[derive(Serialize)]
struct Report {
    schema: u32,
    keyspace: String,
    key: Option<String>,
    key_hex: Option<String>,
    written: bool,
    /// The present version of the key; null if it has no value.
    version: Option<u64>,
    /// The version of the old value; null if there was none.
    replaced: Option<u64>,
}

/// The result of the command.
enum Effect {
    Written(Written),
    /// The key has another version than expected: this one, or none.
    Differs(Option<u64>),
}

impl Put {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let key = self.writing.read("key", &self.key)?;
        let value = self.value()?;
        let store = Store::open(console, globals, &self.keyspace)?;
        let effect = self.set(store, &key, &value)?;
        let (written, version, replaced) = match &effect {
            Effect::Written(written) => (true, Some(written.version), written.replaced),
            Effect::Differs(version) => (false, *version, None),
        };
        let told = self.writing.told(&key);
        let report = Report {
            schema: 1,
            keyspace: self.keyspace.clone(),
            key: told.text,
            key_hex: told.hex,
            written,
            version,
            replaced,
        };
        console.result(&report, |_| text(&effect));
        Ok(if written {
            Exit::Done
        } else {
            Exit::ConditionFalse
        })
    }

    fn set(&self, store: Store, key: &[u8], value: &[u8]) -> Result<Effect, Failure> {
        let full = |full| is_full(&self.keyspace, full);
        let Some(expected) = self.if_version else {
            let written = store.run(key, &Set { key, value })?;
            return written.map(Effect::Written).map_err(full);
        };
        // Versions begin with 1.
        let expected = Some(expected).filter(|version| *version > 0);
        let command = CompareAndSet {
            key,
            expected,
            value,
        };
        match store.run(key, &command)? {
            Compared::Set { version } => Ok(Effect::Written(Written {
                version,
                replaced: expected,
            })),
            Compared::Differs { version } => Ok(Effect::Differs(version)),
            Compared::Full(state) => Err(full(state)),
        }
    }

    fn value(&self) -> Result<Vec<u8>, Failure> {
        match (&self.value, &self.file) {
            (Some(value), _) => self.writing.read("value", value),
            (None, Some(file)) => read(file),
            (None, None) => unreachable!("the parser demands one of them"),
        }
    }
}

/// Reads a value from a file. It stops after the largest command, because a pipe may never end.
fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let mut read = |source: &mut dyn Read| {
        let limit = COMMAND_BYTES_MAX as u64 + 1;
        source.take(limit).read_to_end(&mut bytes)
    };
    let (name, read) = if file.as_os_str() == "-" {
        ("standard input".to_owned(), read(&mut io::stdin().lock()))
    } else {
        let opened = File::open(file);
        let read = opened.and_then(|mut file| read(&mut file));
        (file.display().to_string(), read)
    };
    match read {
        Ok(read) if read > COMMAND_BYTES_MAX => Err(too_large(COMMAND_BYTES_MAX)),
        Ok(_) => Ok(bytes),
        Err(error) => Err(Failure::new(Code::FileUnreadable)
            .with("file", name)
            .with("reason", error)),
    }
}

fn text(effect: &Effect) -> String {
    match effect {
        Effect::Written(written) => match written.replaced {
            Some(replaced) => format!("version {} (before: {replaced})", written.version),
            None => format!("version {} (new key)", written.version),
        },
        Effect::Differs(Some(version)) => format!("not written: the key has version {version}"),
        Effect::Differs(None) => "not written: the key has no value".to_owned(),
    }
}
