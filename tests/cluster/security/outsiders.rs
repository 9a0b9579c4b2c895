//! Certificates that `openssl` has made, and `openssl` and `curl` as clients.

use super::{Certs, printed, secure, secured};
use crate::harness::{Cluster, Http, demand_printed, eventually, skip};
use std::process::{Command, Stdio};

fn lacks(program: &str, version: &str) -> bool {
    let lacks = Command::new(program).arg(version).output().is_err();
    if lacks {
        skip(program, "it is not installed");
    }
    lacks
}

/// A root with RSA, an intermediate with P-384, a node with a key in PKCS#1, and clients with SEC1 and Ed25519.
const AUTHORITY: &str = r#"
sign() { # name, subject, issuer, extensions
    openssl req -new -key $1.key -subj "$2" |
        openssl x509 -req -CA $3.crt -CAkey $3.key -CAcreateserial -days 99 -text -extfile <(printf "$4") -out $1.crt
}
openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -subj /CN=Root -days 99
openssl ecparam -name secp384r1 -genkey -out middle.key
sign middle /CN=Middle ca 'basicConstraints=critical,CA:TRUE'
openssl genrsa 2048 | openssl rsa -traditional -out node.key
sign node '/O=Example/OU=margay-node:prod/CN=n1' middle 'subjectAltName=IP:127.0.0.1'
openssl ecparam -name prime256v1 -genkey -out boss.key
sign boss /CN=boss middle 'extendedKeyUsage=clientAuth'
openssl genpkey -algorithm ed25519 -out app.key
sign app '/CN=Billing Service' ca 'extendedKeyUsage=clientAuth'
cat middle.crt >>node.crt
cat middle.crt >>boss.crt
sed -i 's/$/\r/' boss.crt boss.key
"#;

#[test]
fn a_cluster_runs_on_certificates_of_openssl_which_gets_in_with_one_and_not_without() {
    if lacks("openssl", "version") {
        return;
    }
    let mut cluster = Cluster::blank(0);
    let certs = Certs(cluster.directory().to_owned());
    let made = Command::new("bash")
        .args(["-ec", AUTHORITY])
        .current_dir(&certs.0)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    secure(&mut cluster, &certs, &[1, 1]);
    certs.exits(&cluster, ("app", "kv put kv a b"), 5);
    let logs: String = cluster.nodes.iter().map(|it| it.log()).collect();
    let mut refusals = logs.lines().filter(|it| it.contains("M278"));
    assert!(refusals.all(|it| it.contains("plain text")), "{logs}");

    let node = &cluster.nodes[0];
    let client = |more: &[&str]| {
        let mut command = Command::new("openssl");
        command.args([
            "s_client",
            "-connect",
            &node.address(),
            "-CAfile",
            "ca.crt",
            "-ign_eof",
        ]);
        command
            .args(more)
            .current_dir(&certs.0)
            .stdin(Stdio::null());
        printed(&command.output().unwrap())
    };
    let said = client(&[]);
    assert!(said.contains("alert certificate required"), "{said}");
    demand_printed(node, &["M278", "has shown no certificate"]);
    let said = client(&[
        "-cert",
        "app.crt",
        "-key",
        "app.key",
        "-verify_ip",
        "127.0.0.1",
    ]);
    assert!(
        said.contains("Verification: OK") && said.contains("TLSv1.3") && !said.contains("alert"),
        "{said}"
    );
    let said = client(&["-cert", "app.crt", "-key", "app.key", "-tls1_2"]);
    assert!(said.contains("alert"), "{said}");
}

/// The status of an answer, and its body; `000` if there is none.
fn curl(certs: &Certs, name: Option<&str>, arguments: &[&str]) -> String {
    let mut command = Command::new("curl");
    command.args([
        "-s",
        "--noproxy",
        "*",
        "-w",
        " %{http_code}",
        "--cacert",
        &certs.file("ca.crt"),
    ]);
    if let Some([_, cert, key]) = name.map(|it| certs.files(it)) {
        command.args(["--cert", &cert, "--key", &key]);
    }
    printed(&command.args(arguments).output().expect("it is installed"))
}

