//! Reads the settings of etcd from a file of `ETCD_*` variables, or from the YAML file that etcd takes with
//! `--config-file`.
//!
//! A file is refused unless it can be parsed completely, because a missed setting would silently get etcd's default.
//! For example, an etcd with TLS on a public address could be replaced by a Margay proxy without TLS on 127.0.0.1.

use super::draft::Severity;
use super::etcd_variables::{self, PREFIX, Settings};
use super::pasting::pasting_mistake;
use std::collections::{BTreeMap, BTreeSet};
use yaml_rust2::{Yaml, YamlLoader};

/// The settings of etcd, keyed by the name of the flag without its leading dashes. Empty values are omitted, because
/// etcd ignores them.
pub(super) type Flags = BTreeMap<String, String>;

/// The advice that is printed when the file of `--from-etcd` is refused.
pub(super) const REMEDY: &str = "give the YAML of etcd's --config-file, or a file with all settings of the member as \
    lines like ETCD_LISTEN_CLIENT_URLS=https://10.0.0.1:2379; write a flag such as --cert-file=X as ETCD_CERT_FILE=X";

/// The prefixes of etcd's setting names, separated by spaces. A file with a matching key is taken to be a configuration
/// of etcd.
const KEY_PREFIXES: &str = "advertise-client- auth-token auto-compaction- auto-tls backend-b bcrypt-cost cert-file \
    cipher-suites client-c config-file cors data-dir discovery election-timeout enable-grpc- enable-pprof enable-v2 \
    experimental- feature-gates force-new-cluster grpc-keepalive- heartbeat-interval host-whitelist initial- key-file \
    listen-client- listen-metrics- listen-peer- log-outputs max-concurrent-streams max-request-bytes max-snapshots \
    max-txn-ops max-wals peer- pre-vote quota-backend-bytes snapshot-c strict-reconfig-check tls-m trusted-ca-file \
    wal-dir watch-progress-";

/// The sections of etcd's YAML, as `(section, flag prefix)`. For example, the key `cert-file` in
/// `peer-transport-security` stands for the flag `peer-cert-file`.
const SECTIONS: [(&str, &str); 4] = [
    ("client-transport-security", ""),
    ("peer-transport-security", "peer-"),
    ("discovery-config", "discovery-"),
    ("socket-options", "socket-"),
];

/// The keys that etcd reads in the two `*-transport-security` sections of its YAML, and ignores at the top level.
const TLS_KEYS: [&str; 10] = [
    "allowed-cn",
    "allowed-hostname",
    "auto-tls",
    "cert-file",
    "client-cert-auth",
    "client-cert-file",
    "client-key-file",
    "key-file",
    "skip-client-san-verification",
    "trusted-ca-file",
];

/// Returns the note for a variable that etcd does not read. If the name resembles a setting of etcd, the note has the
/// highest severity: a start script may pass the value on to etcd, and the translation would then lack that setting.
pub(super) fn ignored_variable_note(name: &str) -> (Severity, String) {
    let key = name.to_lowercase().replace('_', "-");
    let key = key.strip_prefix("etcd-").unwrap_or(&key);
    let text = format!("{name} is ignored, because etcd reads only ETCD_* in capitals");
    if !has_key_prefix(key) {
        return (Severity::Remark, text);
    }
    let suffix = key.to_uppercase().replace('-', "_");
    (
        Severity::Access,
        format!("{text}; if a script passes it to etcd, write {PREFIX}{suffix}"),
    )
}

fn has_key_prefix(key: &str) -> bool {
    KEY_PREFIXES.split(' ').any(|it| key.starts_with(it))
}

