//! Doors and gateways with TLS: the roles of their callers, their probes, and their certificates.

use super::{ADMIN, Certs, secured};
use crate::harness::{Cluster, Http, PATIENCE, Verb, eventually, margay, text};
use core::assert_matches;
use margay_tls::issue::Authority;
use margay_tls::{Credentials, Files, ReloadResult, Store, Stream, Usage, unix_seconds};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

/// A door or a gateway that gives its callers their own roles.
struct Edge {
    /// `None` if its node runs it.
    process: Option<Verb>,
    http: Http,
}

/// A connection to one.
struct Caller {
    socket: TcpStream,
    stream: Stream,
    heard: Vec<u8>,
}

impl Edge {
    fn start(cluster: &Cluster, certs: &Certs, words: &[&str]) -> Self {
        Self::start_for(certs, cluster, certs, words)
    }

    /// Its callers are those of the authorities in `callers.crt`, which begins as the authority of `callers`.
    fn start_for(callers: &Certs, cluster: &Cluster, certs: &Certs, words: &[&str]) -> Self {
        certs.make("client edge --hosts 127.0.0.1");
        certs.administer(cluster, "access grant edge write *");
        certs.write("callers.crt", &callers.read("ca.crt"));
        let (http, parent) = (Http::draw(), std::process::id().to_string());
        let mut command = margay(&[
            "--parent",
            &parent,
            "-e",
            &cluster.endpoints().join(","),
            "--timeout",
            "30s",
        ]);
        command
            .args(words)
            .args(["--listen", &http.address, "--open-probes"]);
        for (option, file) in [
            ("--cert-file", "server.crt"),
            ("--key-file", "server.key"),
            ("--trusted-ca-file", "callers.crt"),
        ] {
            command.args([option, &certs.file(file)]);
        }
        serve_with(certs, "edge");
        certs.add_to(&mut command, "edge");
        let process = Verb::of(cluster, command);
        http.says("/health", 200, "");
        Self {
            process: Some(process),
            http,
        }
    }

    /// `certs` has signed the server's certificate, and `own` that of the caller.
    fn connect(&self, certs: &Certs, (own, name): (&Certs, &str)) -> Caller {
        let [_, certificate, key] = own.files(name);
        let files = Files::new(
            Some(certs.file("ca.crt").into()),
            certificate.into(),
            key.into(),
        );
        let credentials = Arc::new(Credentials::read(&files, Usage::Client).expect("they are fit"));
        let socket = TcpStream::connect(&self.http.address).expect("it listens");
        socket.set_read_timeout(Some(PATIENCE)).expect("it is open");
        let stream = Stream::connect(credentials, &self.http.address).expect("it is an address");
        Caller {
            socket,
            stream,
            heard: Vec::new(),
        }
    }

    fn ask(&self, certs: &Certs, name: &str, request: &str, body: &str) -> String {
        let mut caller = self.connect(certs, (certs, name));
        caller.send(
            format!(
                "{request} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .as_bytes(),
        );
        caller.hear_all()
    }

    #[track_caller]
    fn answers(&self, certs: &Certs, name: &str, (path, body): (&str, &str), status: u16) {
        eventually(&format!("{status} for {name} at {path}"), || {
            let answer = self.ask(certs, name, &format!("POST {path}"), body);
            answer
                .starts_with(&format!("HTTP/1.0 {status}"))
                .ok_or(answer)
        });
    }

    fn process(&self) -> &Verb {
        self.process.as_ref().expect("the test has started it")
    }

    fn demand_problem(&self, certs: &Certs, code: &str) {
        self.process().says(code);
        let metrics = self.ask(certs, ADMIN, "GET /metrics", "");
        assert!(metrics.contains("_certificate_problems 1"), "{metrics}");
    }

    /// A WebSocket to the keyspace `locks`.
    fn socket(&self, certs: &Certs, own: (&Certs, &str)) -> Caller {
        let mut caller = self.connect(certs, own);
        caller.send(
            b"GET /v1/locks/session HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
              Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
        );
        caller.hears(r#""opened""#);
        caller
    }
}

fn serve_with(certs: &Certs, name: &str) {
    for end in ["crt", "key"] {
        certs.write(
            &format!("server.{end}"),
            &certs.read(&format!("{name}.{end}")),
        );
    }
}

impl Caller {
    fn send(&mut self, bytes: &[u8]) {
        let mut records = Vec::new();
        self.stream.send(bytes, &mut records);
        // The other side may have closed it, which reading shows.
        let _ = self.socket.write_all(&records);
    }

    /// Returns false at the end of the connection.
    fn receive(&mut self) -> bool {
        let mut bytes = [0; 4_096];
        let count = match self.socket.read(&mut bytes) {
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                panic!("it is silent after {}", self.text())
            }
            read => read.unwrap_or(0),
        };
        let is_open = count > 0
            && self
                .stream
                .receive(&bytes[..count], &mut self.heard)
                .is_ok();
        self.send(&[]);
        is_open
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.heard).into_owned()
    }

