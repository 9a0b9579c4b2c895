//! `generate config`, also from the settings of etcd, and the steps of a setup that can be repeated.

use super::{Run, margay, text};
use std::fs;
use std::path::Path;

fn save(folder: &Path, name: &str, content: &str) -> String {
    fs::write(folder.join(name), content).expect("the folder is ours");
    text(&folder.join(name)).to_owned()
}

fn from_etcd(folder: &Path, settings: &str, more: &[&str]) -> Run {
    let file = save(folder, "etcd.conf", settings);
    margay(
        &[
            &[
                "generate",
                "config",
                "--cluster",
                "prod",
                "--from-etcd",
                &file,
            ],
            more,
        ]
        .concat(),
    )
}

fn timeless(run: &Run) -> Vec<&str> {
    let lines = run.succeeds().lines();
    lines
        .filter(|it| !it.starts_with("cluster.found_until"))
        .collect()
}

#[test]
fn the_file_passes_the_check_and_an_open_door_needs_the_word_of_its_operator() {
    let folder = tempfile::tempdir().unwrap();
    margay(&["generate", "config", "--nodes", "a"]).fails_with(2, &["--cluster"]);
    let words = "generate config --cluster prod --nodes a,b,c --etcd --gateway --insecure";
    let made = margay(&Vec::from_iter(words.split(' ')));
    let file = save(folder.path(), "margay.toml", made.succeeds());
    assert!(
        made.stdout.contains("\nsecurity.mode = \"off\"\n"),
        "{made:?}"
    );
    margay(&["check", "config", "-c", &file]).succeeds();
    for (setting, words) in [
        ("etcd.options=none", "add --insecure"),
        ("etcd.options=--insecure --threds 2", "--threds"),
        (
            "etcd.options=--insecure --listen 127.0.0.1:1",
            "comes from the other settings",
        ),
        ("gateway.listen=[::]:2379", "`etcd.listen` has this port"),
        (
            "cluster.found_until=9999-01-01T00:00:00Z",
            "more than a day ahead",
        ),
        ("cluster.nodes=a,a", "named twice"),
        ("memory.limit=400MiB", "leave the node"),
    ] {
        let checked = margay(&["check", "config", "-c", &file, "--set", setting]);
        assert!(
            checked.exit == 10 && checked.stdout.contains(words),
            "{setting}: {checked:?}"
        );
    }
}

#[test]
fn an_option_for_a_move_from_etcd_is_never_ignored() {
    for option in ["--etcd-data", "--etcd-clients"] {
        for other in [&[][..], &["--etcd"]] {
            let words = [
                "generate",
                "config",
                "--cluster",
                "prod",
                "--nodes",
                "a",
                option,
                "file",
            ];
            margay(&[&words, other].concat()).fails_with(2, &["etcd"]);
        }
    }
}

#[test]
fn variables_and_yaml_give_the_same_file_which_waits_for_the_import() {
    let folder = tempfile::tempdir().unwrap();
    let variables = "# etcd\r\nexport ETCD_INITIAL_CLUSTER='b=https://10.0.0.2:2380,a=https://10.0.0.1:2380'\r\n\
        ETCD_LISTEN_CLIENT_URLS=\"https://10.0.0.1:2379,https://localhost:2379,http://127.0.0.1:4001\" # all\r\n\
        ETCD_CERT_FILE=/a.crt\r\nETCD_KEY_FILE=\"/a b.key\"\r\nETCD_TRUSTED_CA_FILE=/ca.crt\r\n\
        ETCD_CLIENT_CERT_AUTH=true\r\nETCD_AUTO_COMPACTION_RETENTION=8\r\nETCD_SNAPSHOT_COUNT=10\r\n";
    let yaml = "initial-cluster: a=https://10.0.0.1:2380,b=https://10.0.0.2:2380\n\
        listen-client-urls: https://10.0.0.1:2379,https://localhost:2379,http://127.0.0.1:4001\n\
        auto-compaction-retention: '8'\nsnapshot-count: 10\nenable-v2: false\n\
        client-transport-security: {cert-file: /a.crt, key-file: /a b.key, trusted-ca-file: /ca.crt,\n  \
        client-cert-auth: true}\n";
    let [one, other] = [variables, yaml].map(|it| from_etcd(folder.path(), it, &[]));
    assert_eq!(timeless(&one), timeless(&other));
    for words in [
        "cluster.nodes = \"10.0.0.1:7400,10.0.0.2:7400\"",
        "etcd.listen = \"10.0.0.1:2379,127.0.0.1:2379\"",
        "etcd.create = false",
        "--key-file='/a b.key' --trusted-ca-file=/ca.crt --tls-min-version=TLS1.2 --client-cert-auth",
        "# snapshot-count has no equivalent",
        "no equivalent for http://127.0.0.1:4001",
    ] {
        assert!(one.stdout.contains(words), "{words}: {one:?}");
    }
    for (settings, words) in [
        ("ETCD_LISTEN_CLIENT_URLS=http://${IP}:2379", "${IP}"),
        ("ETCD_CONFIG_FILE=/etcd.yml", "/etcd.yml"),
        ("ETCD_ADVERTISE_CLIENT_URLS=http://%H:2379", "%H"),
        ("DAEMON_ARGS='--cert-file /a.crt'", "DAEMON_ARGS"),
    ] {
        from_etcd(folder.path(), settings, &[]).fails_with(3, &[words]);
    }
}