/// Parses a file of variables or of YAML into the settings of etcd.
///
/// # Errors
/// Returns a description of what is wrong with the file.
pub(super) fn read(bytes: &[u8]) -> Result<Settings, String> {
    // Invalid bytes are accepted, because a comment in another encoding does no harm.
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    if text.contains('\0') {
        return Err(
            "it is binary, or UTF-16 without a byte order mark: save it as UTF-8".to_owned(),
        );
    }
    let text = &text.replace("\r\n", "\n").replace('\r', "\n");
    let has_variables = etcd_variables::has_assignment(text);
    let mut settings = match has_variables {
        true => etcd_variables::read(text)?,
        false => Settings {
            flags: parse_yaml(text)?,
            ..Settings::default()
        },
    };
    let flags = &mut settings.flags;
    flags.retain(|_, value| !value.is_empty());
    // Many other programs have a key `name` in their YAML too. So in YAML, `name` counts as a sign of etcd only if it
    // is the only key.
    let is_etcd_key = |key: &String| {
        (key == "name" && (has_variables || flags.len() == 1)) || has_key_prefix(key)
    };
    match flags.keys().any(is_etcd_key) {
        true => Ok(settings),
        false => Err(
            "it sets no key of etcd; if etcd really runs with its defaults, add \
                      ETCD_LISTEN_CLIENT_URLS=http://localhost:2379 to a copy"
                .to_owned(),
        ),
    }
}

/// Parses etcd's YAML, and flattens its sections into flags.
fn parse_yaml(text: &str) -> Result<Flags, String> {
    // YAML does not treat a no-break space as indentation, so a key that is indented with one would silently leave its
    // section. Refuse such characters, and other artefacts of copy and paste.
    for (number, line) in (1..).zip(text.lines()) {
        if let Some(mistake) = pasting_mistake(line) {
            return Err(format!("line {number}: {mistake}"));
        }
    }
    let mut documents = YamlLoader::load_from_str(text)
        .map_err(|error| format!("it has no ETCD_* variables, and is no YAML: {error}"))?;
    documents.retain(|it| !matches!(it, Yaml::Null | Yaml::BadValue));
    let document = match &documents[..] {
        [] => return Ok(Flags::new()),
        [document] => document,
        _ => return Err("it has several YAML documents, and etcd reads only one".to_owned()),
    };
    let entries = entries("it", document)?;
    if let Some(reason) = entries.iter().find_map(|(key, _)| other_kind_of_file(key)) {
        return Err(reason);
    }
    let mut flags = Flags::new();
    // etcd reads its YAML through Go's JSON decoder, which ignores the case of keys.
    for (key, value) in entries {
        let key = &key.to_ascii_lowercase();
        let Some((_, prefix)) = SECTIONS.iter().find(|(name, _)| name == key) else {
            reject_ignored_key(key)?;
            flags.insert(key.to_owned(), flag_value(key, value)?);
            continue;
        };
        for (inner, value) in self::entries(&format!("`{key}`"), value)? {
            let (name, value) = (inner.to_ascii_lowercase(), flag_value(inner, value)?);
            // Only `client-transport-security` has an empty prefix. Accept only `TLS_KEYS` there, because any other key
            // would be mistaken for the top-level key of the same name.
            if !prefix.is_empty() || TLS_KEYS.contains(&name.as_str()) {
                flags.insert(
                    format!("{prefix}{}", name.trim_start_matches(prefix)),
                    value,
                );
            } else if !value.is_empty() {
                return Err(format!(
                    "etcd 3.4 and later ignore `{inner}` under `{key}`: correct, move or remove that key"
                ));
            }
        }
    }
    Ok(flags)
}

/// Fails if `key` is the name of an etcd flag that etcd ignores at the top level of its YAML.
fn reject_ignored_key(key: &str) -> Result<(), String> {
    let (side, inner) = key
        .strip_prefix("peer-")
        .map_or(("client", key), |it| ("peer", it));
    let advice = match key {
        "config-file" => "remove it".to_owned(),
        _ if TLS_KEYS.contains(&inner) => {
            format!("remove it, or write `{inner}` under `{side}-transport-security`")
        }
        _ => return Ok(()),
    };
    Err(format!("etcd ignores `{key}` at the top level: {advice}"))
}

