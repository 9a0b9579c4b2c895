//! Keys and values from a shell.

use super::{Run, margay, text};
use margay::testing::Cluster;
use margay_client::Options;
use margay_client::blocking::Client;
use margay_client::typed::Session;
use margay_resources::map::{Map, Put};
use serde_json::Value;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Stdio};
use std::time::Duration;

/// A cluster of one node, with a keyspace `kv`.
struct Shell(Cluster);

impl Shell {
    fn start() -> Self {
        let cluster = Cluster::of(env!("CARGO_BIN_EXE_margay"), 1);
        cluster.create_keyspace("kv", "map", 1);
        Self(cluster)
    }

    fn words<A: AsRef<OsStr>>(&self, arguments: &[A]) -> Vec<OsString> {
        let own = ["--timeout", "60s", "-e", &self.0.endpoints()].map(Into::into);
        let arguments = arguments.iter().map(|word| word.as_ref().to_owned());
        own.into_iter().chain(arguments).collect()
    }

    fn run<A: AsRef<OsStr>>(&self, arguments: &[A]) -> Run {
        margay(&self.words(arguments))
    }

    fn json<A: AsRef<OsStr>>(&self, arguments: &[A]) -> Value {
        let run = margay(&[&["-o".into(), "json".into()], &self.words(arguments)[..]].concat());
        serde_json::from_str(&run.stdout).unwrap_or_else(|error| panic!("{error}: {run:?}"))
    }

    /// Runs it with this standard input, and gives what it printed, byte by byte.
    fn piped<A: AsRef<OsStr>>(&self, arguments: &[A], input: &[u8]) -> Vec<u8> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_margay"));
        let command = command.args(self.words(arguments));
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().expect("the binary was built");
        let mut stdin = process.stdin.take().expect("it is piped");
        stdin.write_all(input).expect("it reads");
        drop(stdin);
        let output = process.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{output:?}");
        output.stdout
    }
}

#[test]
fn a_key_is_written_read_listed_and_deleted() {
    let shell = Shell::start();
    let run = shell.run(&["kv", "put", "kv", "greeting", "hello"]);
    assert!(run.succeeds().contains("new key"), "{run:?}");
    let run = shell.run(&["kv", "get", "kv", "greeting"]);
    assert_eq!(run.succeeds(), "hello", "not a byte more");
    shell.run(&["kv", "put", "kv", "count", "-5"]).succeeds();
    shell
        .run(&["kv", "put", "kv", "late", "--", "--x"])
        .succeeds();
    let listed = shell.run(&["kv", "list", "kv"]);
    let rows: Vec<Vec<&str>> = listed
        .succeeds()
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!(rows[0], ["KEY", "VERSION", "BYTES", "VALUE"]);
    let told: Vec<(&str, &str)> = rows[1..].iter().map(|row| (row[0], row[3])).collect();
    assert_eq!(
        told,
        [("count", "-5"), ("greeting", "hello"), ("late", "--x")]
    );

    let run = shell.run(&["kv", "delete", "kv", "greeting"]);
    assert!(run.succeeds().contains("deleted"), "{run:?}");
    let run = shell.run(&["kv", "delete", "kv", "greeting"]);
    assert!(run.succeeds().contains("nothing to delete"), "{run:?}");
    let gone = shell.run(&["kv", "get", "kv", "greeting"]);
    gone.fails_with(10, &["greeting"]);
    assert_eq!(gone.stdout, "", "a script gets no other value");
    let gone = shell.json(&["kv", "get", "kv", "greeting"]);
    assert_eq!(
        (&gone["value"], &gone["version"]),
        (&Value::Null, &Value::Null)
    );
}

#[test]
fn a_condition_that_does_not_hold_changes_nothing_and_exits_with_10() {
    let shell = Shell::start();
    let first = shell.json(&["kv", "put", "kv", "a", "1", "--if-version", "0"]);
    assert_eq!(first["written"], true);
    let version = first["version"].to_string();
    let run = shell.run(&["kv", "put", "kv", "a", "2", "--if-version", "0"]);
    assert_eq!(run.exit, 10, "{run:?}");
    assert!(
        run.stdout.contains(&format!("version {version}")),
        "{run:?}"
    );
    let second = shell.json(&["kv", "put", "kv", "a", "2", "--if-version", &version]);
    assert_eq!(
        (&second["written"], &second["replaced"]),
        (&true.into(), &first["version"])
    );
    let late = shell.json(&["kv", "put", "kv", "a", "3", "--if-version", &version]);
    assert_eq!(
        (&late["written"], &late["version"]),
        (&false.into(), &second["version"])
    );
    let run = shell.run(&["kv", "put", "kv", "none", "1", "--if-version", "7"]);
    assert_eq!(run.exit, 10, "{run:?}");
    assert!(run.stdout.contains("no value"), "{run:?}");
    assert_eq!(shell.run(&["kv", "get", "kv", "a"]).succeeds(), "2");
}

