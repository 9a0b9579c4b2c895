//! Nodes with TLS: who gets in, what each may do, and how a running cluster gets and changes its certificates.

mod backups;
mod changes;
mod connections;
mod edge;
mod kinds;
mod outsiders;
mod roles;

use crate::harness::{Cluster, Node, eventually, margay, text};
use margay_client::tls::Tls;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

/// The principal of `security.admin`.
const ADMIN: &str = "boss";

/// A folder of `margay certs`.
pub(crate) struct Certs(PathBuf);

impl Certs {
    /// An authority, and certificates for `node`, the administrator and `app`.
    pub(crate) fn new(cluster: &Cluster, name: &str) -> Self {
        let certs = Self(cluster.directory().join(name));
        certs.make("init --cluster prod");
        certs.make("node node --hosts 127.0.0.1");
        certs.make(&format!("client {ADMIN}"));
        certs.make("client app");
        certs
    }

    fn make(&self, line: &str) {
        let (action, more) = line.split_once(' ').expect("it has several words");
        let mut command = margay(&["certs", action, text(&self.0)]);
        let output = command.args(more.split(' ')).output().expect("it runs");
        assert!(output.status.success(), "{line}: {output:?}");
    }

    fn file(&self, name: &str) -> String {
        text(&self.0.join(name)).to_owned()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).expect("it was made")
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.file(name), content).expect("the folder is ours");
    }

    /// The files of the authority, of a certificate and of its key.
    fn files(&self, name: &str) -> [String; 3] {
        ["ca.crt", &format!("{name}.crt"), &format!("{name}.key")].map(|it| self.file(it))
    }

    fn tls(&self, name: &str) -> Tls {
        let [ca, cert, key] = self.files(name);
        Tls::new(ca, cert, key).expect("they are fit")
    }

    fn add_to(&self, command: &mut Command, name: &str) {
        for (option, file) in ["--tls-ca", "--tls-cert", "--tls-key"]
            .iter()
            .zip(self.files(name))
        {
            command.args([option, file.as_str()]);
        }
    }

    /// Starts a node, or starts it again, with this mode and certificate.
    pub(crate) fn start(&self, node: &mut Node, mode: &str, name: &str) {
        if node.is_running() {
            assert!(node.stop().success());
        }
        for (key, value) in ["ca", "cert", "key"].iter().zip(self.files(name)) {
            node.add_setting(&format!("security.{key}={value}"));
        }
        node.add_setting(&format!("security.mode={mode}"));
        node.add_setting(&format!("security.admin=somebody, {ADMIN}"));
        node.spawn();
        // A node with TLS has an answer for plain text, too.
        eventually("an answer", || {
            match margay_client::operator::node_info(&node.address(), crate::harness::PATIENCE) {
                Err(error) if !margay_client::tls::is_refusal(&error.to_string()) => {
                    Err(node.log())
                }
                Ok(_) | Err(_) => Ok(()),
            }
        });
    }

    /// Runs a line of the command line as this principal.
    fn run(&self, cluster: &Cluster, name: &str, line: &str) -> Output {
        let mut command = margay(&["-e", &cluster.endpoints().join(","), "--timeout", "30s"]);
        self.add_to(&mut command, name);
        command.args(line.split(' ')).output().expect("it runs")
    }

    /// The same, which must end with this exit code. Returns all that it has printed.
    #[track_caller]
    fn exits(&self, cluster: &Cluster, (name, line): (&str, &str), code: i32) -> String {
        let output = self.run(cluster, name, line);
        assert_eq!(
            output.status.code(),
            Some(code),
            "{name}: {line}: {output:?}"
        );
        printed(&output)
    }

    #[track_caller]
    fn administer(&self, cluster: &Cluster, line: &str) -> String {
        self.exits(cluster, (ADMIN, line), 0)
    }

    /// Waits until a line of the administrator prints these words.
    fn demand_said(&self, cluster: &Cluster, line: &str, words: &str) -> String {
        eventually(words, || {
            let said = printed(&self.run(cluster, ADMIN, line));
            if said.contains(words) {
                Ok(said)
            } else {
                Err(said)
            }
        })
    }
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Starts nodes with so many shards each that require TLS, and forms a cluster with the `map` called `kv`.
fn secure(cluster: &mut Cluster, certs: &Certs, shards: &[usize]) {
    for count in shards {
        let mut node = cluster.stranger(&format!("n{}", cluster.nodes.len() + 1));
        node.set_cores(&format!("anywhere:{count}"));
        certs.start(&mut node, "required", "node");
        cluster.nodes.push(node);
    }
    let rate_limit = margay_client::operator::Deadline::after(std::time::Duration::from_secs(1));
    let nodes = cluster.endpoints().join(",");
    certs.administer(cluster, &format!("bootstrap --name prod --nodes {nodes}"));
    certs.administer(cluster, "keyspace create kv --machine map");
    certs.demand_said(cluster, "health", "HEALTHY");
    // A node logs one refused connection in a second, and it has refused the plain text with which `start` polled it.
    // On a fast host that second is not over yet, and the test's own first refusal would not be logged.
    rate_limit.left().into_iter().for_each(crate::harness::pass);
}

fn secured(shards: &[usize]) -> (Cluster, Certs) {
    let mut cluster = Cluster::blank(0);
    let certs = Certs::new(&cluster, "certs");
    secure(&mut cluster, &certs, shards);
    (cluster, certs)
}
