//! A file that cannot be opened for a while, as on a disk that hangs. While somebody has a lease on a file, the kernel
//! lets others wait, up to `/proc/sys/fs/lease-break-time`.

use super::skips::skip;
use std::io::Read;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// `F_SETLEASE` is 1024 and `F_WRLCK` is 1. The holder is told by SIGIO that somebody waits, which would end it.
const HOLD: &str = r#"
    $SIG{IO} = "IGNORE";
    open(FILE, "+<", $ARGV[0]) && fcntl(FILE, 1024, 1) || exit 1;
    $| = 1;
    print "held";
    <STDIN>;
"#;

/// Whoever opens the file waits until this is dropped.
#[derive(Debug)]
pub(crate) struct Lease {
    holder: Child,
}

impl Lease {
    /// Takes the lease; nothing, and a line that says so, where the host does not allow it.
    pub(crate) fn take(file: &Path) -> Option<Self> {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "perl", "-e", HOLD]);
        command
            .arg(file)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut holder = command.spawn().expect("setpriv is there");
        let said = holder.stdout.as_mut().expect("it has a pipe");
        if said.read_exact(&mut [0; 4]).is_ok() {
            return Some(Self { holder });
        }
        let _ = holder.wait();
        skip(
            "lease",
            "a lease on a file takes perl, and a file system that has them",
        );
        None
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // It is a child of a test that ends; whether it could be killed changes nothing.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
