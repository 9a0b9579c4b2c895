//! Converts the `--options` arguments of a command line into the encoded options of a state machine.
//!
//! The arguments are either `NAME=VALUE` pairs or a single file. Pairs work for the built-in machines, and for
//! *described* machines, which have a JSON schema. A described machine also accepts a TOML or JSON file. Other machines
//! need a file that contains the encoded bytes.

use super::described_options;
use crate::terminal::{Console, decode_text, exact_size, refused};
use margay_client::input::size;
use margay_client::input::{TEXT_BYTES_MAX, read_file};
use margay_engine::codes::{Code, Failure};
use margay_json::Catalog;
use margay_resources::options::{NamedOption, Unit, named_options, options_bytes};
use std::ffi::{OsStr, OsString};
use std::path::Path;

/// The options that the user has given, in the encoding of their state machine.
#[derive(Debug, Default)]
pub(super) struct EncodedOptions {
    /// The encoded options. Empty if the user has given none.
    pub(super) bytes: Vec<u8>,
    /// The machine version whose schema was used to encode the options, for `check` to compare. `None` if no schema was
    /// used. It is also `None` for any file given to a built-in machine.
    version: Option<u32>,
    /// A warning that a file looks like text, but was taken as encoded bytes.
    warning: Option<String>,
}

impl EncodedOptions {
    /// Checks that the options were encoded for `version`, the version of the state machine that the keyspace runs.
    /// Another version might decode the bytes differently. Also prints the warning, if there is one.
    pub(super) fn check(&self, console: &Console, version: u32) -> Result<(), Failure> {
        self.warning.iter().for_each(|it| console.warn(it));
        let Some(encoded_for) = self.version.filter(|it| *it != version) else {
            return Ok(());
        };
        let reason = format!(
            "this binary writes the options of version {encoded_for}, \
             but the keyspace would begin with, or has, {version}"
        );
        Err(refused::because(reason)
            .remedy("use the binary of that version, or first: margay upgrade finalize"))
    }
}

/// Encodes the `--options` arguments in `typed`. With `NAME=VALUE` pairs, an option that is not named keeps its value
/// from `base`, which holds the previous encoded options. If `base` is empty, the option gets its default.
///
/// # Errors
/// Fails if the arguments are malformed or not valid for the machine, or if the file cannot be read. For an unknown
/// option, the failure lists the valid options.
pub(super) fn read(
    catalog: &Catalog,
    machine: &str,
    base: &[u8],
    typed: &[OsString],
) -> Result<EncodedOptions, Failure> {
    let pairs: Option<Vec<(&str, &str)>> = typed.iter().map(|it| name_and_value(it)).collect();
    match (typed, pairs) {
        ([], _) => Ok(EncodedOptions::default()),
        // A file name may look like `NAME=VALUE`. An existing file takes precedence.
        ([file], Some(_)) if Path::new(file).is_file() => encode_file(catalog, machine, file),
        (_, Some(pairs)) => encode_pairs(catalog, machine, base, &pairs).map_err(|failure| {
            match pairs
                .iter()
                .any(|(_, value)| value.contains(',') && value.contains('='))
            {
                true => failure.remedy("repeat --options for each option"),
                false => failure,
            }
        }),
        ([file], None) => encode_file(catalog, machine, file),
        (_, None) => Err(Failure::new(Code::ValueRefused)
            .with("--options", typed.join(OsStr::new(" ")).to_string_lossy())
            .with(
                "reason",
                "give one file with all options, or each option as NAME=VALUE",
            )),
    }
}

/// Reads the options from `file`. TOML or JSON is encoded if the machine is described. Other content is taken as
/// encoded bytes.
fn encode_file(catalog: &Catalog, machine: &str, file: &OsStr) -> Result<EncodedOptions, Failure> {
    let bytes = read_file(file, TEXT_BYTES_MAX).map_err(|error| {
        let failure = Failure::new(Code::FileUnreadable).with("file", file.to_string_lossy());
        match file.as_encoded_bytes().starts_with(b"{") {
            true => failure.with("reason", "--options reads JSON only from a file"),
            false => failure.with("reason", error),
        }
        .remedy("write an option as NAME=VALUE, such as state_bytes_max=64MiB")
    })?;
    let description = catalog.get(machine);
    if let Some(description) = &description
        && let Some(bytes) = described_options::encode_file(description, Path::new(file), &bytes)?
    {
        let version = catalog.is_own(machine).then_some(description.version());
        return Ok(EncodedOptions {
            bytes,
            version,
            warning: None,
        });
    }
    let is_text = |text: String| {
        text.chars()
            .all(|it| it.is_ascii_graphic() || it.is_whitespace())
    };
    let looks_like_text = !file.as_encoded_bytes().ends_with(b".bin")
        && !bytes.is_empty()
        && decode_text(&bytes).is_some_and(is_text);
    let why = match description {
        Some(_) => "it is neither TOML nor JSON".to_owned(),
        None => format!("this binary has no description of `{machine}`"),
    };
    let warning = format!(
        "warning: {} looks like text, but is taken as encoded bytes: {why}",
        file.display()
    );
    Ok(EncodedOptions {
        bytes,
        version: None,
        warning: looks_like_text.then_some(warning),
    })
}