/// Returns an error message if this top-level key shows that the file is not etcd's YAML, but for example a Kubernetes
/// manifest or a Compose file.
fn other_kind_of_file(key: &str) -> Option<String> {
    let reason = match key {
        "kind" | "apiVersion" => {
            "it is an object of Kubernetes; copy the flags and variables of its container into a file of variables"
        }
        "services" => {
            "it is a Compose file; copy the `environment` and `command` of its service into a file of variables"
        }
        "postgresql" | "restapi" => "it has the settings of Patroni, which is a client of etcd",
        _ if key.starts_with(PREFIX) => {
            return Some(format!("`{key}:` is no assignment: write {key}=VALUE"));
        }
        _ => return None,
    };
    Some(reason.to_owned())
}

/// Returns the keys and values of a mapping. `subject` names the mapping in an error.
fn entries<'a>(subject: &str, map: &'a Yaml) -> Result<Vec<(&'a str, &'a Yaml)>, String> {
    let with_str_key = |(key, value): (&'a Yaml, &'a Yaml)| Some((key.as_str()?, value));
    if map.is_null() {
        return Ok(Vec::new());
    }
    let entries = map
        .as_hash()
        .and_then(|it| it.iter().map(with_str_key).collect());
    let entries: Vec<(&str, &Yaml)> = entries.ok_or_else(|| {
        format!("{subject} has neither ETCD_* variables nor lines of the form `key: value`")
    })?;
    let mut seen = BTreeSet::new();
    if let Some((key, _)) = entries
        .iter()
        .find(|(key, _)| !seen.insert(key.to_ascii_lowercase()))
    {
        return Err(format!(
            "{subject} has `{key}` twice, in different cases: keep one"
        ));
    }
    Ok(entries)
}

