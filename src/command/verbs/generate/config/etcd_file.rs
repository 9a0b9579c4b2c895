//! Reads the settings of etcd: a file of `ETCD_*` variables, or its YAML.

use std::collections::BTreeMap;
use yaml_rust2::{Yaml, YamlLoader};

/// Each value, by the name of its flag without the dashes. Empty values are left out, as etcd does.
pub(super) type Flags = BTreeMap<String, String>;

const PREFIX: &str = "ETCD_";

/// # Errors
/// What is wrong with the file.
pub(super) fn read(bytes: &[u8]) -> Result<Flags, String> {
    if bytes.contains(&0) {
        return Err(
            "it is no text in UTF-8; if it is UTF-16, `iconv -f UTF-16 -t UTF-8` converts it"
                .to_owned(),
        );
    }
    // A comment in another encoding does no harm.
    let text = String::from_utf8_lossy(bytes)
        .replace("\r\n", "\n")
        .replace('\r', "\n");
    let text = text.trim_start_matches('\u{feff}');
    let has_variables = text.lines().filter_map(assignment).any(|(name, value)| {
        name.starts_with(PREFIX)
            || value.contains("--")
            || (name == "Environment" && value.contains(PREFIX))
    });
    let mut flags = if has_variables {
        variables(text)?
    } else {
        yaml(text)?
    };
    flags.retain(|_, value| !value.is_empty());
    // Debian's file has only comments, and stands for the defaults.
    match flags.is_empty() && !text.contains(PREFIX) {
        true => Err(
            "it has no settings: neither ETCD_* variables nor the YAML of --config-file".to_owned(),
        ),
        false => Ok(flags),
    }
}

fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim().trim_start_matches("export").trim_start();
    let is_name = name
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || it == '_');
    is_name.then_some((name, value))
}

fn variables(text: &str) -> Result<Flags, String> {
    let mut flags = Flags::new();
    let mut add = |name: &str, value: &str| match name.strip_prefix(PREFIX) {
        Some(name) => {
            _ = flags.insert(
                name.to_lowercase().replace('_', "-"),
                value.trim().to_owned(),
            )
        }
        // Such as DAEMON_ARGS: it is kept, so that its flags are not lost in silence.
        None if value.contains("--") => _ = flags.insert(name.to_owned(), value.to_owned()),
        None => {}
    };
    for (name, value) in text.replace("\\\n", "").lines().filter_map(assignment) {
        let words = shlex::split(value)
            .ok_or_else(|| format!("the value of {name} has a quote that is not closed"))?;
        match name {
            "Environment" => words
                .iter()
                .filter_map(|it| it.split_once('='))
                .for_each(|it| add(it.0, it.1)),
            _ => add(name, &words.join(" ")),
        }
    }
    Ok(flags)
}

fn yaml(text: &str) -> Result<Flags, String> {
    let documents = YamlLoader::load_from_str(text);
    let documents = documents
        .map_err(|error| format!("it has no ETCD_* variables, and is no YAML: {error}"))?;
    let mut flags = Flags::new();
    for (key, value) in documents.iter().flat_map(entries) {
        let prefix = match key {
            "kind" | "apiVersion" => {
                return Err("it is an object of Kubernetes, not the settings of etcd".to_owned());
            }
            "client-transport-security" => "",
            "peer-transport-security" => "peer-",
            _ => {
                flags.insert(key.to_owned(), scalar(value));
                continue;
            }
        };
        flags.extend(entries(value).map(|(key, value)| (format!("{prefix}{key}"), scalar(value))));
    }
    Ok(flags)
}

fn entries(map: &Yaml) -> impl Iterator<Item = (&str, &Yaml)> {
    let all = map.as_hash().into_iter().flatten();
    all.filter_map(|(key, value)| Some((key.as_str()?, value)))
}

fn scalar(value: &Yaml) -> String {
    match value {
        Yaml::String(text) | Yaml::Real(text) => text.trim().to_owned(),
        Yaml::Integer(number) => number.to_string(),
        Yaml::Boolean(truth) => truth.to_string(),
        Yaml::Array(all) => Vec::from_iter(all.iter().map(scalar)).join(","),
        Yaml::Hash(_) => "..".to_owned(),
        Yaml::Alias(_) | Yaml::Null | Yaml::BadValue => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_the_same_however_it_was_saved() {
        let clean =
            read(b"ETCD_NAME=a\nETCD_CERT_FILE=/x/a.crt\nETCD_PEER_AUTO_TLS=true\n").unwrap();
        assert_eq!(
            Vec::from_iter(clean.keys()),
            ["cert-file", "name", "peer-auto-tls"]
        );
        for saved in [
            "\u{feff}# etcd's\r\nexport ETCD_NAME=\"a\" # first\r\n#ETCD_DEBUG=true\r\n\r\n\
             ETCD_CERT_FILE = '/x/a.crt'\r\nETCD_PEER_AUTO_TLS=\\\r\ntrue\r\nETCD_CORS=\r\nETCDCTL_API=3",
            "[Service]\nEnvironment=\"ETCD_NAME=a\" ETCD_CERT_FILE=/x/a.crt\nEnvironment=ETCD_PEER_AUTO_TLS=true\n",
            "# ETCD_NAME=b\r\nname: 'a'\r\nwal-dir:\r\nclient-transport-security:\r\n  cert-file: /x/a.crt\r\n\
             peer-transport-security: {auto-tls: true}\r\n",
        ] {
            assert_eq!(read(saved.as_bytes()).as_ref(), Ok(&clean), "{saved}");
        }
        assert_eq!(read(b"# ETCD_NAME=a\n"), Ok(Flags::new()));
        for wrong in [
            "",
            "# only\n",
            "ETCD_NAME=\"a\n",
            "a: [",
            "kind: Pod",
            "E\0T\0",
        ] {
            assert!(read(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
