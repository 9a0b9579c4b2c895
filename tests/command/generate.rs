//! Units, completion and manual pages. `tests/cluster/service.rs` shows the unit to systemd.

use super::settings::file;
use super::{margay, margay_with, text};
use std::os::unix::process::CommandExt;
use std::process::Command;

fn demand_lines(unit: &str, lines: &[&str]) {
    for line in lines {
        assert!(
            unit.lines().any(|it| it == *line),
            "{line} is missing: {unit}"
        );
    }
}

#[test]
fn the_unit_runs_what_was_typed_and_waits_for_what_that_needs() {
    let (_folder, path) = file("data = '/srv/my 5%'\nlisten = '10.0.0.1:740'\n");
    let path = text(&path);
    let words = [
        "generate", "systemd", "-c", path, "--cores", "2-5", "--user", "db", "--binary", "/opt/m",
    ];
    let run = margay_with(&words, &[("MARGAY_LOG_SPARES", "4")]);
    demand_lines(
        run.succeeds(),
        &[
            &format!("ExecStart=/opt/m run --config {path} --cores 2-5"),
            &format!("RequiresMountsFor=\"/srv/my 5%%\" /opt/m {path}"),
            "ReadWritePaths=\"-/srv/my 5%%\"",
            "Environment=MARGAY_LOG_SPARES=4",
            "Environment=MARGAY_HTTP_LISTEN=10.0.0.1:7480",
            "AmbientCapabilities=CAP_NET_BIND_SERVICE",
            "User=db",
        ],
    );
}

#[test]
fn the_unit_does_not_override_the_http_port_of_the_file() {
    let (_folder, path) = file("data = '/srv/a'\nhttp.listen = '10.0.0.1:9000'\n");
    let run = margay(&[
        "generate",
        "systemd",
        "-c",
        text(&path),
        "--binary",
        "/opt/m",
    ]);
    assert!(!run.succeeds().contains("MARGAY_HTTP_LISTEN"));
}

#[test]
fn the_sandbox_hides_nothing_that_the_node_needs() {
    for (data, lines) in [
        ("/srv/a", ["ProtectHome=yes", "PrivateTmp=yes"]),
        ("/home/a", ["ProtectHome=read-only", "PrivateTmp=yes"]),
        ("/var/tmp/a", ["ProtectHome=yes", "PrivateTmp=no"]),
    ] {
        let run = margay(&["generate", "systemd", "--binary", "/opt/m", "--data", data]);
        demand_lines(run.succeeds(), &lines);
    }
}

#[test]
fn a_gateway_gets_its_options_and_waits_for_no_node() {
    let words = "generate systemd --gateway --binary /opt/m --listen 10.0.0.1:80 --insecure --silence-max 1s -e n1";
    let run = margay(&words.split(' ').collect::<Vec<_>>());
    demand_lines(
        run.succeeds(),
        &[
            "ExecStart=/opt/m gateway --listen=10.0.0.1:80 --insecure --silence-max=1000ms \
         --endpoints=n1:7400",
            "After=network-online.target nss-lookup.target",
            "ExecReload=/bin/kill -HUP $MAINPID",
            "AmbientCapabilities=CAP_NET_BIND_SERVICE",
        ],
    );
}