#[test]
fn a_file_that_does_not_show_all_settings_of_etcd_is_refused_with_what_to_give_instead() {
    let folder = tempfile::tempdir().unwrap();
    for (settings, cause) in [
        (
            "services:\n  etcd:\n    environment:\n      - ETCD_NAME=a\n",
            "Compose",
        ),
        (
            "export ETCD_NAME=a\nexec etcd --listen-client-urls=https://10.0.0.1:2379\n",
            "line 2",
        ),
        (
            "[Service]\nEnvironment=ETCD_NAME=a\nEnvironmentFile=-/etc/default/etcd\n",
            "/etc/default/etcd",
        ),
        (
            "## Use environment to override, for example: ETCD_NAME=default\n",
            "no key of etcd",
        ),
    ] {
        let refused = from_etcd(folder.path(), settings, &["--nodes", "a,b,c"]);
        refused.fails_with(3, &[cause, "ETCD_CERT_FILE=X"]);
        assert_eq!(refused.stdout, "");
    }
}

#[test]
fn client_cert_auth_is_read_in_each_spelling_of_etcd_and_in_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let translate = |value: &str| {
        let settings = format!(
            "export ETCD_LISTEN_CLIENT_URLS=https://10.0.0.1:2379 ETCD_CERT_FILE=/a ETCD_KEY_FILE=/b \
             ETCD_TRUSTED_CA_FILE=/c ETCD_CLIENT_CERT_AUTH={value}"
        );
        from_etcd(folder.path(), &settings, &["--nodes", "a,b,c"])
    };
    for (value, is_on) in [("T", true), ("yes", true), ("f", false), ("no", false)] {
        let has_option = translate(value).succeeds().contains("--client-cert-auth");
        assert_eq!(has_option, is_on, "{value}");
    }
    translate("maybe").fails_with(3, &["true or false"]);
}

#[test]
fn an_etcd_that_listens_everywhere_keeps_ipv6() {
    let folder = tempfile::tempdir().unwrap();
    let settings = "ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379,http://[::]:2379,http://[::1]:4001\n\
        ETCD_LISTEN_METRICS_URLS=http://0.0.0.0:2381\nETCD_INITIAL_CLUSTER=a=http://[fd00::1]:2380\n";
    let made = from_etcd(folder.path(), settings, &[]);
    for words in [
        "etcd.listen = \"[::]:2379,[::1]:4001\"",
        "--listen-metrics='[::]:2381'",
        "cluster.nodes = \"[fd00::1]:7400\"",
    ] {
        assert!(made.succeeds().contains(words), "{words}: {made:?}");
    }
}

