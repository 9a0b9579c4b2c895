//! The options of a machine on the command line: by name for the machines that come with Margay, and as a file for
//! others.

use crate::codes::{Code, Failure};
use crate::command::terminal::exact_size;
use margay_client::input::size;
use margay_resources::options::{NamedOption, Unit, named_options, options_bytes};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::Path;

/// Encodes the options that the user typed. Without options, the result is empty.
///
/// # Errors
/// The option or value that does not exist, with the valid ones. Or that the file cannot be read.
pub(super) fn bytes(machine: &str, typed: &[OsString]) -> Result<Vec<u8>, Failure> {
    let named: Option<Vec<(&str, &str)>> = typed.iter().map(|it| name_and_value(it)).collect();
    match (typed, named) {
        ([], _) => Ok(Vec::new()),
        // The name of a file may look like an option with its value.
        ([file], Some(_)) if Path::new(file).is_file() => read(file),
        (_, Some(named)) => bytes_of(machine, &named),
        ([file], None) => read(file),
        (_, None) => Err(Failure::new(Code::ValueRefused)
            .with("--options", typed.join(OsStr::new(" ")).to_string_lossy())
            .with(
                "reason",
                "give one file with all options, or each option as NAME=VALUE",
            )),
    }
}

fn read(file: &OsStr) -> Result<Vec<u8>, Failure> {
    fs::read(file).map_err(|error| {
        Failure::new(Code::FileUnreadable)
            .with("file", file.to_string_lossy())
            .with("reason", error)
            .remedy("write an option as NAME=VALUE, such as state_bytes_max=64MiB")
    })
}

/// Splits `NAME=VALUE`. A path may look the same, so text with a slash counts as a path.
fn name_and_value(typed: &OsStr) -> Option<(&str, &str)> {
    let (name, value) = typed.to_str()?.split_once('=')?;
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    name.chars().all(is_name).then_some((name, value))
}

fn bytes_of(machine: &str, typed: &[(&str, &str)]) -> Result<Vec<u8>, Failure> {
    let refused = |name: &str, reason: String| {
        Failure::new(Code::ValueRefused)
            .with("option", name)
            .with("reason", reason)
    };
    let Some(mut options) = named_options(machine, &[]) else {
        let (name, _) = typed[0];
        let reason =
            format!("only built-in machines have options with names, and `{machine}` is not one");
        return Err(refused(name, reason)
            .remedy("--options FILE   takes the options as the machine's own codec encodes them"));
    };
    let known = described(machine, &options);
    for (at, (name, value)) in typed.iter().enumerate() {
        if typed[..at].iter().any(|(before, _)| before == name) {
            return Err(refused(name, "it is given twice".to_owned()));
        }
        let Some(option) = options.iter_mut().find(|option| option.name == *name) else {
            let reason = format!("the machine `{machine}` has no such option");
            return Err(refused(name, reason).remedy(known));
        };
        option.value = match option.unit {
            Unit::Bytes if option.is_count() => value
                .parse()
                .map_err(|_| refused(name, format!("`{value}` is not a whole number")))?,
            Unit::Bytes => size(value).map_err(|reason| refused(name, reason))?,
        };
    }
    Ok(options_bytes(machine, &options))
}

fn described(machine: &str, options: &[NamedOption]) -> String {
    let lines: Vec<String> = options
        .iter()
        .map(|option| {
            let (name, value, about) = (option.name, shown(option), option.about);
            format!("{name}={value}   {about}")
        })
        .collect();
    if lines.is_empty() {
        return format!("leave --options out: `{machine}` has none");
    }
    format!(
        "the options of `{machine}`, with their defaults:\n{}",
        lines.join("\n")
    )
}

/// The value of an option, in the form in which it can be typed.
pub(super) fn shown(option: &NamedOption) -> String {
    match option.unit {
        Unit::Bytes if option.is_count() => option.value.to_string(),
        Unit::Bytes => exact_size(option.value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(machine: &str, typed: &[&str]) -> Result<Vec<u8>, String> {
        let typed: Vec<OsString> = typed.iter().map(Into::into).collect();
        bytes(machine, &typed).map_err(|failure| failure.to_string())
    }

    #[test]
    fn options_are_typed_by_name_with_their_unit() {
        assert_eq!(read("map", &[]), Ok(Vec::new()));
        let mebibytes = read("map", &["state_bytes_max=64MiB"]);
        assert_eq!(mebibytes, Ok(b"\x80\x80\x80\x20".to_vec()));
        assert_eq!(mebibytes, read("map", &["state_bytes_max=67108864"]));
    }

    #[test]
    fn a_file_is_read_whatever_it_is_called() {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let file = folder.path().join("size=1");
        fs::write(&file, "bytes").expect("it is writable");
        assert_eq!(bytes("counter", &[file.into()]), Ok(b"bytes".to_vec()));
    }

    #[test]
    fn what_is_no_option_is_answered_with_those_that_there_are() {
        for (machine, typed, told) in [
            ("map", &["size=1"][..], "state_bytes_max=2GiB   most memory"),
            ("map", &["state_bytes_max=64M"], "64MiB"),
            ("map", &["state_bytes_max=1", "state_bytes_max=2"], "twice"),
            ("queue", &["size=1"], "tries_max=5   takes"),
            ("queue", &["tries_max=1KiB"], "not a whole number"),
            ("bench", &["size=1"], "leave --options out"),
            ("counter", &["size=1"], "--options FILE"),
            ("map", &["size"], "NAME=VALUE"),
            ("map", &["./a=b"], "./a=b"),
            ("map", &["a", "b=1"], "one file"),
        ] {
            let refused = read(machine, typed).expect_err("it makes no sense");
            assert!(refused.contains(told), "{typed:?}: {refused}");
        }
    }
}