#[test]
fn a_backup_gets_a_service_and_a_timer_and_a_warning_if_its_user_cannot_read_a_file() {
    let (folder, _) = file("");
    let units = text(folder.path());
    std::fs::set_permissions(units, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
    let words = format!(
        "generate systemd --backup --to /backups --keep 2 --schedule hourly \
         --units {units} --user daemon --binary {units}/m -e n1"
    );
    let run = margay(&words.split(' ').collect::<Vec<_>>());
    assert!(
        run.stderr.contains(&format!("may not enter {units}")),
        "{}",
        run.stderr
    );
    let read = |kind| std::fs::read_to_string(format!("{units}/margay-backup.{kind}")).unwrap();
    let command =
        format!("ExecStart={units}/m backup create --to=/backups --keep=2 --endpoints=n1:7400");
    demand_lines(
        &read("service"),
        &[&command, "ReadWritePaths=/backups", "User=daemon"],
    );
    demand_lines(
        &read("timer"),
        &["OnCalendar=hourly", "WantedBy=timers.target"],
    );
    let again = |old, new| margay(&words.replace(old, new).split(' ').collect::<Vec<_>>());
    for (old, new) in [("/backups", "/other"), ("-e n1", "-e m1,m2")] {
        again(old, new).fails_with(3, &["takes other backups"]);
    }
    for (options, first) in [
        ("-e n2,n1 --cluster one", "n2"),
        ("-e m1 --cluster one", "m1"),
    ] {
        again("-e n1", options);
        assert!(read("service").contains(&format!("--endpoints={first}")));
    }
    again("-e n1", "-e m1 --cluster two").fails_with(3, &["takes other backups"]);
}

#[test]
fn no_unit_is_printed_that_could_not_work() {
    for (options, words) in [
        (["--set", "log.spare=1"], "M122"),
        (["--set", "data=here"], "whole path"),
        (["--data", "/a\nUser=root"], "M123"),
        (["--user", "a b"], "--user"),
        (["--set", "listen=10.0.0.1:7480"], "http.listen"),
        (["--binary", "/bob's/m"], "quotes"),
    ] {
        let run = margay(&[&["generate", "systemd"], &options[..]].concat());
        run.fails_with(3, &[words]);
        assert_eq!(run.stdout, "");
    }
}

#[test]
fn a_variable_that_overrides_the_file_is_named() {
    let (_folder, path) = file("data = '/srv/a'\nlog.spares = 3\n");
    for (value, is_named) in [("4", true), ("3", false)] {
        let run = margay_with(
            &["check", "config", "-c", text(&path)],
            &[("MARGAY_LOG_SPARES", value)],
        );
        run.succeeds();
        assert_eq!(
            run.stderr.contains("M190 `log.spares`"),
            is_named,
            "{run:?}"
        );
    }
}

#[test]
fn an_option_that_overrides_the_file_is_named() {
    let (_folder, path) = file("data = '/srv/a'\n");
    for (data, is_named) in [("/srv/b", true), ("/srv/a/", false)] {
        let run = margay(&["check", "config", "-c", text(&path), "--data", data]);
        run.succeeds();
        assert_eq!(run.stderr.contains("M190 `data`"), is_named, "{run:?}");
    }
}

/// What a server of this name prints.
fn generated(name: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_margay"));
    let output = command
        .arg0(format!("bin/{name}"))
        .arg("generate")
        .args(arguments)
        .output();
    let output = output.expect("the binary was built");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("it prints text")
}

#[test]
fn a_server_of_ones_own_gets_its_name_into_unit_and_pages() {
    let unit = generated("visits", &["systemd"]);
    demand_lines(&unit, &["User=visits", "ReadWritePaths=-/var/lib/visits"]);
    assert!(generated("visits", &["man"]).contains(".TH visits 1"));
    let folder = tempfile::tempdir().expect("it is writable");
    generated("visits", &["man", "--to", text(folder.path())]);
    let page = std::fs::read_to_string(folder.path().join("visits-keyspace-create.1"));
    assert!(page.expect("it was written").contains(r"\-\-machine"));
    margay(&["generate", "man", "--to", "/dev/null/a"]).fails_with(3, &["M128", "/dev/null/a"]);
}

#[test]
fn bash_completes_the_verbs_of_a_server_of_any_name() {
    let folder = tempfile::tempdir().expect("it is writable");
    for name in ["margay", "my-server"] {
        let script = folder.path().join(name);
        std::fs::write(&script, generated(name, &["completion", "bash"])).expect("it is ours");
        let press_tab = r#"source "$0"; COMP_WORDS=("$1" keyspace cr); COMP_CWORD=2
            $(complete -p "$1" | sed 's/.*-F \([^ ]*\).*/\1/') "$1" cr keyspace; echo "${COMPREPLY[@]}""#;
        let output = Command::new("bash")
            .args(["-c", press_tab, text(&script), name])
            .output();
        let output = output.expect("bash is installed");
        assert_eq!(output.stdout, b"create\n", "{name}: {output:?}");
    }
    for shell in ["zsh", "fish"] {
        assert!(generated("visits", &["completion", shell]).contains("visits"));
    }
}

#[test]
fn a_project_gets_its_name_and_its_repository_and_overwrites_nothing() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let git = "https://git.example/m.git";
    let generate = |name, git| {
        margay(&[
            "generate",
            "project",
            name,
            "--to",
            text(folder.path()),
            "--git",
            git,
        ])
    };
    generate("Front Desk", git).fails_with(2, &["a-z"]);
    generate("serde", git).fails_with(2, &["already has a use"]);
    generate("front-desk", "git.example").fails_with(2, &["write a URL"]);
    generate("front-desk", git).succeeds();
    generate("other", git).fails_with(3, &["--to"]);
    let manifest =
        std::fs::read_to_string(folder.path().join("Cargo.toml")).expect("it is written");
    let dependency = format!("margay = {{ git = \"{git}\" }}");
    demand_lines(
        &manifest,
        &["name = \"front-desk\"", &dependency, "lto = \"fat\""],
    );
}