#[test]
fn the_weightiest_notes_come_first() {
    let folder = tempfile::tempdir().unwrap();
    let settings = "ETCD_BCRYPT_COST=4\nETCD_DATA_DIR=/d\nETCD_ENABLE_V2=true\nETCD_CLIENT_CRL_FILE=/crl\n\
        ETCD_QUOTA_BACKEND_BYTES=2147483648\n";
    let made = from_etcd(folder.path(), settings, &["--nodes", "a,b,c"]);
    let weightiest_first = [
        "REVOKED CERTIFICATES",
        "etcd's default is assumed",
        "API VERSION 2",
        "data-dir has no equivalent",
        "margay keyspace alter",
        "bcrypt-cost has no equivalent",
    ];
    for printed in [made.succeeds(), &made.stderr] {
        let places = weightiest_first.map(|it| printed.find(it).expect(it));
        assert!(places.is_sorted(), "{printed}");
    }
}

#[test]
fn nodes_listen_on_the_listed_port_or_the_operator_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let generate = |nodes| {
        margay(&[
            "generate",
            "config",
            "--cluster",
            "prod",
            "--insecure",
            "--nodes",
            nodes,
        ])
    };
    let made = generate("a:7500,b:7500,c:7500");
    assert!(
        made.succeeds().contains("\nlisten = \"[::]:7500\"\n"),
        "{made:?}"
    );
    assert_eq!(made.stderr, "");
    let file = save(folder.path(), "margay.toml", made.succeeds());
    let check = |more: &[&str]| margay(&[&["check", "config", "-c", &file], more].concat());
    assert!(!check(&[]).stderr.contains("M197"));
    check(&["--set", "listen=[::]:7400"]).fails_with(0, &["M197", "`listen` has port 7400"]);
    generate("a:7500,b:7501,c").fails_with(0, &["different ports", "`listen`"]);
    generate("db").fails_with(0, &["db:7400 is the only node", "a cluster of its own"]);
}

#[test]
fn a_store_or_a_certificate_that_would_not_fit_is_named_before_the_move() {
    let folder = tempfile::tempdir().unwrap();
    let snapshot = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/etcd/snapshots/3.7.db");
    let check = |settings| {
        from_etcd(
            folder.path(),
            settings,
            &["--nodes", "a", "--etcd-data", text(&snapshot)],
        )
    };
    assert!(
        check("ETCD_NAME=a")
            .succeeds()
            .contains("the store will take")
    );
    check("ETCD_QUOTA_BACKEND_BYTES=1000").fails_with(10, &["quota-backend-bytes"]);
    check("ETCD_LISTEN_CLIENT_URLS=https://127.0.0.1:2379\nETCD_CERT_FILE=/none.crt\nETCD_KEY_FILE=/none.key")
        .fails_with(10, &["/none."]);
}

#[test]
fn a_step_that_is_repeated_if_missing_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let (data, certs) = (folder.path().join("data"), folder.path().join("certs"));
    for (words, file) in [
        (
            vec!["format", "--data", text(&data)],
            data.join("manifest.a"),
        ),
        (
            vec!["certs", "init", text(&certs), "--cluster", "prod"],
            certs.join("ca.key"),
        ),
        (
            vec!["certs", "node", text(&certs), "n1", "--hosts", "n1"],
            certs.join("n1.key"),
        ),
    ] {
        let [first, second] = [(); 2].map(|()| {
            margay(&[&words[..], &["--if-missing"]].concat()).succeeds();
            fs::read(&file).unwrap()
        });
        assert_eq!(first, second);
    }
    let other_host = [
        "certs",
        "node",
        text(&certs),
        "n1",
        "--hosts",
        "n1,n9",
        "--if-missing",
    ];
    margay(&other_host).fails_with(3, &["not for n9"]);
}

#[test]
fn the_port_of_a_door_is_refused_for_the_nodes_and_a_relative_path_is_noted() {
    let words = "generate config --cluster prod --nodes a:2379,b:2379,c:2379 --etcd";
    margay(&Vec::from_iter(words.split(' '))).fails_with(2, &["`etcd.listen`", "7400"]);
    let folder = tempfile::tempdir().unwrap();
    let settings = "ETCD_LISTEN_CLIENT_URLS=https://10.0.0.1:2379\nETCD_CERT_FILE=a.crt\nETCD_KEY_FILE=/a.key\n";
    let translated = from_etcd(folder.path(), settings, &["--nodes", "a,b,c"]);
    assert_eq!(
        translated
            .succeeds()
            .matches("has the relative path")
            .count(),
        1
    );
}

