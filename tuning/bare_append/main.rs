//! The most that a replicated log can do on this machine: what Margay is measured against.
//!
//! ```text
//!   load ──commands──> leader ──batches──> follower, follower     four processes on loopback
//!     ^                  │ │                  │
//!     └────answers───────┘ └── log            └── log             one durable write each, then the next batch
//! ```
//!
//! A command is answered when two of three logs have it. There are no terms, no sessions, no machine, no recovery: it
//! is the work that nothing replicated can do without, done by one ring in each process.
//!
//! ```text
//!   cargo run --release -p bare-append -- 64 5 [FOLDER]      64 commands outstanding, five seconds
//!   cargo run --release -p bare-append -- 1000/1000 5        1,000 of them on 1,000 connections, instead of eight
//! ```
//!
//! The folder, else the one for temporary files, must lie on the disk to measure. One line of JSON tells the result.

mod ring;
mod roles;

use ring::Ring;
use roles::{Follower, Leader, Load};
use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::num::{NonZeroUsize, ParseIntError};
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;
use std::{env, io};

/// Connections of the load, unless the user names a number.
const CONNECTIONS: usize = 8;
const USAGE: &str = "bare-append OUTSTANDING[/CONNECTIONS] SECONDS [FOLDER]";

type Done = Result<(), Box<dyn Error>>;

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match arguments.as_slice() {
        ["follower", log] => follow(Path::new(log)),
        ["leader", log, connections, followers @ ..] => {
            lead(Path::new(log), connections, followers)
        }
        ["load", leader, outstanding, seconds] => load(leader, outstanding, seconds),
        [outstanding, seconds] => run(outstanding, seconds, &env::temp_dir()),
        [outstanding, seconds, folder] => run(outstanding, seconds, Path::new(folder)),
        _ => Err(USAGE.into()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bare-append: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Starts the others, and waits for the load. When that has ended its connections end, and with them the servers.
fn run(outstanding: &str, seconds: &str, folder: &Path) -> Done {
    let folder = tempfile::Builder::new()
        .prefix("bare-append-")
        .tempdir_in(folder)?;
    let log = |name: &str| folder.path().join(name).display().to_string();
    let connections = shape(outstanding)?.1.to_string();
    let (mut first, first_port) = start(&["follower", &log("first")])?;
    let (mut second, second_port) = start(&["follower", &log("second")])?;
    let leader = ["leader", &log("leader"), &connections];
    let (mut leader, port) = start(&[&leader[..], &[&first_port, &second_port]].concat())?;
    let load = Command::new(env::current_exe()?)
        .args(["load", &port, outstanding, seconds])
        .status()?;
    for server in [&mut leader, &mut first, &mut second] {
        if !load.success() {
            server.kill()?;
        }
        server.wait()?;
    }
    load.success()
        .then_some(())
        .ok_or_else(|| "the load failed".into())
}

/// The outstanding commands, and their connections. Each connection has at least one.
fn shape(text: &str) -> Result<(usize, usize), ParseIntError> {
    let (outstanding, connections): (NonZeroUsize, _) = match text.split_once('/') {
        Some((commands, links)) => (commands.parse()?, links.parse::<NonZeroUsize>()?.get()),
        None => (text.parse()?, CONNECTIONS),
    };
    Ok((outstanding.get(), connections.min(outstanding.get())))
}

/// Starts a server, and reads from it on which port it listens.
fn start(arguments: &[&str]) -> io::Result<(Child, String)> {
    let mut server = Command::new(env::current_exe()?)
        .args(arguments)
        .stdout(Stdio::piped())
        .spawn()?;
    let mut port = String::new();
    let said = server.stdout.take().expect("it is a pipe");
    BufReader::new(said).read_line(&mut port)?;
    Ok((server, port.trim().to_owned()))
}

fn listen() -> io::Result<TcpListener> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    writeln!(io::stdout(), "{}", listener.local_addr()?.port())?;
    Ok(listener)
}

fn connect(port: &str) -> Result<TcpStream, Box<dyn Error>> {
    Ok(TcpStream::connect(("127.0.0.1", port.parse()?))?)
}

fn follow(log: &Path) -> Done {
    let log = ring::open_log(log)?;
    let (leader, _) = listen()?.accept()?;
    Ring::new(vec![leader], Some(log))?.run(&mut Follower::default())?;
    Ok(())
}

fn lead(log: &Path, connections: &str, followers: &[&str]) -> Done {
    let log = ring::open_log(log)?;
    let mut sockets = Vec::new();
    for port in followers {
        sockets.push(connect(port)?);
    }
    let listener = listen()?;
    for _ in 0..connections.parse()? {
        sockets.push(listener.accept()?.0);
    }
    Ring::new(sockets, Some(log))?.run(&mut Leader::new(followers.len()))?;
    Ok(())
}

fn load(leader: &str, outstanding: &str, seconds: &str) -> Done {
    let (outstanding, connections) = shape(outstanding)?;
    let mut sockets = Vec::new();
    for _ in 0..connections {
        sockets.push(connect(leader)?);
    }
    let mut ring = Ring::new(sockets, None)?;
    let time = Duration::from_secs_f64(seconds.parse()?);
    let mut load = Load::start(outstanding, time, ring.outboxes());
    ring.run(&mut load)?;
    writeln!(io::stdout(), "{}", load.report(outstanding))?;
    Ok(())
}