#[test]
fn a_project_takes_margay_from_a_commit_or_from_a_folder() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let generate = |name: &str, source: &[&str]| {
        let to = folder.path().join(name);
        margay(&[&["generate", "project", name, "--to", text(&to)], source].concat())
    };
    let read = |file| std::fs::read_to_string(folder.path().join(file)).expect("it is written");
    let sources = std::fs::canonicalize(env!("CARGO_MANIFEST_DIR")).expect("it is there");
    let here = text(&sources);

    generate("a", &["--path", text(folder.path())]).fails_with(2, &["top folder"]);
    generate("a", &["--path", here, "--rev", "v1"]).fails_with(2, &["--rev"]);
    generate("a", &["--rev", "v\"1"]).fails_with(2, &["quotes"]);
    generate("a", &["--path", here]).succeeds();
    let client = format!("margay-client = {{ path = \"{here}/src/client\" }}");
    demand_lines(&read("a/Cargo.toml"), &[&client]);
    assert!(!read("a/Cargo.toml").contains("git ="));
    assert!(read("a/.cargo/config.toml").contains("-U_GNU_SOURCE"));
    assert!(read("a/Cargo.lock").contains("margay-client"));

    generate("b", &["--git", "file:///m", "--rev", "v1"]).succeeds();
    let pinned = "{ git = \"file:///m\", rev = \"v1\" }";
    assert_eq!(read("b/Cargo.toml").matches(pinned).count(), 4);
    if sources.join(".git").exists() {
        generate("c", &[]).succeeds();
        assert_eq!(read("c/Cargo.toml").matches(", rev = ").count(), 4);
    }
}

#[test]
fn the_tuning_unit_waits_for_the_network_and_has_the_environment_of_the_node() {
    let variables = [("MARGAY_SHARDS_CORES", "2-5")];
    let [node, tuning] = [&[][..], &["--tune"]]
        .map(|it| margay_with(&[&["generate", "systemd"], it].concat(), &variables));
    let lines = node.succeeds().lines();
    let mut lines = Vec::from_iter(lines.filter(|it| it.starts_with("Environment=")));
    assert!(lines.contains(&"Environment=MARGAY_SHARDS_CORES=2-5"));
    lines.extend(["Wants=network-online.target", "After=network-online.target"]);
    demand_lines(tuning.succeeds(), &lines);
}

#[test]
fn a_unit_passes_the_profiles_of_the_variable_with_absolute_paths() {
    let (folder, _) = file("extends = 'site.toml'");
    std::fs::write(folder.path().join("site.toml"), "").expect("it is ours");
    let generated = Command::new(env!("CARGO_BIN_EXE_margay"))
        .args([
            "generate", "systemd", "--binary", "/opt/m", "--data", "/srv/a",
        ])
        .env_clear()
        .env("MARGAY_PROFILE", "nvme,margay.toml")
        .current_dir(&folder)
        .output()
        .expect("it was built");
    let folder = text(folder.path());
    demand_lines(
        &String::from_utf8_lossy(&generated.stdout),
        &[
            &format!("ExecStart=/opt/m run --profile nvme,{folder}/margay.toml --data /srv/a"),
            &format!("RequiresMountsFor=/srv/a /opt/m {folder}/site.toml {folder}/margay.toml"),
        ],
    );
}
