//! The options of an author's machine, by name and from files as people save them.

use crate::harness::{cluster, command, fails};

fn utf16(text: &str) -> Vec<u8> {
    let units = "\u{feff}".encode_utf16().chain(text.encode_utf16());
    units.flat_map(u16::to_le_bytes).collect()
}

#[test]
fn every_way_to_write_an_option_sets_it() {
    let (cluster, folder) = (cluster(1, &[]), tempfile::tempdir().unwrap());
    let files: [(&str, &[u8]); 8] = [
        ("a.toml", b"# the most\nlength_max = 5\n"),
        ("b.TOML", b"\xef\xbb\xbflength_max = 5\r\n"),
        ("c.toml", &utf16("length_max = 5\r\n")),
        ("d.json", b"\xef\xbb\xbf{\r\n\t\"length_max\": 5\r\n}"),
        ("e.json", &utf16(r#"{"length_max": 5}"#)),
        ("f.txt", b"length_max=5"),
        ("g", br#" {"length_max": 5}"#),
        ("encoded", &[5, 30]),
    ];
    let paths = files.map(|(name, bytes)| {
        std::fs::write(folder.path().join(name), bytes).unwrap();
        folder.path().join(name).display().to_string()
    });
    let ways = paths.iter().map(String::as_str).chain(["length_max=5"]);
    for (number, options) in ways.enumerate() {
        let name = format!("k{number}");
        cluster.create_keyspace_with(&name, "jobs", &["--options", options]);
        let shown = cluster.margay(&["keyspace", "show", &name]);
        assert!(shown.contains("length_max=5 "), "{options}: {shown}");
        assert!(shown.contains("lease_seconds=30 "), "{options}: {shown}");
    }
    let submit = |id| cluster.margay(&["call", "k8", "Submit", &format!(r#"{{"id": {id}}}"#)]);
    assert_eq!(
        [1, 2, 3, 4, 5, 6].map(submit)[4..],
        ["\"Added\"\n", "\"Full\"\n"]
    );
}

#[test]
fn a_mistake_in_options_creates_nothing() {
    let (cluster, folder) = (cluster(1, &[]), tempfile::tempdir().unwrap());
    let create = |options: &str| {
        command(
            &cluster,
            &[
                "keyspace",
                "create",
                "wrong",
                "--machine",
                "jobs",
                "--options",
                options,
            ],
        )
    };
    for (options, told) in [
        ("lenght_max=5", "did you mean `length_max`?"),
        ("length_max=many", "expected a whole number"),
        ("length_max=5,lease_seconds=3", "repeat --options"),
        ("length_max=0", "out of the range 1 to 100000"),
    ] {
        fails(create(options), 3, &[told]);
    }
    for (name, text, told) in [
        ("number", "5", "not the name of an option"),
        ("number", "5\n", "not the name of an option"),
        ("a.toml", "\nlength_max: 5", "line 2 is not TOML"),
        ("a.toml", "[options]\nlength_max = 5", "no such field"),
        (
            "a.toml",
            "length_max = \u{201c}5\u{201d}",
            "line 1 is not TOML",
        ),
        ("a.json", r#"{"length_max": 5,}"#, "trailing comma"),
        ("braces", "{}", "could be encoded bytes"),
        ("blank", "\r\n", "could be encoded bytes"),
        ("a.yaml", "length_max: 5\n", "line 1 is not TOML"),
    ] {
        let file = folder.path().join(name);
        std::fs::write(&file, text).unwrap();
        fails(
            create(file.to_str().unwrap()),
            3,
            &[name, told, "length_max=1000"],
        );
    }
    assert!(!cluster.margay(&["keyspace", "list"]).contains("wrong"));
}