/// Converts the YAML value of `key` into the text of a flag. The items of a list are joined with commas.
fn flag_value(key: &str, value: &Yaml) -> Result<String, String> {
    Ok(match value {
        Yaml::String(text) | Yaml::Real(text) => text.trim().to_owned(),
        Yaml::Integer(number) => number.to_string(),
        Yaml::Boolean(truth) => truth.to_string(),
        Yaml::Null => String::new(),
        Yaml::Array(all) => {
            let all: Result<Vec<String>, String> =
                all.iter().map(|it| flag_value(key, it)).collect();
            all?.join(",")
        }
        Yaml::Hash(_) => {
            return Err(format!(
                "`{key}` is a section or a template, and etcd's YAML has no such section"
            ));
        }
        Yaml::Alias(_) | Yaml::BadValue => {
            return Err(format!("the value of `{key}` cannot be read"));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_parses_the_same_however_it_was_saved() {
        let clean = read(b"ETCD_NAME=a\nETCD_CERT_FILE=/x/a.crt\nETCD_PEER_AUTO_TLS=true\n")
            .unwrap()
            .flags;
        assert_eq!(
            Vec::from_iter(clean.keys()),
            ["cert-file", "name", "peer-auto-tls"]
        );
        for saved in [
            "\u{feff}# etcd's\r\nexport ETCD_NAME=\"a\" # first\r\n#ETCD_DEBUG=true\r\n\r\n\
             ETCD_CERT_FILE = '/x/a.crt'\r\nETCD_PEER_AUTO_TLS=\\\r\ntrue\r\nETCD_CORS=\r\nETCDCTL_API=3",
            "[Service]\nEnvironment=\"ETCD_NAME=a\" ETCD_CERT_FILE=/x/a.crt\nEnvironment=ETCD_PEER_AUTO_TLS=true\n",
            "export ETCD_NAME=a ETCD_CORS= ETCD_CERT_FILE=/x/a.crt \\\n  ETCD_PEER_AUTO_TLS=true\n",
            "set -a\ndeclare -x ETCD_NAME=\"a\"\n[member]\n# or: \\\nETCD_CERT_FILE=/x/a.crt\n\
             ETCD_PEER_AUTO_TLS=true\nexport ETCD_PEER_AUTO_TLS\n",
            "[Unit]\nDescription=etcd's unit\n[Service]\nEnvironment=ETCD_DEBUG=true\nEnvironment=\n; a comment\n\
             Environment=ETCD_NAME=a\\\n# a comment\nETCD_CERT_FILE=/x/a.crt ETCD_PEER_AUTO_TLS=true\n\
             ExecStartPre=/bin/mkdir \\\n  -p /x\nExecStart=/usr/bin/etcd $DAEMON_ARGS\n",
            "Name: a\nClient-Transport-Security:\n  Cert-File: /x/a.crt\npeer-transport-security: {Auto-TLS: true}\n",
            "# ETCD_NAME=b\r\nname: 'a'\r\nwal-dir:\r\nclient-transport-security:\r\n  cert-file: /x/a.crt\r\n\
             peer-transport-security: {auto-tls: true}\r\n",
        ] {
            assert_eq!(
                read(saved.as_bytes()).map(|it| it.flags).as_ref(),
                Ok(&clean),
                "{saved}"
            );
        }
    }

    #[test]
    fn a_list_may_continue_across_spaces_and_lines() {
        for saved in [
            "ETCD_CORS=\"a=1,\n  b=2\"",
            "ETCD_CORS=a=1, b=2",
            "ETCD_CORS='a=1,'\\\nb=2",
        ] {
            let flags = read(saved.as_bytes()).unwrap().flags;
            let items = Vec::from_iter(flags["cors"].split(',').map(str::trim));
            assert_eq!(items, ["a=1", "b=2"], "{saved}");
        }
    }

    #[test]
    fn a_file_that_is_not_understood_completely_is_refused_with_the_cause() {
        for (wrong, cause) in [
            ("", "no key of etcd"),
            ("# ETCD_NAME=a\n", "no key of etcd"),
            ("ETCD_VERSION=3.5\nETCDCTL_API=3", "no key of etcd"),
            ("name: chart\nversion: 1", "no key of etcd"),
            ("E\0T\0", "UTF-16"),
            ("ETCD_NAME=\"a\n", "quote"),
            (
                "ETCD_NAME=\"a\nETCD_CERT_FILE=\"/a.crt\n",
                "line 1: a quote",
            ),
            ("ETCD_NAME=a\n\n. /etc/more", "line 3: `. /etc/more`"),
            ("ETCD_NAME=a\nexec etcd --listen-client-urls=x", "line 2"),
            ("ETCD_NAME=a etcd", "without quotes"),
            (
                "ETCD_NAME=a\nETCD_OPTS='-cert-file /a'",
                "ETCD_OPTS has flags",
            ),
            ("ETCD_NAME=a\nETCD_CERT_FILE: /a", "line 2"),
            ("ETCD_NAME: a", "ETCD_NAME=VALUE"),
            ("ETCD_NAME\u{a0}=a", "no-break space"),
            ("```sh\nETCD_NAME=a\n```", "Markdown"),
            (
                "[Service]\nEnvironment=ETCD_NAME=a\nEnvironmentFile=-/etc/e",
                "from /etc/e",
            ),
            (
                "[Service]\nEnvironment=ETCD_NAME=a\nExecStart=/bin/etcd -cert-file /a",
                "ExecStart",
            ),
            (
                "[Service]\nEnvironment=ETCD_NAME=a\nExecStart=/opt/start.sh",
                "ExecStart",
            ),
            ("[Service]\nEnvironment=ETCD_NAME=a b", "`b`"),
            ("#!/bin/sh\netcd --name a", "neither"),
            ("a: [", "no YAML"),
            ("name: a\n---\nname: b", "several"),
            ("kind: Pod", "Kubernetes"),
            (
                "services:\n  etcd:\n    environment:\n      - ETCD_NAME=a",
                "Compose",
            ),
            ("name: a\netcd3: {hosts: a}\npostgresql: {}", "Patroni"),
            ("data-dir: /a\ntls: {cert-file: /a}", "`tls` is a section"),
            (
                "name: a\nclient-transport-security:\n\u{a0}\u{a0}cert-file: /a",
                "line 3",
            ),
        ] {
            let reason = read(wrong.as_bytes()).unwrap_err();
            assert!(reason.contains(cause), "{wrong}: {reason}");
        }
    }
}