#[test]
fn the_http_port_follows_the_mode_unless_it_is_told_otherwise() {
    if lacks("curl", "--version") {
        return;
    }
    let ((mut cluster, certs), http) = (secured(&[1]), Http::draw());
    let [plain, tls] = ["http", "https"].map(|it| format!("{it}://{}/livez", http.address));
    cluster.nodes[0].add_setting(&format!("http.listen={}", http.address));
    for (mode, setting, statuses) in [
        ("mixed", "auto", ["200", "000", "200"]),
        ("required", "off", ["200", "000", "000"]),
        ("required", "server", ["400", "200", "200"]),
        ("required", "auto", ["400", "000", "200"]),
    ] {
        cluster.nodes[0].add_setting(&format!("http.tls={setting}"));
        certs.start(&mut cluster.nodes[0], mode, "node");
        for ((name, url), status) in [(None, &plain), (None, &tls), (Some("app"), &tls)]
            .iter()
            .zip(statuses)
        {
            let said = curl(&certs, *name, &[url]);
            assert!(
                said.ends_with(status),
                "{mode} {setting} {name:?} {url}: {said}"
            );
        }
    }
    certs.exits(&cluster, ("app", "kv get kv a"), 5);
    for (path, words) in [
        ("page/cluster.json", r#""keyspaces":[{"#),
        ("metrics", "\nmargay_certificate_expiry_timestamp_seconds 1"),
        ("metrics", "\nmargay_tls_refusals_total 1"),
        ("metrics", "\nmargay_access_denials_total 1"),
    ] {
        eventually(words, || {
            let said = curl(&certs, Some("app"), &[&tls.replace("livez", path)]);
            said.contains(words).ok_or(said)
        });
    }
}

#[cfg(feature = "etcd")]
#[test]
fn a_door_asks_for_certificates_and_acts_as_its_own_principal() {
    if lacks("curl", "--version") {
        return;
    }
    let ((cluster, certs), http) = (secured(&[1]), Http::draw());
    certs.make("client door --hosts 127.0.0.1");
    certs.administer(&cluster, "access grant door admin etcd");
    certs.administer(&cluster, "access grant app write etcd");
    certs.administer(&cluster, "keyspace create etcd --machine kv");
    let [ca, cert, key] = certs.files("door");
    let start = |http: &Http, option: &str| {
        let mut command = crate::harness::margay(&["etcd", "--timeout", "30s", option]);
        command.args(["-e", &cluster.nodes[0].address(), "--listen", &http.address]);
        command.args(["--cert-file", &cert, "--key-file", &key]);
        certs.add_to(
            command.args(["--trusted-ca-file", &ca, "--tls-min-version", "TLS1.2"]),
            "door",
        );
        let door = crate::harness::Verb::of(&cluster, command);
        door.says("serving the API of etcd");
        door
    };
    let (door, nameless) = (start(&http, "--client-cert-auth"), Http::draw());
    let _other = start(&nameless, "--no-create");
    let call = |name, path: &str| {
        let url = format!("https://{}/v3/{path}", http.address);
        let body = if path.starts_with("kv") {
            r#"{"key":"YQ=="}"#
        } else {
            "{}"
        };
        curl(&certs, name, &[&url, "-d", body])
    };
    assert!(call(Some("app"), "kv/put").ends_with("200"));
    assert!(call(Some("app"), "cluster/member/list").contains("https://127.0.0.1:"));
    assert!(call(None, "kv/put").ends_with("000"));
    door.says("has shown no certificate");
    // With users, the name in a certificate is one of them.
    let post = |name, path: &str, body: &str| {
        let url = format!("https://{}/v3/{path}", http.address);
        curl(&certs, Some(name), &[&url, "--tls-max", "1.2", "-d", body])
    };
    for user in ["root", "door"] {
        post(
            "app",
            "auth/user/add",
            &format!(r#"{{"name": "{user}", "options": {{"no_password": true}}}}"#),
        );
        post(
            "app",
            "auth/user/grant",
            &format!(r#"{{"user": "{user}", "role": "root"}}"#),
        );
    }
    assert!(post("app", "auth/enable", "{}").ends_with("200"));
    assert!(call(Some("app"), "kv/range").ends_with("403"));
    let url = format!("https://{}/v3/auth/disable", nameless.address);
    assert!(curl(&certs, Some("door"), &[&url, "-d", "{}"]).contains("user name is empty"));
    assert!(post("door", "auth/disable", "{}").ends_with("200"));
    certs.administer(&cluster, "access grant door read etcd");
    assert!(call(Some("app"), "kv/range").contains(r#""count":"1""#));
    assert!(call(Some("app"), "kv/put").ends_with("403"));
    certs.write("door.key", "");
    door.says("M273");
    assert!(call(Some("app"), "kv/range").ends_with("200"));
}
