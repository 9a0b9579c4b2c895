//! The load generator at a given rate, as a process against real nodes.
//!
//! It is a binary of another package, which Cargo does not build for the tests of this one: so the test asks it to,
//! into the same folder. It asks for the generator's own test, `tests/loadgen_usage.rs`, because that has the features
//! of `cargo test --workspace`: after that command nothing is left to build.

use crate::harness::{Cluster, KEYSPACE, text};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::LazyLock;

/// What a run ends with whose generator was late.
const INVALID: i32 = 11;

/// The generator, beside the server.
pub(crate) fn generator() -> PathBuf {
    static BUILT: LazyLock<PathBuf> = LazyLock::new(build_generator);
    BUILT.clone()
}

fn build_generator() -> PathBuf {
    let beside = Path::new(env!("CARGO_BIN_EXE_margay")).parent();
    let profile = beside.expect("a binary lies in a folder");
    let target = profile.parent().expect("a profile has a folder of its own");
    let profile_name = match text(profile).rsplit('/').next() {
        Some("debug") | None => "test",
        Some(other) => other,
    };
    let mut cargo = Command::new(env!("CARGO"));
    // `ring` is built again if it sees these, and with it the server that other tests are running.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    let built = cargo
        .args(["test", "--no-run", "--locked"])
        .args(["--workspace", "--test", "loadgen_usage"])
        .args(["--profile", profile_name, "--target-dir", text(target)])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("whoever runs this test has Cargo");
    assert!(built.status.success(), "{built:?}");
    profile.join("loadgen")
}

fn run(generator: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(generator);
    command.arg("run").args(arguments);
    command.output().expect("it was built")
}

fn demand_all_of_it(report: &Value) {
    let count = |kind: &str, key: &str| report["operations"][kind][key].as_u64();
    let (writes, reads) = (count("write", "count"), count("read", "count"));
    assert_eq!(writes.zip(reads).map(|(w, r)| w + r), Some(400), "{report}");
    assert_eq!(
        (count("write", "errors"), count("read", "errors")),
        (Some(0), Some(0))
    );
    assert_eq!(report["workload"]["rate_per_s"], 200);
    assert_eq!(report["workload"]["arrival"], "constant");
    assert_eq!(report["check"]["applied_exactly_once"], true);
    // Whether it is valid depends on who else uses this machine; that it is said, here and by the exit code, does not.
    let verdict = &report["generator"];
    assert!(
        verdict["late_us_p99"].is_f64() && verdict["valid"].is_boolean(),
        "{report}"
    );
    let seconds = report["per_second"].as_array().map_or(0, Vec::len);
    assert!(seconds >= 2, "{report}");
}

/// Look at the counts: every send that was due in the measured time was answered, no more and no less, and the
/// cluster applied each once.
#[test]
fn a_rate_is_offered_as_it_was_asked_for_and_all_of_it_is_told() {
    let generator = generator();
    let cluster = Cluster::with_groups(2);
    let endpoints = cluster.endpoints().join(",");
    let out = cluster.directory().join("out");
    let target = [
        "-e",
        &endpoints,
        "--keyspace",
        KEYSPACE,
        "--out",
        text(&out),
    ];
    let load = "--rate 200 --reads 0.25 --warmup 200ms --duration 2s --check -o json";
    let arguments: Vec<&str> = target.into_iter().chain(load.split(' ')).collect();
    let output = run(&generator, &arguments);
    let progress = output.stderr.iter().filter(|byte| **byte == b'\r').count();
    assert_eq!(progress, 0, "a pipe is no terminal");
    let report: Value = serde_json::from_slice(&output.stdout).expect("one object");
    demand_all_of_it(&report);
    let exit = match report["generator"]["valid"].as_bool() {
        Some(true) => 0,
        Some(false) | None => INVALID,
    };
    assert_eq!(output.status.code(), Some(exit), "{output:?}");
    for name in ["run.json", "write.hlog", "read.hlog"] {
        let kept = std::fs::read_to_string(out.join(name)).expect("it is kept");
        assert!(!kept.is_empty(), "{name} is empty");
    }
    cluster.finish();
}
