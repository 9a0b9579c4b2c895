//! What the load generator refuses before it starts anything. What it does with nodes is told by `tests/cluster`.

use std::fs;
use std::process::Command;

#[test]
fn a_run_refuses_the_folder_of_an_earlier_result() {
    for name in ["run.json", "read.hlog"] {
        let out = tempfile::tempdir().expect("a directory can be made");
        let earlier = out.path().join(name);
        fs::write(&earlier, "earlier").expect("it is ours");
        let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
        command.args(["run", "--spawn", "1", "--duration", "100ms", "--out"]);
        let output = command.arg(out.path()).output().expect("it was built");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert!(said.contains("would be overwritten"), "{said}");
        assert_eq!(fs::read(&earlier).expect("it is still there"), b"earlier");
    }
}

#[test]
fn options_that_make_no_sense_together_are_usage_errors() {
    for (arguments, told) in [
        (["--arrival", "poisson"], "--rate 5000"),
        (["--rate", "0"], "closed loop"),
        (["--rate", "fast"], "200k"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
        let output = command.arg("run").args(arguments).output();
        let output = output.expect("it was built");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {said}");
        assert!(said.contains(told), "{arguments:?}: {said}");
    }
}