#[test]
fn a_yaml_key_counts_only_where_etcd_reads_it() {
    let folder = tempfile::tempdir().unwrap();
    let translate = |more: &str| {
        let settings = format!(
            "listen-client-urls: https://10.0.0.1:2379\n\
             client-transport-security:\n  cert-file: /a\n  key-file: /b\n{more}"
        );
        from_etcd(folder.path(), &settings, &["--nodes", "a,b,c"])
    };
    for (more, cause) in [
        (
            "  trusted-ca-file: /c\ntrusted-ca-file: ''",
            "`trusted-ca-file` at the top level",
        ),
        (
            "client-cert-auth: true",
            "under `client-transport-security`",
        ),
        ("peer-cert-file: /c", "under `peer-transport-security`"),
        ("  tls-min-version: TLS1.3", "`tls-min-version` under"),
        ("  trusted_ca_file: /c", "`trusted_ca_file` under"),
        ("  trusted-ca-file: /c\n  Trusted-CA-File: ''", "twice"),
        ("Client-Transport-Security: {trusted-ca-file: /c}", "twice"),
    ] {
        translate(more).fails_with(3, &["etcd.conf", cause]);
    }
    let made = translate("  allowed-cn: [a]\ndiscovery-config: {trusted-ca-file: /c}");
    assert!(!made.succeeds().contains("--trusted-ca-file"), "{made:?}");
    made.fails_with(
        0,
        &[
            "discovery-trusted-ca-file",
            "every certificate of the authority",
        ],
    );
}

#[test]
fn a_later_assignment_overrides_an_earlier_one_unless_it_may_be_another_members() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = ["--nodes", "a,b,c", "--insecure"];
    let members = "[member1]\nETCD_NAME=a\n[member2]\nETCD_NAME=b";
    from_etcd(folder.path(), members, &nodes).fails_with(3, &["line 4: ETCD_NAME"]);
    for settings in [
        "ETCD_MAX_TXN_OPS=6\nETCD_MAX_TXN_OPS=7",
        "[Service]\nEnvironment=ETCD_MAX_TXN_OPS=6\n[Service]\nEnvironment=ETCD_MAX_TXN_OPS=7",
        "Environment=ETCD_MAX_TXN_OPS=6 ETCD_MAX_TXN_OPS=7",
    ] {
        let run = from_etcd(folder.path(), settings, &nodes);
        let is_last = |line: &&str| line.contains("--max-txn-ops=7");
        assert!(timeless(&run).iter().any(is_last), "{settings}");
    }
}

#[test]
fn a_variable_that_etcd_does_not_read_is_named_and_not_used() {
    let folder = tempfile::tempdir().unwrap();
    let names = [
        "etcd_trusted_ca_file",
        "CLIENT_CERT_AUTH",
        "ETCD_max_txn_ops",
        "GOGC",
    ];
    let settings = format!("ETCD_NAME=a\n{}=7", names.join("=7\n"));
    let made = from_etcd(folder.path(), &settings, &["--nodes", "a,b,c"]);
    made.fails_with(0, &names);
    assert!(!made.stdout.contains("=7"), "{made:?}");
}

#[test]
fn a_variable_that_systemd_ignores_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    for settings in [
        "[Service]\nEnvironment=ETCD_NAME=a\n[Install]\nEnvironment=ETCD_MAX_TXN_OPS=7",
        "[Service]\nEnvironment=ETCD_NAME=a\n\nETCD_MAX_TXN_OPS=7",
        "[Service]\nEnvironment=ETCD_NAME=a\n\nenvironment=ETCD_MAX_TXN_OPS=7",
        "\n\n[Unit]\nEnvironment=ETCD_NAME=a",
        "ETCD_NAME=a\n\n\nEnvironment=ETCD_MAX_TXN_OPS=7",
    ] {
        let refused = from_etcd(folder.path(), settings, &["--nodes", "a,b,c"]);
        refused.fails_with(3, &["line 4", "[Service]"]);
    }
}

#[test]
fn a_retention_that_a_door_refuses_is_blamed_on_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let settings = "ETCD_AUTO_COMPACTION_MODE=revision\nETCD_AUTO_COMPACTION_RETENTION=1h";
    from_etcd(folder.path(), settings, &["--nodes", "a,b,c"])
        .fails_with(3, &["etcd.conf", "auto-compaction-retention"]);
}
