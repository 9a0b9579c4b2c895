//! A server whose messages nobody reads: it works all the same, and ends when it must.

use crate::harness::{Cluster, Node, eventually};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{Errno, write};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Pid, Signal, kill_process};
use std::process::{Child, ExitStatus, Stdio};

/// Starts a server whose output is full, does something to it, and waits for its end.
fn end_after(act: impl FnOnce(&Node, &Child)) -> ExitStatus {
    let cluster = Cluster::blank(1);
    let node = cluster.stranger("unread");
    let (_reader, writer) = pipe_with(PipeFlags::NONBLOCK).expect("a pipe");
    while write(&writer, &[b'.'; 4096]) != Err(Errno::AGAIN) {}
    fcntl_setfl(&writer, OFlags::empty()).expect("whoever writes waits from here on");
    let mut server = node
        .command()
        .stdout(Stdio::null())
        .stderr(Stdio::from(writer))
        .spawn()
        .expect("the binary was built");
    eventually("the node to make its log", || {
        node.data()
            .join("log-0")
            .try_exists()
            .map_err(|error| error.to_string())?
            .ok_or_else(String::new)
    });
    act(&node, &server);
    eventually("the node to end", || match server.try_wait() {
        Ok(Some(ended)) => Ok(ended),
        other => Err(other),
    })
}

/// The service manager hangs, or a script reads only the first lines.
#[test]
fn a_server_whose_output_is_full_starts_and_stops() {
    let ended = end_after(|_, server| {
        kill_process(Pid::from_child(server), Signal::TERM).expect("nobody waited for it");
    });
    assert!(ended.success(), "{ended}");
}

#[test]
fn a_server_whose_output_is_full_ends_when_it_fails() {
    let ended = end_after(|node, _| {
        std::fs::rename(node.data(), node.data().with_extension("moved")).expect("it is ours");
    });
    assert!(ended.code().is_some_and(|code| code != 0), "{ended}");
}