/// Encodes `NAME=VALUE` pairs. A custom machine takes precedence over a built-in machine of the same name.
fn encode_pairs(
    catalog: &Catalog,
    machine: &str,
    base: &[u8],
    typed: &[(&str, &str)],
) -> Result<EncodedOptions, Failure> {
    for (at, (name, _)) in typed.iter().enumerate() {
        if typed[..at].iter().any(|(before, _)| before == name) {
            return Err(refused(name, "it is given twice".to_owned()));
        }
    }
    let is_custom = catalog.is_own(machine);
    let built_in = named_options(machine, base).filter(|_| !is_custom);
    let (bytes, version) = match (built_in, catalog.get(machine)) {
        (Some(options), _) => (encode_built_in(machine, options, typed)?, None),
        (None, Some(it)) => (
            described_options::encode_pairs(&it, base, typed)?,
            Some(it.version()),
        ),
        (None, None) => {
            let reason = format!("this binary has no description of the machine `{machine}`");
            return Err(refused(typed[0].0, reason)
                .remedy("use the binary of its servers, with `described by margay_json;` in the machine, or")
                .remedy("--options FILE   takes the options as the machine's own codec encodes them"));
        }
    };
    Ok(EncodedOptions {
        bytes,
        version,
        warning: None,
    })
}

fn refused(name: &str, reason: String) -> Failure {
    Failure::new(Code::ValueRefused)
        .with("option", name)
        .with("reason", reason)
}

/// Splits `NAME=VALUE`. Returns `None` unless the name consists of ASCII letters, digits, `_` and `-`. That excludes
/// paths such as `./a=b`.
fn name_and_value(typed: &OsStr) -> Option<(&str, &str)> {
    let (name, value) = typed.to_str()?.split_once('=')?;
    let (name, value) = match name.trim_end() {
        trimmed if trimmed != name => (trimmed, value.trim_start()),
        _ => (name, value),
    };
    let is_name = |character: char| character.is_ascii_alphanumeric() || "_-".contains(character);
    name.chars().all(is_name).then_some((name, value))
}

/// Encodes the options of a built-in machine. `options` holds the values to start from. An option that counts bytes
/// accepts a size such as `64MiB`.
fn encode_built_in(
    machine: &str,
    mut options: Vec<NamedOption>,
    typed: &[(&str, &str)],
) -> Result<Vec<u8>, Failure> {
    let valid_options = option_list(machine, &options);
    for (name, value) in typed {
        let Some(option) = options.iter_mut().find(|option| option.name == *name) else {
            let reason = format!("the machine `{machine}` has no such option");
            return Err(refused(name, reason).remedy(valid_options));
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

/// Returns advice for an error message that lists the options of a built-in machine.
fn option_list(machine: &str, options: &[NamedOption]) -> String {
    let lines: Vec<String> = options
        .iter()
        .map(|option| {
            let (name, value, about) = (option.name, format_value(option), option.about);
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

/// Formats the value of an option in a form that `--options` accepts.
pub(super) fn format_value(option: &NamedOption) -> String {
    match option.unit {
        Unit::Bytes if option.is_count() => option.value.to_string(),
        Unit::Bytes => exact_size(option.value),
    }
}

/// Returns the size limit of one group's state, as set by the encoded options in `bytes`. Returns `None` unless
/// `machine` is a built-in machine with such a limit.
pub(super) fn limit_bytes(machine: &str, bytes: &[u8]) -> Option<u64> {
    let is_limit =
        |it: &NamedOption| matches!(it.name, "state_bytes_max" | "bytes_max" | "queue_bytes_max");
    named_options(machine, bytes)?
        .into_iter()
        .find(is_limit)
        .map(|it| it.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(machine: &str, typed: &[&str]) -> Result<Vec<u8>, String> {
        let typed: Vec<OsString> = typed.iter().map(Into::into).collect();
        let encoded = super::read(&Catalog::default(), machine, &[], &typed);
        encoded.map(|it| it.bytes).map_err(|it| it.to_string())
    }

    #[test]
    fn a_size_is_accepted_with_or_without_a_unit() {
        assert_eq!(read("map", &[]), Ok(Vec::new()));
        let mebibytes = read("map", &["state_bytes_max=64MiB"]);
        assert_eq!(mebibytes, Ok(b"\x80\x80\x80\x20".to_vec()));
        assert_eq!(mebibytes, read("map", &["state_bytes_max=67108864"]));
    }

    #[test]
    fn a_file_named_like_a_pair_is_read_as_a_file() {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let file = folder.path().join("size=1");
        std::fs::write(&file, "bytes").expect("it is writable");
        let file = file.to_str().expect("it is text");
        assert_eq!(read("counter", &[file]), Ok(b"bytes".to_vec()));
    }

    #[test]
    fn invalid_options_are_refused_with_advice() {
        for (machine, typed, expected) in [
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
            assert!(refused.contains(expected), "{typed:?}: {refused}");
        }
    }
}
