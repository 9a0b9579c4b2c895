//! Tests handshakes, file formats and reloads. The handshakes run in memory, with credentials from a temporary folder.

use crate::issue::{Authority, IssuedCertificate, valid_for};
use crate::*;
use core::assert_matches;
use proptest::prelude::*;
use std::fs;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

fn year() -> RangeInclusive<u64> {
    valid_for(Duration::from_hours(365 * 24))
}

struct Office {
    authority: Authority,
    pem: String,
    folder: TempDir,
}

impl Office {
    fn new(cluster: &str) -> Self {
        let (authority, issued) = Authority::create(cluster, year()).unwrap();
        Self {
            authority,
            pem: issued.certificate_pem,
            folder: TempDir::new().unwrap(),
        }
    }

    fn save(&self, name: &str, issued: &IssuedCertificate) -> Files {
        let [ca, certificate, key] =
            ["ca", "crt", "key"].map(|end| self.folder.path().join(format!("{name}.{end}")));
        fs::write(&ca, &self.pem).unwrap();
        fs::write(&certificate, &issued.certificate_pem).unwrap();
        fs::write(&key, &issued.key_pem).unwrap();
        Files::new(Some(ca), certificate, key)
    }

    fn node(&self, cluster: &str) -> IssuedCertificate {
        let hosts = ["n1".to_owned(), "::1".to_owned()];
        self.authority
            .node((cluster, "n1"), &hosts, year())
            .unwrap()
    }

    fn side(&self, issued: &IssuedCertificate) -> Arc<Credentials> {
        Arc::new(Credentials::read(&self.save("side", issued), Usage::Client).unwrap())
    }
}

/// Runs the handshake, passing the records a few bytes at a time. Returns the first error of each side.
fn talk(sides: &mut [Stream; 2]) -> [Option<String>; 2] {
    let mut failures = [None, None];
    for from in [0, 1, 0, 1] {
        let mut records = Vec::new();
        sides[from].send(&[], &mut records);
        for piece in records.chunks(7) {
            if let Err(failure) = sides[1 - from].receive(piece, &mut Vec::new()) {
                failures[1 - from].get_or_insert(failure.to_string());
            }
        }
    }
    failures
}

fn sides(client: Arc<Credentials>, server: Arc<Credentials>, address: &str) -> [Stream; 2] {
    [Stream::connect(client, address), Stream::accept(server)].map(Result::unwrap)
}

#[test]
fn both_sides_learn_who_the_other_is_and_any_amount_arrives() {
    let office = Office::new("prod");
    let alice = office.side(&office.authority.client("alice", &[], year()).unwrap());
    let mut both = sides(alice, office.side(&office.node("prod")), "[::1]:7400");
    assert!(both[1].remote().is_err());
    assert_eq!(talk(&mut both), [None, None]);
    let [node, alice] = [0, 1].map(|side| both[side].remote().unwrap());
    assert_eq!((alice.name(), alice.cluster()), (Some("alice"), None));
    assert_eq!((node.name(), node.cluster()), (Some("n1"), Some("prod")));
    assert!(node.is_for("n1:7400") && !node.is_for("n2:7400") && !alice.is_for("alice:1"));
    let said = b"secret".repeat(500_000);
    let (mut records, mut heard) = (Vec::new(), Vec::new());
    both[0].send(&said, &mut records);
    assert!(!records.windows(6).any(|it| it == b"secret"));
    both[1].receive(&records, &mut heard).unwrap();
    assert!(heard == said);
}

