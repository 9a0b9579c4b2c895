//! Files and numbers far past their limits are refused under a cap on memory and processor time.

use std::fs::File;
use std::process::Command;

#[test]
fn a_huge_file_is_refused_without_being_read() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    std::fs::create_dir(at("backup")).unwrap();
    for name in ["huge.toml", "backup/manifest.json"] {
        File::create(at(name)).unwrap().set_len(6 << 30).unwrap();
    }
    for words in [
        "check config --config huge.toml",
        "check config --config /dev/zero",
        "check config --profile ./huge.toml",
        "generate config --from-etcd huge.toml",
        "backup verify backup",
        "backup verify -",
        "machine check --against /dev/zero",
    ] {
        let mut command = Command::new("prlimit");
        command.stdin(File::open("/dev/zero").unwrap());
        command.args(["--data=400000000", "--cpu=5", env!("CARGO_BIN_EXE_margay")]);
        let output = command
            .args(words.split(' '))
            .current_dir(&folder)
            .output()
            .unwrap();
        let said =
            String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
        assert!(
            output.status.code().is_some_and(|it| it > 0) && said.contains("larger than"),
            "{words}: {output:?}"
        );
    }
}
