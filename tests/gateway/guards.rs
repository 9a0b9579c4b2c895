//! Who gets into a gateway, and how many.

use crate::harness::{Answer, Gateway, SERVER, cluster, command, fails, until};
use crate::tools;

use serde_json::{Value, json};
use std::io::{Read, Write};
use std::process::Command;
use std::time::Duration;

use tokio_tungstenite::tungstenite;

const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                       Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";

#[test]
fn only_pages_of_allowed_origins_may_call() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &["--allow-origin", "https://app.example"]);
    let from = |origin: &str, start: &str, more: &str| {
        let headers = format!("Origin: {origin}\r\n{more}");
        Answer::of(gateway.send(start, &headers, r#"{"id": 1}"#))
    };
    let submit = "POST /v1/jobs/commands/Submit";
    for origin in ["http://app.example", "https://app.example.org", "null"] {
        from(origin, submit, "").is_refusal(403, "--allow-origin");
        from(origin, "GET /v1/jobs/session", UPGRADE).is_refusal(403, "--allow-origin");
    }
    assert_eq!(gateway.output("jobs/queries/Length", &Value::Null), 0);
    for (start, status) in [("OPTIONS /v1/jobs/commands/Submit", 204), (submit, 200)] {
        let answer = from("https://app.example", start, "");
        assert_eq!(answer.status, status);
        assert!(answer.head.contains("allow-origin: https://app.example"));
    }
}

#[test]
fn with_an_authority_only_clients_with_a_certificate_get_in() {
    let Some(_) = tools::curl() else { return };
    let (cluster, folder) = (cluster(1, &["jobs"]), tempfile::tempdir().unwrap());
    let file = |name: &str| folder.path().join("certs").join(name).display().to_string();
    for words in [
        "init certs --cluster test",
        "client certs door --hosts 127.0.0.1",
        "client certs ada",
    ] {
        let mut certs = Command::new(SERVER);
        certs
            .current_dir(&folder)
            .arg("certs")
            .args(words.split(' '));
        assert!(certs.output().unwrap().status.success());
    }
    let [ca, cert, key] = ["ca.crt", "door.crt", "door.key"].map(file);
    let tls = [
        "--cert-file",
        &cert,
        "--key-file",
        &key,
        "--trusted-ca-file",
        &ca,
    ];
    let gateway = Gateway::start(&cluster, &tls);
    let is_applied = |scheme: &str, more: &[&str]| {
        let url = format!("{scheme}://{}/v1/jobs/commands/Submit", gateway.address);
        let mut curl = tools::curl().unwrap();
        curl.args([
            "--noproxy",
            "*",
            "--cacert",
            &ca,
            "-d",
            r#"{"id": 1}"#,
            &url,
        ]);
        String::from_utf8_lossy(&curl.args(more).output().unwrap().stdout).contains("Added")
    };
    assert!(!is_applied("http", &[]));
    assert!(!is_applied("https", &[]));
    assert!(is_applied(
        "https",
        &["--cert", &file("ada.crt"), "--key", &file("ada.key")]
    ));

    let exposed = command(&cluster, &["gateway", "--listen", "0.0.0.0:0"]);
    fails(exposed, 3, &["--insecure"]);
}

#[test]
fn more_sockets_are_refused_and_silent_connections_make_way() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(
        &cluster,
        &["--silence-max", "5m", "--memory-budget", "64MiB"],
    );
    let mut sockets = Vec::from_iter((0..32).map(|_| gateway.open("jobs")));
    let url = format!("ws://{}/v1/jobs/session", gateway.address);
    let one_more = || tungstenite::client(&url, gateway.connect()).map_err(|it| it.to_string());
    assert!(one_more().unwrap_err().contains("503"));
    sockets.pop();
    until("its place", || one_more().is_ok());

    let _silent = Vec::from_iter((0..600).map(|_| gateway.connect()));
    assert_eq!(gateway.output("jobs/queries/Length", &Value::Null), 0);
    let mut metrics = String::new();
    gateway
        .send("GET /metrics", "", "")
        .read_to_string(&mut metrics)
        .unwrap();
    for line in [
        "connections_limit 512",
        "websockets_limit 32",
        "budget_bytes 67108864",
        r#"requests_total{outcome="answered"} 1"#,
    ] {
        assert!(
            metrics.contains(&format!("margay_gateway_{line}")),
            "{metrics}"
        );
    }
}