#[test]
fn a_key_is_deleted_only_with_the_version_that_was_read() {
    let shell = Shell::start();
    let delete =
        |version: &str| ["kv", "delete", "kv", "a", "--if-version", version].map(str::to_owned);
    let put = |value| shell.json(&["kv", "put", "kv", "a", value])["version"].clone();
    let (first, second) = (put("1"), put("2"));
    let late = shell.json(&delete(&first.to_string()));
    assert_eq!(
        (&late["deleted"], &late["version"]),
        (&false.into(), &second)
    );
    let run = shell.run(&delete(&first.to_string()));
    assert_eq!(run.exit, 10, "{run:?}");
    assert!(
        run.stdout.contains(&format!("has version {second}")),
        "{run:?}"
    );
    assert_eq!(shell.run(&["kv", "get", "kv", "a"]).succeeds(), "2");
    let done = shell.json(&delete(&second.to_string()));
    assert_eq!(
        (&done["deleted"], &done["version"]),
        (&true.into(), &second)
    );
    let run = shell.run(&delete(&second.to_string()));
    assert_eq!(run.exit, 10, "{run:?}");
    assert!(run.stdout.contains("no value"), "{run:?}");
    shell.run(&delete("0")).fails_with(2, &["--if-version"]);
}

#[test]
fn keys_and_values_are_any_bytes() {
    let shell = Shell::start();
    let all: Vec<u8> = (0..=255).collect();
    shell.piped(&["kv", "put", "kv", "all", "--file", "-"], &all);
    assert_eq!(shell.piped(&["kv", "get", "kv", "all"], b""), all);

    let key = OsStr::from_bytes(b"\xff \n");
    let put = ["kv", "put", "kv"].map(OsStr::new);
    shell
        .run(&[&put[..], &[key, OsStr::new("raw")]].concat())
        .succeeds();
    let run = shell.run(&["kv", "get", "kv", "--hex", "ff200a"]);
    assert_eq!(run.succeeds(), "726177");
    shell
        .run(&["kv", "put", "kv", "--hex", "00", "00fe"])
        .succeeds();
    let listed = shell.json(&["kv", "list", "kv"]);
    let listed = listed["keys"].as_array().expect("a list");
    assert_eq!(
        (&listed[0]["key"], &listed[0]["value"]),
        (&"\0".into(), &Value::Null)
    );
    assert_eq!(listed[0]["value_hex"], "00fe");
    assert_eq!(
        (&listed[2]["key"], &listed[2]["key_hex"]),
        (&Value::Null, &"ff200a".into())
    );
    let run = shell.run(&["kv", "list", "kv"]);
    assert!(run.succeeds().contains("\\xff \\n"), "{run:?}");
    shell
        .run(&["kv", "get", "kv", "--hex", "f"])
        .fails_with(3, &["two digits"]);
}

