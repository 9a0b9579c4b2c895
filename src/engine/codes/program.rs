//! Puts the name of this program into the commands that messages suggest to the user.
//!
//! The messages spell commands as `margay ...`. But an application can build its own server binary under another name,
//! and the suggested commands must then use that name.

use std::ffi::OsStr;
use std::path::Path;
use std::sync::OnceLock;

/// The name of the program in the texts of this crate.
const DEFAULT_NAME: &str = "margay";

/// The name that the program was started with (`argv[0]`). Until it is set, texts stay unchanged.
static STARTED_AS: OnceLock<String> = OnceLock::new();

/// Stores the name that the program was started with (`argv[0]`). Only the first call has an effect.
pub fn set_started_as(name: &OsStr) {
    // A process has one command line, so a second call can be ignored.
    let _ = STARTED_AS.set(name.to_string_lossy().into_owned());
}

fn started_as() -> &'static str {
    STARTED_AS.get().map_or(DEFAULT_NAME, String::as_str)
}

/// Returns `text` with the `margay` of each command replaced by `argv[0]`, including any directory.
pub fn rename_commands(text: &str) -> String {
    renamed(text, started_as())
}

/// Returns `text` with the `margay` of each command replaced by the program's file name, without its directory.
pub fn short_commands(text: &str) -> String {
    renamed(text, name())
}

/// Returns the file name of the program, without its directory.
pub fn name() -> &'static str {
    let name = Path::new(started_as()).file_name().and_then(OsStr::to_str);
    name.unwrap_or(DEFAULT_NAME)
}

/// Returns `text` with the `margay` of each command replaced by `name`.
fn renamed(text: &str, name: &str) -> String {
    let mut renamed = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(DEFAULT_NAME) {
        renamed += before;
        // `margay` counts as a command only if it starts a word and a space follows. This leaves paths such as
        // `/margay/data` unchanged.
        let previous = renamed.chars().next_back();
        let starts_word =
            previous.is_none_or(|previous| previous.is_whitespace() || previous == '`');
        let is_command = starts_word && after.starts_with(' ');
        renamed += if is_command { name } else { DEFAULT_NAME };
        rest = after;
    }
    renamed + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_renamed_but_paths_are_not() {
        for (written, expected) in [
            ("margay status   shows it", "./visits status   shows it"),
            ("see `margay health`", "see `./visits health`"),
            ("do:\n  margay dev", "do:\n  ./visits dev"),
            (
                "margay run --data /margay/margay n1",
                "./visits run --data /margay/margay n1",
            ),
            (
                "in margay-dev-1 or margay.toml",
                "in margay-dev-1 or margay.toml",
            ),
        ] {
            assert_eq!(renamed(written, "./visits"), expected);
        }
    }
}