#[test]
fn a_body_past_a_limit_is_refused_before_it_is_read_or_decoded() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &[]);
    let mut stream = gateway.connect();
    let head = "POST /v1/jobs/queries/Length HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000000\r\n\r\n";
    stream.write_all(head.as_bytes()).unwrap();
    Answer::of(stream).is_refusal(413, "at most");
    let objects = format!("[{}0]", "{},".repeat(600_000));
    gateway
        .post("jobs/commands/Submit", &objects)
        .is_refusal(413, "objects");
}

#[test]
fn large_bodies_that_never_end_leave_room_for_small_ones() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &["--memory-budget", "64MiB"]);
    let head = "POST /v1/jobs/queries/Length HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2097152\r\n\r\n";
    let almost = head.to_owned() + &" ".repeat((2 << 20) - 1);
    let stall = |_| {
        let mut stream = gateway.connect();
        stream.write_all(almost.as_bytes()).unwrap();
        stream
    };
    let large = || gateway.post("jobs/queries/Length", &" ".repeat(2 << 20));
    let mut stalled = Vec::from_iter((0..4).map(stall));
    until("the room to be full", || {
        stalled.push(stall(0));
        large().status == 503
    });
    assert_eq!(gateway.output("jobs/queries/Length", &Value::Null), 0);
    drop(stalled);
    until("room", || large().status == 200);
}

#[test]
fn simultaneous_takes_of_large_items_stay_within_the_budget() {
    let cluster = cluster(1, &["queue"]);
    let gateway = Gateway::start(&cluster, &["--memory-budget", "64MiB"]);
    let item = "x".repeat(250_000);
    let push = json!({"queue": "q", "items": [item, item, item]});
    for _ in 0..16 {
        assert!(gateway.output("queue/commands/Push", &push)["Ok"].is_number());
    }
    let mut sockets = [(); 16].map(|()| gateway.open("queue"));
    let buffered_bytes = || {
        let mut text = String::new();
        let mut metrics = gateway.send("GET /metrics", "", "");
        metrics.read_to_string(&mut text).unwrap();
        let (_, rest) = text.split_once("\nmargay_gateway_buffered_bytes ").unwrap();
        rest.lines().next().unwrap().parse::<usize>().unwrap()
    };
    // So all takes are under way before the first has its item.
    cluster.node(1).pause();
    let take = json!({"queue": "q", "count": 3, "lease": {"secs": 600, "nanos": 0}});
    for socket in &mut sockets {
        socket.send(&json!({"command": "Take", "input": take}));
    }
    buffered_bytes();
    cluster.node(1).resume();
    let demand_whole = &|answer: Value| {
        let is_refused = answer["error"]["code"] == "unavailable";
        assert!(is_refused || answer["output"]["Ok"]["items"][2]["bytes"] == item);
    };
    std::thread::scope(|scope| {
        let takers = sockets.map(|mut it| scope.spawn(move || demand_whole(it.next())));
        while !takers.iter().all(|it| it.is_finished()) {
            let bytes = buffered_bytes();
            assert!(bytes <= 24 << 20, "{bytes} are over three eighths");
            std::thread::sleep(Duration::from_millis(2));
        }
    });
}

#[test]
fn a_command_that_holds_for_its_session_is_marked_and_refused_by_post() {
    let cluster = cluster(1, &["lock"]);
    let gateway = Gateway::start(&cluster, &[]);
    let post = |name: &str, body| {
        Answer::of(gateway.send(&format!("POST /v1/lock/commands/{name}"), "", body))
    };
    for name in ["Acquire", "Acquire?level=linearizable"] {
        post(name, r#"{"name": "a"}"#).is_refusal(409, "WebSocket");
    }
    assert_eq!(post("Release", r#"{"fence": 1}"#).status, 200);
    let document = Answer::of(gateway.send("GET /openapi.json", "", "")).json;
    let holds = |name: &str| &document["paths"][format!("/v1/lock/commands/{name}")]["post"]["x-holds-for-session"];
    assert!(*holds("Acquire") == true && holds("Release").is_null());
}