#[test]
fn each_side_hears_the_cause_of_a_refusal() {
    let (office, other, now) = (Office::new("prod"), Office::new("other"), unix_seconds());
    let client = |office: &Office, valid| office.authority.client("alice", &[], valid).unwrap();
    let node = || office.node("prod");
    let cases = [
        (
            client(&other, year()),
            node(),
            "n1:1",
            ["does not trust its authority", "not signed by an authority"],
        ),
        (
            client(&office, year()),
            other.node("prod"),
            "n1:1",
            ["not signed by an authority", "does not trust"],
        ),
        (
            client(&office, 5..=now - 9),
            node(),
            "n1:1",
            ["which has expired on", "side has expired on"],
        ),
        (
            client(&office, now + 99..=now + 999),
            node(),
            "n1:1",
            ["which is not valid before", "not valid before"],
        ),
        (
            client(&office, year()),
            node(),
            "n2:1",
            ["does not name the host n2", "another name than [n1, ::1]"],
        ),
        (
            client(&office, year()),
            client(&office, year()),
            "n1:1",
            ["lacks the extended key", "not made for this"],
        ),
    ];
    for (client, server, address, causes) in cases {
        let told = talk(&mut sides(
            office.side(&client),
            office.side(&server),
            address,
        ));
        for (told, cause) in told.iter().zip(causes) {
            let told = told.as_deref().unwrap_or_default();
            assert!(
                told.starts_with(PREFIX) && told.contains(cause),
                "{cause}: {told}"
            );
        }
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let office = Office::new("prod");
    let issued = office.node("prod");
    let files = office.save("n1", &issued);
    let utf16 = |text: &str| {
        let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    type Form<'a> = &'a dyn Fn(&str) -> Vec<u8>;
    let forms: [Form<'_>; 6] = [
        &|text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into(),
        &utf16,
        &|text| format!("Bag Attributes\n    friendlyName: Zoë\n{text}\n\n").into(),
        &|text| text.replace('\n', " \n    ").into(),
        &|text| format!("{}{text}", office.pem.trim()).into(),
        &|_| {
            [&issued.key_pem[..], &issued.certificate_pem]
                .concat()
                .into()
        },
    ];
    for (number, form) in forms.iter().enumerate() {
        fs::write(&files.certificate, form(&issued.certificate_pem)).unwrap();
        fs::write(&files.key, form(&issued.key_pem)).unwrap();
        let read = Credentials::read(&files, Usage::Node);
        assert_eq!(read.unwrap().certificate().name(), Some("n1"), "{number}");
    }
}

#[test]
fn a_file_that_is_not_fit_leaves_the_old_credentials_in_use_and_says_why_once() {
    let (office, other) = (Office::new("prod"), Office::new("other"));
    let good = office.node("prod");
    let files = office.save("n1", &good);
    let store = Store::open(files.clone(), Usage::Node).unwrap();
    let is_refused = |cause: &str| {
        let ReloadResult::Refused(error) = store.reload() else {
            panic!("{cause}");
        };
        assert!(error.reason.contains(cause), "{cause}: {error}");
        assert_eq!(
            (store.reload(), store.refusal()),
            (ReloadResult::Unchanged, Some(error))
        );
        assert_eq!(*store.current().certificate(), good.certificate);
        office.save("n1", &good);
        assert_eq!(
            (store.reload(), store.refusal()),
            (ReloadResult::Unchanged, None)
        );
    };
    let hosts = ["n1".to_owned()];
    for (issued, cause) in [
        (other.node("prod"), "not signed by an authority"),
        (office.node("test"), "for cluster test, not for prod"),
        (
            office.authority.client("n1", &hosts, year()).unwrap(),
            "not that of a node",
        ),
        (
            office
                .authority
                .node(("prod", "n1"), &hosts, 1..=2)
                .unwrap(),
            "has expired",
        ),
        (
            office.authority.node(("prod", "n1"), &[], year()).unwrap(),
            "names no host",
        ),
    ] {
        office.save("n1", &issued);
        is_refused(cause);
    }
    let locked = good.key_pem.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for (path, bytes, cause) in [
        (
            &files.key,
            office.node("prod").key_pem.as_bytes(),
            "does not match",
        ),
        (&files.key, good.certificate_pem.as_bytes(), "and no key"),
        (&files.key, locked.as_bytes(), "has a password"),
        (
            &files.certificate,
            &good.certificate_pem.as_bytes()[..200],
            "cut off",
        ),
        (&files.certificate, good.certificate.der(), "binary"),
        (
            &files.certificate,
            &vec![b' '; (1 << 20) + 1],
            "larger than",
        ),
        (files.authorities.as_ref().unwrap(), b"", "has no line"),
    ] {
        fs::write(path, bytes).unwrap();
        is_refused(cause);
    }
    fs::remove_file(&files.key).unwrap();
    is_refused("No such file");
}

#[test]
fn two_authorities_work_side_by_side_and_losing_one_begins_an_epoch() {
    let (old, new) = (Office::new("prod"), Office::new("next"));
    let files = old.save("n1", &old.node("prod"));
    let store = Store::open(files.clone(), Usage::Node).unwrap();
    let is_welcome = |office: &Office| {
        let alice = old.side(&office.authority.client("alice", &[], year()).unwrap());
        talk(&mut sides(alice, store.current(), "n1:1")) == [None, None]
    };
    assert!(is_welcome(&old) && !is_welcome(&new));
    let trust = |text: &str| fs::write(files.authorities.as_ref().unwrap(), text).unwrap();
    trust(&[&old.pem[..], &new.pem].concat());
    let looks = [(); 3].map(|()| store.reload_if_settled());
    assert_eq!(
        looks,
        [
            ReloadResult::Unchanged,
            ReloadResult::Changed,
            ReloadResult::Unchanged
        ]
    );
    assert!(is_welcome(&old) && is_welcome(&new));
    assert_eq!(store.current().epoch(), 0);
    old.save("n1", &new.node("prod"));
    trust(&new.pem);
    assert_eq!(
        (store.reload(), store.current().epoch()),
        (ReloadResult::Changed, 1)
    );
}

#[test]
fn a_connection_outlives_the_loss_of_any_authority_but_its_own() {
    let (old, new) = (Office::new("prod"), Office::new("prod"));
    let files = old.save("n1", &old.node("prod"));
    let trusting = |pem: &str| {
        fs::write(files.authorities.as_ref().unwrap(), pem).unwrap();
        Arc::new(Credentials::read(&files, Usage::Server).unwrap())
    };
    let (both, only_new) = (
        trusting(&[&old.pem[..], &new.pem].concat()),
        trusting(&new.pem),
    );
    for (office, stays) in [(&old, false), (&new, true)] {
        let alice = old.side(&office.authority.client("alice", &[], year()).unwrap());
        let mut sides = sides(alice, Arc::clone(&both), "n1:1");
        assert!(!sides[1].is_trusted_by(&both), "it has shown nothing yet");
        assert_eq!(talk(&mut sides), [None, None]);
        assert_eq!(sides[1].is_trusted_by(&only_new), stays);
        assert!(sides[0].is_trusted_by(&both) && !sides[0].is_trusted_by(&only_new));
    }
}

#[test]
fn a_server_takes_no_certificate_that_its_clients_would_refuse() {
    let office = Office::new("prod");
    let save = |hosts: &[&str]| {
        let hosts: Vec<String> = hosts.iter().map(|it| (*it).to_owned()).collect();
        office.save(
            "door",
            &office.authority.client("door", &hosts, year()).unwrap(),
        )
    };
    let store = Store::open(save(&["door.example", "10.0.0.1"]), Usage::Server).unwrap();
    let refuses = |hosts: &[&str], words: &str| {
        save(hosts);
        assert_matches!(store.reload(), ReloadResult::Refused(it) if it.reason.contains(words),
            "{words}");
    };
    refuses(&[], "for servers");
    refuses(&["other.example"], "none of the hosts");
    store.keep_hosts_of(vec!["0.0.0.0:1".to_owned(), "10.0.0.1:1".to_owned()]);
    refuses(&["door.example"], "10.0.0.1:1");
    save(&["10.0.0.1"]);
    assert_eq!(store.reload(), ReloadResult::Changed);
}

#[test]
fn an_expiry_is_told_in_the_last_two_weeks_but_only_in_the_last_quarter() {
    let (office, now) = (Office::new("prod"), unix_seconds());
    for (past_hours, left_hours, is_told) in [
        (1, 71, false),
        (60, 12, true),
        (9_000, 340, false),
        (9_000, 330, true),
    ] {
        let valid = now - past_hours * 3_600..=now + left_hours * 3_600;
        let side = office.side(&office.authority.client("alice", &[], valid).unwrap());
        assert_eq!(side.expiry_warning().is_some(), is_told, "{left_hours}");
    }
}

#[test]
fn an_authority_that_ends_before_a_certificate_is_the_first_to_expire() {
    let office = Office::new("prod");
    for (days, is_own) in [(10, true), (1_000, false)] {
        let valid = valid_for(Duration::from_hours(days * 24));
        let side = office.side(&office.authority.client("alice", &[], valid).unwrap());
        assert_eq!(side.first_to_expire() == side.certificate(), is_own);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_record_that_was_changed_says_nothing(at in 3_usize..80, flip in 1_u8..) {
        let office = Office::new("prod");
        let node = office.side(&office.node("prod"));
        let mut both = sides(Arc::clone(&node), node, "n1:1");
        talk(&mut both);
        let (mut records, mut heard) = (Vec::new(), Vec::new());
        both[0].send(&[7; 64], &mut records);
        records[at] ^= flip;
        let _ = both[1].receive(&records, &mut heard);
        prop_assert!(heard.is_empty());
    }
}

#[test]
fn a_common_name_is_read_in_each_encoding_that_etcd_reads() {
    use rcgen::{CertificateParams, DnType, DnValue, KeyPair};
    for name in [
        DnValue::Utf8String("app".into()),
        DnValue::BmpString("app".try_into().unwrap()),
        DnValue::TeletexString("app".try_into().unwrap()),
    ] {
        // The default parameters already have a common name, so `name` becomes the second and last one.
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::CustomDnType(vec![2, 5, 4, 3]), name);
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        assert_eq!(common_name(certificate.der()).as_deref(), Some("app"));
    }
}

/// Returns a self-signed certificate for the host `n1`, or only for a URI.
fn self_signed(
    algorithm: &'static rcgen::SignatureAlgorithm,
    is_uri_only: bool,
    folder: &TempDir,
) -> Arc<Credentials> {
    let mut params = rcgen::CertificateParams::new(["n1".to_owned()]).unwrap();
    if is_uri_only {
        params.subject_alt_names =
            vec![rcgen::SanType::URI("spiffe://prod/n1".try_into().unwrap())];
    }
    let (key, file) = (
        rcgen::KeyPair::generate_for(algorithm).unwrap(),
        folder.path().join("own.pem"),
    );
    fs::write(
        &file,
        params.self_signed(&key).unwrap().pem() + &key.serialize_pem(),
    )
    .unwrap();
    let files = Files::new(Some(file.clone()), file.clone(), file);
    Arc::new(Credentials::read(&files, Usage::Client).unwrap())
}

#[test]
fn a_certificate_with_only_a_uri_is_unfit_for_a_server() {
    let fault = |is_uri_only| {
        let own = self_signed(
            &rcgen::PKCS_ECDSA_P256_SHA256,
            is_uri_only,
            &TempDir::new().unwrap(),
        );
        own.certificate().server_fault()
    };
    assert_eq!(fault(false), None);
    assert!(fault(true).unwrap().starts_with("names no host"));
}

#[test]
fn new_keys_are_p256_and_the_p384_keys_of_earlier_releases_still_work() {
    let office = Office::new("prod");
    for issued in [
        office.node("prod"),
        Authority::create("prod", year()).unwrap().1,
    ] {
        let key = rcgen::KeyPair::from_pem(&issued.key_pem).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
    let old = self_signed(&rcgen::PKCS_ECDSA_P384_SHA384, false, &office.folder);
    assert_eq!(
        talk(&mut sides(Arc::clone(&old), old, "n1:1")),
        [None, None]
    );
}

#[test]
fn the_key_exchange_is_x25519_and_needs_no_retry() {
    let office = Office::new("prod");
    let own = || office.side(&office.node("prod"));
    let mut both = sides(own(), own(), "n1:1");
    assert_eq!(talk(&mut both), [None, None]);
    let connection = &both[1].connection;
    assert_eq!(
        connection.handshake_kind(),
        Some(rustls::HandshakeKind::Full)
    );
    let group = connection.negotiated_key_exchange_group().unwrap();
    assert_eq!(group.name(), rustls::NamedGroup::X25519);
    // A server that knew P-384 would make Go and OpenSSL, which list it, send a second hello.
    let server = own().server_from_tls12(&[]);
    let mut groups = server.crypto_provider().kx_groups.iter();
    assert!(groups.all(|it| it.name() != rustls::NamedGroup::secp384r1));
}

#[test]
fn only_the_first_message_of_a_peer_claims_to_be_one_and_the_handshake_is_the_same() {
    let office = Office::new("prod");
    let own = || office.side(&office.node("prod"));
    let claims = |stream: Result<Stream, Failure>| {
        let mut records = Vec::new();
        stream.unwrap().send(&[], &mut records);
        claims_to_be_peer(&records)
    };
    assert!(claims(Stream::connect_to_peer(own(), "n1:1")));
    assert!(!claims(Stream::connect(own(), "n1:1")));
    let both = [
        Stream::connect_to_peer(own(), "n1:1"),
        Stream::accept(own()),
    ];
    assert_eq!(talk(&mut both.map(Result::unwrap)), [None, None]);
}
