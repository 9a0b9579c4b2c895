//! What the load generator refuses before it starts anything. What it does with nodes is told by `tests/cluster`.

use std::process::Command;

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