#[test]
fn what_is_printed_can_be_given_back() {
    let shell = Shell::start();
    for (key, value) in [
        ("C:\new", "line"),
        (r"C:\new", "backslash"),
        ("z ", "space"),
    ] {
        shell.run(&["kv", "put", "kv", key, value]).succeeds();
    }
    let listed = shell.run(&["kv", "list", "kv"]);
    for row in listed.succeeds().lines().skip(1) {
        let row: Vec<&str> = row.split_whitespace().collect();
        let found = shell.run(&["kv", "get", "kv", "--escaped", row[0]]);
        assert_eq!(found.succeeds(), row[3]);
    }
    let first = shell.run(&["kv", "list", "kv", "--limit", "1"]);
    first.fails_with(0, &[r#"--escaped --after="C:\\new""#]);

    shell
        .run(&["kv", "put", "kv", "--hex", "61", "00ff"])
        .succeeds();
    for (form, from, to) in [("--hex", "61", "62"), ("--escaped", "b", "c")] {
        let printed = shell.piped(&["kv", "get", "kv", form, from], b"");
        shell.piped(&["kv", "put", "kv", form, to, "--file", "-"], &printed);
    }
    assert_eq!(shell.piped(&["kv", "get", "kv", "c"], b""), b"\0\xff");

    shell
        .run(&["kv", "put", "kv", "dash", "-"])
        .fails_with(2, &["--file -"]);
    shell
        .run(&["kv", "put", "kv", "dash", "--", "-"])
        .succeeds();
    assert_eq!(shell.run(&["kv", "get", "kv", "dash"]).succeeds(), "-");
}

#[test]
fn an_error_is_one_object_for_programs() {
    let shell = Shell::start();
    for (words, code, reason) in [
        (&["kv", "get", "none", "a"][..], "M152", "no such keyspace"),
        (&["keyspace", "show", "none"], "M152", "no such keyspace"),
        (&["kv", "put", "kv", "a", "-"], "M129", "ambiguous"),
        (&["status", "--unknown"], "M129", "--unknown"),
    ] {
        let told = shell.json(words);
        assert_eq!(
            (&told["schema"], &told["error"]["code"]),
            (&1.into(), &code.into())
        );
        assert!(
            told["error"]["facts"]["reason"]
                .to_string()
                .contains(reason),
            "{told}"
        );
    }
    for spelling in ["-ojson", "-qo=json", "--output=json"] {
        let run = margay(&["--unknown", spelling]);
        assert!(run.exit == 2 && run.stdout.contains("M129"), "{run:?}");
    }
    let run = shell.run(&["-o", "json", "lock", "a", "--", "true"]);
    run.fails_with(5, &[r#"{"schema":1,"error":{"code":"M152""#]);
    assert_eq!(run.stdout, "", "it belongs to the command");
}

#[test]
fn the_limit_that_a_refusal_names_is_the_true_one() {
    let shell = Shell::start();
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it is writable");
    let file = folder.path().join("value");
    for (options, limit) in [(&["--if-version", "0"][..], 1_048_547), (&[], 1_048_548)] {
        let put = [&["kv", "put", "kv", "k", "--file", text(&file)], options].concat();
        fs::write(&file, vec![7; limit]).expect("it is writable");
        shell.run(&put).fails_with(5, &[&format!("{limit} bytes")]);
        fs::write(&file, vec![7; limit - 1]).expect("it is writable");
        shell.run(&put).succeeds();
    }
    assert_eq!(
        shell.json(&["kv", "list", "kv"])["keys"][0]["value_bytes"],
        1_048_547
    );
}

#[test]
fn a_large_value_comes_back_and_one_that_is_too_large_is_refused_by_its_size() {
    let shell = Shell::start();
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it is writable");
    let file = folder.path().join("value");
    let value: Vec<u8> = (0..1_040_000_u32).map(|at| (at % 251) as u8).collect();
    fs::write(&file, &value).expect("it is writable");
    let put = ["kv", "put", "kv", "large", "--file", text(&file)];
    shell.run(&put).succeeds();
    assert!(shell.piped(&["kv", "get", "kv", "large"], b"") == value);
    File::create(&file)
        .and_then(|file| file.set_len(2 << 20))
        .expect("it is writable");
    shell
        .run(&put)
        .fails_with(5, &["too large", "at most", "key and value"]);
    let endless = ["kv", "put", "kv", "endless", "--file", "/dev/zero"];
    shell.run(&endless).fails_with(5, &["too large"]);
    fs::remove_file(&file).expect("it was there");
    shell.run(&put).fails_with(3, &["M120", text(&file)]);
}

#[test]
fn keys_are_found_in_whichever_group_they_are() {
    let shell = Shell::start();
    for (keyspace, more) in [("wide", &["--spread"][..]), ("narrow", &[])] {
        let create = [
            "keyspace",
            "create",
            keyspace,
            "--machine",
            "map",
            "--groups",
            "4",
        ];
        shell.run(&[&create, more].concat()).succeeds();
        for key in [
            "user:1", "user:2", "user:3", "user:4", "user:5", "users", "x",
        ] {
            shell.run(&["kv", "put", keyspace, key, key]).succeeds();
        }
        let listed = |options: &[&str]| {
            let list = shell.json(&[&["kv", "list", keyspace], options].concat());
            let keys = list["keys"].as_array().expect("a list").iter();
            let keys: Vec<String> = keys
                .map(|it| it["key"].as_str().expect("text").to_owned())
                .collect();
            (keys.join(" "), list["has_more"] == true)
        };
        let five = "user:1 user:2 user:3 user:4 user:5".to_owned();
        assert_eq!(listed(&["--prefix", "user:"]), (five, false));
        let two = "user:3 user:4".to_owned();
        assert_eq!(listed(&["--after", "user:2", "--limit", "2"]), (two, true));
        assert_eq!(
            listed(&["--after", "user:5"]),
            ("users x".to_owned(), false)
        );
        assert_eq!(
            shell.run(&["kv", "get", keyspace, "user:4"]).succeeds(),
            "user:4"
        );
    }
    let groups = |keyspace| {
        let shown = shell.json(&["keyspace", "show", keyspace]);
        let groups = shown["groups"].as_array().expect("a list").iter();
        let groups = groups.filter(|group| group["slot_count"] != 0);
        (groups.count(), shown["spread"] == true)
    };
    assert_eq!((groups("wide"), groups("narrow")), ((4, true), (1, false)));
}

#[test]
fn a_prefix_is_deleted_in_pages_and_the_empty_one_only_when_confirmed() {
    let shell = Shell::start();
    let client = Client::connect(
        &[shell.0.endpoints()],
        Options::default(),
        Duration::from_secs(60),
    );
    let mut client = client.expect("the node runs");
    let session = Session::<Map>::open(&mut client, "kv").expect("it is led");
    let keys = (0..600)
        .map(|number| format!("a/{number}"))
        .chain(["a".into(), "b".into()]);
    let put = |key: String| {
        session.submit(
            &mut client,
            &Put {
                key: key.as_bytes(),
                value: b"",
            },
        )
    };
    for call in keys.map(put).collect::<Vec<_>>() {
        call.unwrap()
            .wait(Duration::MAX)
            .into_result()
            .unwrap()
            .unwrap();
    }
    let deleted =
        |words: &[&str]| shell.json(&[&["kv", "delete", "kv", "--prefix"], words].concat());
    assert_eq!(deleted(&["a/"])["deleted_count"], 600);
    assert_eq!(deleted(&["a/"])["deleted"], false);
    assert_eq!(
        deleted(&["a", "--if-version", "1"])["error"]["code"],
        "M129"
    );
    assert_eq!(deleted(&[""])["error"]["code"], "M155");
    let all = deleted(&["", "--yes", "--print-token"]);
    assert_eq!(all["deleted_count"], 2);
    let token = all["token"].as_str().expect("it was asked for");
    let listed = shell.json(&["kv", "list", "kv", "--at-least", token]);
    assert_eq!(listed["keys"], Value::Array(Vec::new()));
}

/// A program that knows no slots writes to the first group of a keyspace.
#[test]
fn what_a_program_put_into_the_first_group_is_found() {
    let shell = Shell::start();
    let create = [
        "keyspace",
        "create",
        "old",
        "--machine",
        "map",
        "--groups",
        "4",
    ];
    shell.run(&create).succeeds();
    let endpoints = [shell.0.endpoints()];
    let client = Client::connect(&endpoints, Options::default(), Duration::from_secs(60));
    let mut client = client.expect("the node runs");
    let session = Session::<Map>::open(&mut client, "old").expect("it is led");
    for number in 0..20 {
        let key = format!("key {number}");
        let put = Put {
            key: key.as_bytes(),
            value: b"there",
        };
        let written = session.call(&mut client, &put).expect("it is led");
        written.expect("it has room");
        assert_eq!(shell.run(&["kv", "get", "old", &key]).succeeds(), "there");
    }
}

#[test]
fn a_keyspace_has_the_options_that_were_typed_and_shows_them() {
    let shell = Shell::start();
    let create = |options: &str| {
        let create = [
            "keyspace",
            "create",
            "small",
            "--machine",
            "map",
            "--options",
        ];
        shell.run(&[&create[..], &[options]].concat())
    };
    create("state_bytes=1KiB").fails_with(3, &["M123", "state_bytes_max=2GiB"]);
    create("state_bytes_max=1K").fails_with(3, &["M123", "64MiB"]);
    create("state_bytes_max=1KiB").succeeds();
    create("state_bytes_max=1024").succeeds();
    create("state_bytes_max=2KiB").fails_with(5, &["with other settings", "keyspace show small"]);
    let run = shell.run(&["keyspace", "show", "small"]);
    assert!(run.succeeds().contains("state_bytes_max=1KiB"), "{run:?}");
    let shown = shell.json(&["keyspace", "show", "small"]);
    assert_eq!(shown["options"]["state_bytes_max"], 1024);
    assert_eq!(shown["options_hex"], "8008");
    let large = "x".repeat(1_000);
    let full = shell.run(&["kv", "put", "small", "a", &large]);
    full.fails_with(5, &["full", "0 of 1024 bytes", "changed"]);
}

#[test]
fn a_keyspace_that_is_not_there_or_has_another_machine_is_named() {
    let shell = Shell::start();
    for verb in [&["kv", "get", "kw", "a"][..], &["keyspace", "show", "kw"]] {
        shell
            .run(verb)
            .fails_with(5, &["no such keyspace", "name one of: kv"]);
    }
    let create = ["keyspace", "create", "load", "--machine", "bench"];
    shell.run(&create).succeeds();
    shell
        .run(&["kv", "list", "load"])
        .fails_with(5, &["`bench`", "`map`"]);
}