    fn hear_all(&mut self) -> String {
        while self.receive() {}
        self.text()
    }

    #[track_caller]
    fn hears(&mut self, words: &str) {
        while !self.text().contains(words) {
            assert!(
                self.receive() || self.text().contains(words),
                "no {words} in {}",
                self.text()
            );
        }
        self.heard.clear();
    }

    fn acquire(&mut self, name: &str) {
        self.command(&format!(
            r#""command":"Acquire","input":{{"name":"{name}"}}"#
        ));
    }

    /// Sends a message with these fields, in a frame whose mask is zero.
    fn command(&mut self, fields: &str) {
        let text = format!(r#"{{"id":1,{fields}}}"#);
        self.send(
            &[
                &[
                    0x81,
                    0x80 | u8::try_from(text.len()).expect("it is short"),
                    0,
                    0,
                    0,
                    0,
                ],
                text.as_bytes(),
            ]
            .concat(),
        );
    }
}

#[test]
fn a_door_gives_each_caller_its_own_role_and_a_revocation_ends_its_watch() {
    let (cluster, certs) = secured(&[1]);
    certs.administer(&cluster, "keyspace create etcd --machine kv");
    let door = Edge::start(&cluster, &certs, &["etcd"]);
    let put = ("/v3/kv/put", r#"{"key":"YQ==","value":"YQ=="}"#);
    let get = ("/v3/kv/range", r#"{"key":"YQ=="}"#);
    let reading = (
        "/v3/kv/txn",
        r#"{"success":[{"request_range":{"key":"YQ=="}}]}"#,
    );
    let deleting = (
        "/v3/kv/txn",
        r#"{"failure":[{"request_txn":{"success":[{"request_delete_range":{"key":"YQ=="}}]}}]}"#,
    );
    let (grant, snapshot) = (
        ("/v3/lease/grant", r#"{"TTL":5}"#),
        ("/v3/maintenance/snapshot", "{}"),
    );
    door.answers(&certs, ADMIN, put, 200);
    door.answers(&certs, "app", get, 403);
    door.process().says("app needs the role read on etcd");
    for (role, allowed, denied) in [
        ("backup *", vec![snapshot], vec![get, put]),
        (
            "read etc*",
            vec![get, reading, snapshot],
            vec![put, deleting, grant],
        ),
        ("read *", vec![get], vec![snapshot]),
        ("write etcd", vec![put, grant, deleting], vec![]),
    ] {
        certs.administer(&cluster, &format!("access grant app {role}"));
        allowed
            .into_iter()
            .for_each(|it| door.answers(&certs, "app", it, 200));
        denied
            .into_iter()
            .for_each(|it| door.answers(&certs, "app", it, 403));
    }
    let (mut watcher, create) = (
        door.connect(&certs, (&certs, "app")),
        r#"{"create_request":{"key":"YQ=="}}"#,
    );
    watcher.send(
        format!(
            "POST /v3/watch HTTP/1.0\r\nContent-Length: {}\r\n\r\n{create}",
            create.len()
        )
        .as_bytes(),
    );
    watcher.hears("created");
    certs.administer(&cluster, "access revoke app");
    watcher.hear_all();
    door.answers(&certs, "app", put, 403);
    // Only probes are open.
    assert_eq!(door.http.get("/metrics").unwrap(), (400, String::new()));
    door.http.says("/readyz", 200, "");

    certs.make("client elsewhere --hosts door.example");
    serve_with(&certs, "elsewhere");
    door.demand_problem(&certs, "does not name the host of 127.0.0.1:");
}

#[test]
fn only_an_administrator_of_the_store_bypasses_its_users_at_a_node_or_a_gateway() {
    let (cluster, certs) = secured(&[1]);
    certs.administer(&cluster, "keyspace create locks --machine kv");
    certs.administer(&cluster, "access grant app write locks");
    certs.administer(&cluster, "kv put locks secret s3cret");
    let gateway = Edge::start(&cluster, &certs, &["gateway"]);
    certs.administer(&cluster, "access grant edge admin locks");
    let changes = r#"{"keys":{"From":""},"from":{"revision":0,"change":0}}"#;
    let bypasses = [
        ("query", "AuthorizeAs", r#"["Owner","Root"]"#),
        ("query", "AuthorizeAs", r#"[{"User":"root"},"Root"]"#),
        ("query", "Follow", changes),
        (
            "call",
            "PutAs",
            r#"[["Owner",{"key":"a","value":"b","lease":0}]]"#,
        ),
        ("call", "ManageAs", r#"["Owner","Disarm"]"#),
    ];
    let demand_outcome = |exit: i32, status: u16| {
        for (verb, name, input) in bypasses {
            certs.exits(
                &cluster,
                ("app", &format!("{verb} locks {name} {input}")),
                exit,
            );
            let kind = if verb == "call" {
                "commands"
            } else {
                "queries"
            };
            gateway.answers(
                &certs,
                "app",
                (&format!("/v1/locks/{kind}/{name}"), input),
                status,
            );
        }
        certs.exits(&cluster, ("app", "kv get locks secret"), exit);
    };
    demand_outcome(0, 200);

    let manage = |change: &str| format!(r#"call locks ManageAs ["Owner",{change}]"#);
    certs.administer(&cluster, &manage(r#"{"AddUser":["root",null]}"#));
    certs.administer(&cluster, &manage(r#"{"GrantRole":["root","root"]}"#));
    certs.exits(&cluster, ("app", &manage(r#""Enable""#)), 5);
    certs.administer(&cluster, &manage(r#""Enable""#));
    demand_outcome(5, 403);
    let mut socket = gateway.socket(&certs, (&certs, "app"));
    socket.command(r#""command":"ManageAs","input":["Owner","Disable"]"#);
    socket.hears("app needs the role admin on locks");
    certs.exits(
        &cluster,
        ("app", r#"query locks AuthorizeAs ["Anonymous","Any"]"#),
        10,
    );

    certs.administer(&cluster, "access grant app admin locks");
    demand_outcome(0, 200);
}

#[test]
fn a_door_serves_a_store_with_users_only_as_its_administrator() {
    let (cluster, certs) = secured(&[1]);
    certs.administer(&cluster, "keyspace create etcd --machine kv");
    let door = Edge::start(&cluster, &certs, &["etcd"]);
    for (call, status) in [
        (
            ("/v3/auth/user/add", r#"{"name":"root","password":"a"}"#),
            200,
        ),
        (
            ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
            200,
        ),
        (("/v3/auth/enable", "{}"), 403),
    ] {
        door.answers(&certs, ADMIN, call, status);
    }
    certs.administer(&cluster, r#"call etcd ManageAs ["Owner","Enable"]"#);
    door.http.says("/health", 503, "");
    door.process().says("admin if the store has users");
    let refusal = certs.exits(
        &cluster,
        ("edge", "etcd --listen 127.0.0.1:0 --insecure"),
        5,
    );
    assert!(refusal.contains("grant PRINCIPAL admin etcd"), "{refusal}");
    certs.administer(&cluster, "access grant edge admin etcd");
    door.http.says("/health", 200, "");
}

#[test]
fn a_lock_outlives_a_change_of_authority_at_a_gateway_and_ends_with_its_role() {
    let (cluster, certs) = secured(&[1]);
    certs.administer(&cluster, "keyspace create locks --machine lock");
    certs.administer(&cluster, "access grant app read locks");
    let gateway = Edge::start(&cluster, &certs, &["gateway", "--silence-max", "10m"]);
    gateway.answers(&certs, "app", ("/v1/kv/queries/Get", r#"{"key":"a"}"#), 403);
    gateway.answers(
        &certs,
        ADMIN,
        ("/v1/kv/commands/Put", r#"{"key":"a","value":"b"}"#),
        200,
    );
    let mut former = gateway.socket(&certs, (&certs, "app"));
    former.acquire("a");
    former.hears("app needs the role write on locks");
    certs.administer(&cluster, "access grant app write *");
    gateway.answers(&certs, "app", ("/v1/kv/queries/Get", r#"{"key":"a"}"#), 200);

    let next = Certs::new(&cluster, "next");
    certs.write(
        "callers.crt",
        &(certs.read("ca.crt") + &next.read("ca.crt")),
    );
    gateway.process().says("authorities=2");
    let mut holder = gateway.socket(&certs, (&next, "app"));
    holder.acquire("a");
    holder.hears("Granted");
    certs.write("callers.crt", &next.read("ca.crt"));
    former.hears("trusted no more");
    // Each connection is checked at a time of its own, within two seconds.
    std::thread::sleep(std::time::Duration::from_secs(2));
    certs.exits(&cluster, (ADMIN, "lock a --no-wait -- true"), 10);
    holder.acquire("b");
    holder.hears("Granted");

    certs.administer(&cluster, "access revoke app");
    holder.hears("was revoked");
    certs.administer(&cluster, "lock a -- true");

    certs.write("callers.crt", &certs.read("ca.crt"));
    let authority =
        Authority::read(certs.file("ca.crt").as_ref(), certs.file("ca.key").as_ref()).unwrap();
    let issued = authority
        .client(
            "edge",
            &["127.0.0.1".to_owned()],
            1..=unix_seconds() + 86_400,
        )
        .unwrap();
    certs.write("server.crt", &issued.certificate_pem);
    certs.write("server.key", &issued.key_pem);
    gateway.demand_problem(&certs, "the certificate of edge expires on");
}

#[test]
fn a_proxy_that_checks_no_roles_does_not_begin_to_trust_the_authority_of_the_cluster() {
    let (cluster, certs) = secured(&[1]);
    let other = Certs::new(&cluster, "other");
    let gateway = Edge::start_for(&other, &cluster, &certs, &["gateway"]);
    let both = other.read("ca.crt") + &certs.read("ca.crt");
    certs.write("callers.crt", &both);
    gateway.process().says("so that it checks roles");
    let answer = gateway.ask(&certs, "app", "POST /v1/kv/queries/Get", r#"{"key":"a"}"#);
    assert_eq!(answer, "");
}

#[test]
fn a_proxy_on_loopback_does_not_lend_its_certificate_unless_it_is_told_to() {
    let (cluster, certs) = secured(&[1]);
    for verb in ["gateway", "etcd"] {
        let line = format!("{verb} --listen 127.0.0.1:0");
        let refusal = certs.exits(&cluster, (ADMIN, &line), 3);
        assert!(
            refusal.contains("M260") && refusal.contains("--insecure"),
            "{refusal}"
        );
    }
}

#[test]
fn a_node_and_its_proxies_take_no_certificates_of_another_cluster() {
    let (cluster, certs) = secured(&[1]);
    let staging = Certs(cluster.directory().join("staging"));
    staging.make("init --cluster staging --nodes 127.0.0.1");
    let install = |certs: &Certs, name: &str| {
        let files = [&format!("{name}.crt"), &format!("{name}.key"), "ca.crt"];
        certs.write("bundle", &files.map(|it| certs.read(it)).concat());
        let mut install = margay(&["certs", "install", "--data", text(cluster.nodes[0].data())]);
        let bundle = std::fs::File::open(certs.file("bundle")).unwrap();
        install.stdin(bundle).output().unwrap().status.code()
    };
    assert_eq!(install(&staging, "127.0.0.1"), Some(3));
    assert_eq!(install(&certs, "node"), Some(0));

    let [authorities, certificate, key] = certs.files("node");
    let files = Files::new(Some(authorities.into()), certificate.into(), key.into());
    let of_proxy = Store::open(files, Usage::Server).unwrap();
    for (own, other) in [
        ("ca.crt", "ca.crt"),
        ("node.crt", "127.0.0.1.crt"),
        ("node.key", "127.0.0.1.key"),
    ] {
        certs.write(own, &staging.read(other));
    }
    assert_matches!(of_proxy.reload(), ReloadResult::Refused(it) if it.reason.contains("staging"));
}

#[test]
fn taking_a_role_away_fails_while_a_node_has_not_confirmed_it() {
    let (mut cluster, certs) = secured(&[1; 3]);
    cluster.nodes[2].kill();
    for (change, exit) in [
        ("grant app write kv", 0),
        ("grant app read kv", 10),
        ("revoke app", 10),
    ] {
        certs.exits(&cluster, (ADMIN, &format!("access {change}")), exit);
    }
}

#[test]
fn a_gateway_lets_readers_watch_and_follows_the_administrators_of_the_nodes() {
    let (mut cluster, certs) = secured(&[1]);
    certs.make("client somebody");
    certs.administer(&cluster, "keyspace create locks --machine map");
    certs.administer(&cluster, "access grant app read locks");
    let gateway = Edge::start(&cluster, &certs, &["gateway"]);
    let mut reader = gateway.socket(&certs, (&certs, "app"));
    reader.command(r#""command":"Watch","input":{"key":"a","reach":"Key"}"#);
    reader.hears(r#""status":"applied""#);

    let put = ("/v1/kv/commands/Put", r#"{"key":"a","value":"b"}"#);
    gateway.answers(&certs, "somebody", put, 200);
    cluster.nodes[0].kill();
    cluster.nodes[0].add_setting(&format!("security.admin={ADMIN}"));
    cluster.nodes[0].spawn();
    gateway.answers(&certs, "somebody", put, 403);
}

#[test]
fn a_node_opens_only_its_probes_and_tells_of_certificates_of_another_cluster() {
    let mut cluster = Cluster::blank(0);
    let (certs, mut node) = (Certs::new(&cluster, "certs"), cluster.stranger("n1"));
    let http = Http::draw();
    node.add_setting(&format!("http.listen={}", http.address));
    node.add_setting("http.tls=open-probes");
    certs.start(&mut node, "required", "node");
    cluster.nodes.push(node);
    assert_eq!(http.says("/readyz", 503, "not ready"), "not ready\n");
    certs.administer(
        &cluster,
        &format!(
            "bootstrap --name staging --nodes {}",
            cluster.endpoints()[0]
        ),
    );
    http.says("/readyz", 200, "ready");
    http.says("/metrics", 400, "needs TLS");
    crate::harness::demand_printed(&cluster.nodes[0], &["M279", "staging", "prod"]);
}

#[test]
fn loadgen_measures_a_door_with_the_certificate_that_it_is_given() {
    let (cluster, certs) = secured(&[1]);
    certs.administer(&cluster, "keyspace create etcd --machine kv");
    let door = Edge::start(&cluster, &certs, &["etcd"]);
    for (name, is_allowed) in [(ADMIN, true), ("app", false)] {
        let [authority, certificate, key] = certs.files(name);
        let mut command = std::process::Command::new(crate::open_loop::generator());
        command.args(["etcd", &door.http.address, "--tls-ca", &authority]);
        command.args(["--tls-cert", &certificate, "--tls-key", &key]);
        command.args("--check --keys 40 --in-flight 2 --warmup 0s --duration 200ms".split(' '));
        let output = command.output().unwrap();
        assert_eq!(output.status.success(), is_allowed, "{output:?}");
    }
}

#[test]
fn a_door_and_a_gateway_with_the_key_of_their_node_give_callers_only_their_own_roles() {
    let mut cluster = Cluster::founders(1);
    let certs = Certs::new(&cluster, "certs");
    let [door, gateway] = ["etcd", "gateway"].map(|verb| {
        let http = Http::draw();
        cluster.nodes[0].add_setting(&format!("{verb}.listen={}", http.address));
        Edge {
            process: None,
            http,
        }
    });
    cluster.nodes[0].add_setting("http.tls=open-probes");
    certs.start(&mut cluster.nodes[0], "required", "node");
    for (edge, call) in [
        (&door, ("/v3/kv/put", r#"{"key":"YQ=="}"#)),
        (&gateway, ("/v1/etcd/queries/Status", "null")),
    ] {
        edge.http.says("/health", 200, "");
        edge.answers(&certs, ADMIN, call, 200);
        edge.answers(&certs, "app", call, 403);
    }
    certs.administer(&cluster, "access grant app write etcd");
    door.answers(&certs, "app", ("/v3/kv/put", r#"{"key":"YQ=="}"#), 200);
    door.answers(
        &certs,
        "app",
        ("/v3/maintenance/transfer-leadership", "{}"),
        403,
    );

    assert!(!certs.administer(&cluster, "status").contains("plain text"));
    cluster.nodes[0].kill();
    cluster.nodes[0].add_setting("etcd.options=--insecure");
    certs.start(&mut cluster.nodes[0], "required", "node");
    door.http.says("/health", 200, "");
    let status = certs.administer(&cluster, "status");
    assert!(
        status.contains("plain text at node 1: its door"),
        "{status}"
    );

    cluster.nodes[0].kill();
    let [_, cert, key] = certs.files("node");
    cluster.nodes[0].add_setting(&format!(
        "gateway.options=--insecure --tls-cert {cert} --tls-key {key}"
    ));
    let refused = cluster.nodes[0].command().output().unwrap();
    assert!(
        super::printed(&refused).contains("all rights of the node"),
        "{refused:?}"
    );
}

#[test]
fn the_certificate_of_a_door_counts_for_its_node_and_a_bad_one_keeps_only_the_door_down() {
    let mut cluster = Cluster::founders(1);
    let (certs, http) = (Certs::new(&cluster, "certs"), Http::draw());
    let authority =
        Authority::read(certs.file("ca.crt").as_ref(), certs.file("ca.key").as_ref()).unwrap();
    let issue = |until_seconds: u64| {
        let issued = authority
            .client("door", &["127.0.0.1".to_owned()], 1..=until_seconds)
            .unwrap();
        certs.write("server.crt", &issued.certificate_pem);
        certs.write("server.key", &issued.key_pem);
    };
    issue(unix_seconds() + 86_400);
    let [certificate, key] = ["server.crt", "server.key"].map(|it| certs.file(it));
    cluster.nodes[0].add_setting(&format!("etcd.listen={}", http.address));
    cluster.nodes[0].add_setting(&format!(
        "etcd.options=--cert-file {certificate} --key-file {key} --insecure"
    ));
    certs.start(&mut cluster.nodes[0], "required", "node");
    certs.demand_said(
        &cluster,
        "health",
        "in `margay etcd`: the certificate of door expires on",
    );
    certs.exits(&cluster, (ADMIN, "health"), 10);
    certs.demand_said(&cluster, "status", "at the door or gateway of node 1");

    issue(2);
    certs.demand_said(&cluster, "health", "M273");
    for problem in ["has expired", "No such file"] {
        certs.start(&mut cluster.nodes[0], "required", "node");
        assert!(
            certs
                .demand_said(&cluster, "health", problem)
                .contains("M264")
        );
        certs.administer(&cluster, "kv put etcd replica serves");
        let _ = std::fs::remove_file(&certificate);
    }
    certs.write("server.crt", &certs.read("app.crt"));
    certs.write("server.key", &certs.read("app.key"));
    certs.demand_said(
        &cluster,
        "health",
        "lacks the extended key usage for servers",
    );
    certs.exits(&cluster, (ADMIN, "health"), 10);
    issue(unix_seconds() + 90 * 86_400);
    certs.administer(&cluster, "health --wait");
}
