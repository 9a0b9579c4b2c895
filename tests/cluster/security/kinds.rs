//! Certificates and keys of unusual kinds, and their files in unusual forms.

use crate::harness::{margay, skip};
use margay_tls::issue::Authority;
use margay_tls::{Credentials, Files, Usage};
use std::fs;
use std::process::Command;
use tempfile::TempDir;

const MAKE: &str = r#"
set -eo pipefail
curve() { openssl ecparam -genkey -noout -name "$@"; }
sign() {
    cat >$1.key
    openssl req -new -key $1.key -subj /CN=$1 |
        openssl x509 -req -CA $2.crt -CAkey $2.key -CAcreateserial -${4:-sha256} \
        -extfile <(printf "subjectAltName=DNS:a\n$3") -out $1.crt
}
for it in P-256 P-521; do curve $it >$it.key; openssl req -x509 -key $it.key -subj /CN=$it -out $it.crt; done
cat P-256.crt P-521.crt >ca.crt
curve P-256 | sign good P-256
curve P-384 | sign p384 P-256
openssl genrsa 2048 | sign rsa P-256
openssl genpkey -algorithm ed25519 | sign ed P-256
openssl genrsa 1024 | sign short P-256
curve P-521 | sign p521 P-256
sign issuer P-521 <good.key
sign sha512 P-256 '' sha512 <good.key
sign any P-256 extendedKeyUsage=anyExtendedKeyUsage <good.key
sign unsigning P-256 keyUsage=cRLSign <good.key
sign enciphering P-256 keyUsage=keyEncipherment,dataEncipherment <good.key
sign cfssl P-256 'keyUsage=critical,digitalSignature,keyEncipherment\nextendedKeyUsage=serverAuth' <good.key
openssl req -x509 -key good.key -subj /CN=hostless -out hostless.crt
sign policy P-256 certificatePolicies=critical,1.2.3.4 <good.key
curve P-256 | sign middle P-256 basicConstraints=CA:TRUE
sign alone middle <good.key
cat alone.crt middle.crt >chain.crt
cat P-256.crt middle.crt alone.crt >root-first.crt
cat P-256.crt any.crt >root-before-any.crt
tr '\n' ' ' <chain.crt >spaces.crt
tr -d '\n' <chain.crt >joined.crt
sed 's/$/\\n/' chain.crt | tr -d '\n' >escaped.crt
openssl req -new -key good.key -subj /OU=margay-node:prod/CN=uri |
    openssl x509 -req -CA P-256.crt -CAkey P-256.key -extfile <(echo subjectAltName=URI:spiffe://prod/n1) -out uri.crt
base64 good.crt >encoded.crt
openssl crl2pkcs7 -nocrl -certfile good.crt -out pkcs7.crt
openssl x509 -in good.crt -trustout -out trusted.crt
for it in good p384; do openssl ec -in $it.key -no_public | openssl pkcs8 -topk8 -nocrypt -out $it-java.key; done
openssl ec -in good.key -param_enc explicit -out good-explicit.key
"#;

fn made() -> Option<TempDir> {
    if Command::new("openssl").arg("version").output().is_err() {
        skip("openssl", "it is not installed");
        return None;
    }
    let folder = TempDir::new().expect("there is room");
    let output = Command::new("bash")
        .args(["-c", MAKE])
        .current_dir(&folder)
        .output()
        .expect("there is a shell");
    assert!(output.status.success(), "{output:?}");
    Some(folder)
}

#[test]
fn the_check_names_each_certificate_that_a_door_refuses() {
    let Some(folder) = made() else { return };
    for (names, exit, words) in [
        (
            "good p384 rsa ed chain root-first spaces joined escaped",
            0,
            "taken",
        ),
        ("short p521", 10, "needs a key"),
        ("issuer sha512", 10, "signature"),
        ("any root-before-any", 10, "extended key usage"),
        ("policy", 10, "critical"),
        ("middle", 10, "of an authority"),
        ("alone", 10, "intermediate"),
        ("encoded pkcs7 trusted", 3, "convert it"),
    ] {
        for name in names.split(' ') {
            let mut check = margay(&[
                "certs",
                "check",
                "--trusted-ca-file",
                "ca.crt",
                &format!("{name}.crt"),
            ]);
            let output = check.current_dir(&folder).output().unwrap();
            assert!(
                output.status.code() == Some(exit) && format!("{output:?}").contains(words),
                "{output:?}"
            );
        }
    }
}

#[test]
fn a_node_refuses_a_certificate_whose_only_alternative_name_is_a_uri() {
    let Some(folder) = made() else { return };
    let line = "check config --data n1 --set security.mode=required --set security.admin=root \
                --set security.ca=ca.crt --set security.cert=uri.crt --set security.key=good.key";
    let mut check = margay(&Vec::from_iter(line.split(' ')));
    let output = check.current_dir(&folder).output().unwrap();
    assert!(
        output.status.code() == Some(10) && format!("{output:?}").contains("names no host"),
        "{output:?}"
    );
}

#[test]
fn a_server_starts_with_a_certificate_that_clients_refuse_and_knows_the_fault() {
    let Some(folder) = made() else { return };
    for (name, expected) in [
        ("good", None),
        ("cfssl", None),
        ("enciphering", None),
        ("unsigning", Some("digitalSignature")),
        ("hostless", Some("subjectAltName")),
    ] {
        let certificate = folder.path().join(format!("{name}.crt"));
        let files = Files::new(None, certificate, folder.path().join("good.key"));
        let credentials = Credentials::read(&files, Usage::Server).unwrap();
        let fault = credentials.certificate().server_fault();
        assert_eq!(
            fault.and_then(|it| it.rsplit(' ').next()),
            expected,
            "{name}"
        );
    }
}

#[test]
fn a_server_warns_only_when_all_its_authorities_have_expired() {
    let Some(folder) = made() else { return };
    let path = |name| folder.path().join(name);
    let expired = Authority::create("old", 0..=1).unwrap().1.certificate_pem;
    let valid = fs::read_to_string(path("P-521.crt")).unwrap();
    for (bundle, is_warned) in [(expired.clone(), true), (expired + &valid, false)] {
        fs::write(path("bundle.crt"), bundle).unwrap();
        let files = Files::new(Some(path("bundle.crt")), path("good.crt"), path("good.key"));
        let warning = Credentials::read(&files, Usage::Server)
            .unwrap()
            .expiry_warning();
        assert_eq!(warning.is_some(), is_warned, "{warning:?}");
    }
}

#[test]
fn a_key_without_its_public_half_works_with_its_own_certificate() {
    let Some(folder) = made() else { return };
    let read = |certificate, key| {
        let files = Files::new(
            None,
            folder.path().join(certificate),
            folder.path().join(key),
        );
        Credentials::read(&files, Usage::Server)
    };
    read("good.crt", "good-java.key").unwrap();
    read("good.crt", "good-explicit.key").unwrap();
    read("p384.crt", "p384-java.key").unwrap();
    assert!(
        read("middle.crt", "good-java.key")
            .unwrap_err()
            .reason
            .contains("match")
    );
}
