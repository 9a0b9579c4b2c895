//! Roles and the audit, from the command line and from programs.

use super::{ADMIN, Certs, secured};
use crate::harness::{Cluster, Dev, PATIENCE, Verb, demand_printed, margay};
use margay_client::resources::map::{Get, Map, Put};
use margay_client::{Client, ClientError, Options, QueryLevel, Refusal};
use rustix::process::Signal;
use serde_json::Value;

fn audited(cluster: &Cluster, certs: &Certs) -> Vec<String> {
    let audit = certs.demand_said(cluster, "audit -o json", "actions");
    let audit: Value = serde_json::from_str(&audit).expect("JSON");
    let actions = audit["actions"].as_array().expect("a list").iter();
    let told = actions.map(|it| format!("{} {}", it["principal"], it["action"]));
    told.collect()
}

/// The group of `kv` is on the second shard, so connections are handed over, and operators' requests hop.
#[test]
fn roles_hold_on_every_shard_reach_open_connections_and_are_audited() {
    let (mut cluster, certs) = secured(&[2, 2, 2]);
    let denied = |cluster: &_, line| {
        let said = certs.exits(cluster, ("app", line), 5);
        assert!(said.contains("M277"), "{line}: {said}");
    };
    for line in ["status", "kv get kv greeting", "access grant app admin *"] {
        denied(&cluster, line);
    }
    certs.administer(&cluster, "access grant app read k*");
    certs.administer(&cluster, "kv put kv greeting very-secret");
    assert_eq!(
        certs
            .exits(&cluster, ("app", "kv get kv greeting"), 0)
            .trim(),
        "very-secret"
    );
    certs.exits(&cluster, ("app", "status"), 0);
    for line in [
        "kv put kv greeting no",
        "session list",
        "keyspace delete kv --yes",
        "audit",
    ] {
        denied(&cluster, line);
    }

    let mut command = margay(&[
        "-e",
        &cluster.endpoints().join(","),
        "kv",
        "watch",
        "kv",
        "greeting",
    ]);
    certs.add_to(command.args(["--after", "0"]), "app");
    let mut watch = Verb::of(&cluster, command);
    watch.says("very-secret");
    let said = certs.administer(&cluster, "access revoke app");
    assert!(said.contains("app has no role"));
    certs.administer(&cluster, "kv put kv greeting not-for-app");
    watch.demand_exit(5);
    assert!(!watch.printed().contains("not-for-app"));
    certs.exits(&cluster, (ADMIN, "access revoke app"), 5);

    certs.administer(&cluster, "access grant app admin kv");
    certs.exits(&cluster, ("app", "session list --group 1"), 0);
    certs.exits(&cluster, ("app", "keyspace delete kv --yes"), 0);
    certs.demand_said(&cluster, "audit", "delete keyspace kv");
    certs.demand_said(&cluster, "audit", "seal groups");
    for node in &mut cluster.nodes {
        certs.start(node, "required", "node");
    }
    let mut actions = audited(&cluster, &certs);
    // The leader of the group records the seal, which may reach the audit after the deletion.
    actions.retain(|it| it != r#""app" "seal groups for deletion""#);
    let last = [
        r#""boss" "grant read on k* to app""#,
        r#""boss" "revoke the role of app on k*""#,
        r#""boss" "grant admin on kv to app""#,
        r#""app" "delete keyspace kv""#,
    ];
    assert!(actions.ends_with(&last.map(str::to_owned)), "{actions:?}");
    certs.exits(&cluster, ("app", "keyspace create kv --machine map"), 0);
    let logs: String = cluster.nodes.iter().map(|it| it.log()).collect();
    assert!(logs.contains("needs the role write on kv") && !logs.contains("very-secret"));
    assert!(!logs.contains("greeting") && !logs.contains("PRIVATE"));

    // The administrator of the settings needs no quorum, and no grants.
    cluster.nodes.iter_mut().for_each(|it| it.kill());
    certs.start(&mut cluster.nodes[0], "required", "node");
    assert!(
        certs
            .exits(&cluster, (ADMIN, "health"), 10)
            .contains("M305")
    );
}

#[test]
fn a_program_on_tokio_sends_megabytes_and_can_match_a_denial() {
    let (cluster, certs) = secured(&[1]);
    certs.administer(&cluster, "access grant app write kv");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(Box::pin(async {
        let (address, tls) = (cluster.nodes[0].address(), certs.tls("app"));
        let client = Client::connect_tls(&address, &tls, Options::default(), PATIENCE);
        let kv = client.await.unwrap().keyspace::<Map>("kv").await.unwrap();
        let (key, value) = (
            b"large",
            &(0..=250).cycle().take(900_000).collect::<Vec<u8>>(),
        );
        for _ in 0..5 {
            kv.of(key).call(&Put { key, value }).await.unwrap().unwrap();
        }
        certs.administer(&cluster, "access grant app read kv");
        let denied = kv.of(key).call(&Put { key, value: b"" }).await;
        assert_eq!(denied.unwrap_err(), ClientError::Refused(Refusal::DENIED));
        let got = kv
            .of(key)
            .ask(&Get { key }, QueryLevel::Linearizable)
            .await
            .unwrap();
        assert!(got.value().unwrap().unwrap().value == value);
    }));
    demand_printed(&cluster.nodes[0], &["M277", "app at 127.0.0.1:"]);
}

#[test]
fn dev_makes_certificates_and_keeps_them_for_its_next_start() {
    let mut dev = Dev::place(1);
    let (port, folder) = (dev.port(), dev.directory().join("kept"));
    let mut first = None;
    for (line, printed) in [("kv put kv a one", "new key"), ("kv get kv a", "one")] {
        dev.start(&[
            "--tls",
            "-n",
            "1",
            "--port",
            &port,
            "--data",
            folder.to_str().unwrap(),
        ]);
        let files = dev.ready()["tls"].clone();
        let key = std::fs::read(files["key"].as_str().unwrap()).unwrap();
        assert!(*first.get_or_insert(key.clone()) == key);
        let mut command = margay(&["-e", &format!("127.0.0.1:{port}"), "--timeout", "30s"]);
        assert_eq!(
            command
                .args(line.split(' '))
                .output()
                .unwrap()
                .status
                .code(),
            Some(5)
        );
        for name in ["ca", "cert", "key"] {
            command.env(
                format!("MARGAY_TLS_{}", name.to_uppercase()),
                files[name].as_str().unwrap(),
            );
        }
        let output = command.output().unwrap();
        assert!(super::printed(&output).contains(printed), "{output:?}");
        dev.tell(Signal::TERM);
        assert!(dev.wait().success());
    }
}
