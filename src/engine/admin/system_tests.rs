use super::*;
use crate::admin::deletions::DELETIONS_MAX;
use crate::admin::keyspace_creation::{ExpectedOptions, GROUPS_PER_CLUSTER_MAX, KeyDistribution};
use crate::limits::{GROUPS_PER_KEYSPACE_MAX, GROUPS_PER_NODE_MAX};
use margay_machine::{
    Answers, CommandHeader, CommandView, Host, Input, Limits, Registry, Settings,
};
use margay_types::GroupId;
use margay_types::{Incarnation, Index, LogTime, Rules, Term};
use margay_wire::admin::KeyspaceDeleted;
use margay_wire::admin::system::{SystemCommand, SystemQuery};
use margay_wire::admin::{KeyspaceCreated, KeyspaceRefusal, SpreadCreated};
use margay_wire::genesis::{Genesis, GenesisNode};

/// Group 0 of a cluster with one node.
fn founded() -> Host {
    let node = GenesisNode {
        incarnation: Incarnation::new([1; 16]),
        address: "127.0.0.1:7400".to_owned(),
        shards: 1,
    };
    let genesis = Genesis::new("one".to_owned(), vec![node]).unwrap().encode();
    let registry = Registry::new().machine::<System>("system");
    Host::of_version(&registry, ("system", 4), &genesis, Limits::default()).unwrap()
}

fn apply<C: SystemCommand>(host: &mut Host, command: &C) -> C::Output {
    apply_at(host, host.log_time(), command)
}

fn apply_at<C: SystemCommand>(host: &mut Host, time: LogTime, command: &C) -> C::Output {
    let mut payload = CommandHeader::without_session(C::OPERATION)
        .bytes()
        .to_vec();
    margay_wire::admin::encode(&mut payload, command).unwrap();
    let input = Input::Command(CommandView::decode(&payload).unwrap());
    let index = host.applied_index().next();
    let mut answers = Answers::new();
    let applied = host.apply(index, time, Term::new(1), input, &mut answers);
    applied.unwrap();
    let output = answers.iter().next().unwrap().output;
    margay_wire::admin::decode("answer", output).unwrap()
}

/// A request with these options. With defaults filled in, they become `with_defaults`.
fn found(options: &[u8], whole: &[u8]) -> CreateWithSettings {
    let settings = Settings {
        rules: Rules::NEWEST,
        limits: Limits::default(),
        machine_version: 1,
        outputs: &[],
        options: whole,
    };
    CreateWithSettings {
        request: wanted(options),
        settings: settings.encode(),
    }
}

#[test]
fn the_same_request_finds_its_keyspace_whatever_the_defaults_are_by_now() {
    let mut host = founded();
    let created = apply(&mut host, &found(&[], &[5]));
    let KeyspaceCreated::Created(keyspace) = created else {
        panic!("{created:?}");
    };
    let existed = KeyspaceCreated::Existed(keyspace);
    assert_eq!(apply(&mut host, &found(&[], &[6])), existed);
    assert_eq!(apply(&mut host, &found(&[5], &[5])), existed);
    let refused = KeyspaceCreated::Refused(KeyspaceRefusal::Exists);
    assert_eq!(apply(&mut host, &found(&[6], &[6])), refused);
}

fn spread(groups: u32) -> CreateSpreadWithSettings {
    let mut found = found(&[], &[5]);
    found.request.groups = groups;
    CreateSpreadWithSettings(found)
}

fn slots(host: &mut Host) -> Vec<KeyspaceSlots> {
    let mut output = Vec::new();
    host.answer(SpreadKeyspaces::OPERATION, &[], None, &mut output)
        .unwrap();
    margay_wire::admin::decode("slots", &output).unwrap()
}

#[test]
fn the_keys_of_a_keyspace_are_spread_when_that_was_asked_for() {
    let mut host = founded();
    let told = apply(&mut host, &spread(3));
    let SpreadCreated::Answered(KeyspaceCreated::Created(keyspace)) = told else {
        panic!("{told:?}");
    };
    let known = KeyspaceSlots {
        keyspace: "jobs".to_owned(),
        slots: Slots::even(&keyspace.groups).unwrap(),
    };
    assert_eq!(slots(&mut host), [known]);
    let existed = KeyspaceCreated::Existed(keyspace);
    assert_eq!(
        apply(&mut host, &spread(3)),
        SpreadCreated::Answered(existed)
    );
    // The same request without slots means another keyspace, because its programs would look for all keys in the
    // first group.
    let CreateSpreadWithSettings(unspread) = spread(3);
    let refused = KeyspaceCreated::Refused(KeyspaceRefusal::Exists);
    assert_eq!(apply(&mut host, &unspread), refused);
    assert_eq!(apply(&mut host, &unspread.request), refused);
}

fn census(host: &Host) -> margay_wire::admin::Census {
    let mut output = Vec::new();
    let mut asked = Vec::new();
    let request = CensusRequest { known: None };
    margay_wire::admin::encode(&mut asked, &request).unwrap();
    host.answer(CensusRequest::OPERATION, &asked, None, &mut output)
        .unwrap();
    let census: Option<_> = margay_wire::admin::decode("census", &output).unwrap();
    census.unwrap()
}

fn created(host: &mut Host, time: u64) -> Keyspace {
    match apply_at(host, LogTime::new(time), &spread(3)) {
        SpreadCreated::Answered(KeyspaceCreated::Created(keyspace)) => keyspace,
        SpreadCreated::Answered(other) => panic!("{other:?}"),
        SpreadCreated::RulesNeeded(rules) => panic!("rules {rules}"),
    }
}

fn delete(keyspace: &Keyspace) -> KeyspaceDelete {
    KeyspaceDelete {
        name: keyspace.name.clone(),
        created: keyspace.created,
    }
}

#[test]
fn a_deleted_keyspace_leaves_its_name_and_never_its_numbers() {
    let mut host = founded();
    let first = created(&mut host, 5);
    let told = apply(&mut host, &delete(&first));
    assert_eq!(told, KeyspaceDeleted::Deleted(first.clone()));
    assert_eq!(slots(&mut host), []);
    assert!(census(&host).is_deleted(GroupId::new(3)));
    let second = created(&mut host, 6);
    assert_eq!(second.groups, [4, 5, 6].map(GroupId::new));
    // The first request is repeated, because its answer was lost.
    assert_eq!(apply(&mut host, &delete(&first)), KeyspaceDeleted::Gone);
    let living = census(&host).stamp_of(GroupId::new(4));
    assert!(living.is_some_and(|stamp| stamp != Stamp::new(0)));
}

/// Group 0 has lost its entries, and creates something else in their place.
#[test]
fn groups_of_two_histories_have_different_stamps() {
    let stamp = |time| {
        let mut host = founded();
        created(&mut host, time);
        census(&host).stamp_of(GroupId::new(1))
    };
    assert_eq!(stamp(5), stamp(5));
    assert_ne!(stamp(5), stamp(6));
}

/// A node that was away for so long keeps its replicas, and does not use them.
#[test]
fn the_oldest_deletions_are_forgotten() {
    let mut host = founded();
    for _ in 0..=DELETIONS_MAX {
        let keyspace = created(&mut host, 5);
        apply(&mut host, &delete(&keyspace));
    }
    let census = census(&host);
    assert_eq!(census.deleted.len(), DELETIONS_MAX);
    assert!(!census.is_deleted(GroupId::new(3)) && census.is_deleted(GroupId::new(4)));
    assert!(census.fits(Index::new(1), Stamp::new(7)), "nobody knows");
    assert!(!census.fits(Index::new(3), Stamp::new(7)));
}

#[test]
fn a_keyspace_that_did_not_ask_for_it_is_not_spread_later() {
    let mut host = founded();
    let CreateSpreadWithSettings(unspread) = spread(3);
    apply(&mut host, &unspread);
    let refused = KeyspaceCreated::Refused(KeyspaceRefusal::Exists);
    assert_eq!(
        apply(&mut host, &spread(3)),
        SpreadCreated::Answered(refused)
    );
    assert_eq!(slots(&mut host), []);
}

/// All keys are in the same group either way.
#[test]
fn one_group_is_the_same_keyspace_spread_or_not() {
    let mut host = founded();
    let CreateSpreadWithSettings(unspread) = spread(1);
    let KeyspaceCreated::Created(keyspace) = apply(&mut host, &unspread) else {
        panic!("it is new");
    };
    let existed = SpreadCreated::Answered(KeyspaceCreated::Existed(keyspace));
    assert_eq!(apply(&mut host, &spread(1)), existed);
    assert_eq!(slots(&mut host), []);
}

/// A leader with an older binary may not check this.
#[test]
fn what_would_make_the_map_too_large_is_refused_where_it_is_applied() {
    let mut host = founded();
    let refused = KeyspaceCreated::Refused(KeyspaceRefusal::BadOptions);
    let large = vec![0; SETTINGS_BYTES_MAX + 1];
    assert_eq!(apply(&mut host, &wanted(&large)), refused);
    assert_eq!(apply(&mut host, &found(&large, &[])), refused);
    let mut misnamed = wanted(&[]);
    misnamed.machine = "m".repeat(1 << 10);
    let refused = KeyspaceCreated::Refused(KeyspaceRefusal::UnknownMachine);
    assert_eq!(apply(&mut host, &misnamed), refused);
}

#[test]
fn a_keyspace_takes_so_many_groups_and_all_together_as_many_as_a_node_may_have() {
    let mut system = System::new(Founding::default());
    assert_eq!(system.groups_max(None), GROUPS_PER_KEYSPACE_MAX);
    let node_max = u32::try_from(GROUPS_PER_NODE_MAX).unwrap();
    // Group 0 counts, too.
    let creation = Creation {
        group: GroupId::new(1),
        created: Index::ZERO,
        keyspace: String::new(),
        machine: String::new(),
        machine_version: 0,
        options: Vec::new(),
        members: Vec::new(),
    };
    for number in 1..node_max - 1 {
        system.groups.insert(number, creation.clone());
    }
    assert_eq!(system.groups_max(None), 1);
    system.groups.insert(node_max - 1, creation.clone());
    assert_eq!(system.groups_max(None), 0);
    // A leader that chooses the members has checked each node.
    assert_eq!(system.groups_max(Some(&[])), GROUPS_PER_KEYSPACE_MAX);
    for number in node_max..u32::try_from(GROUPS_PER_CLUSTER_MAX).unwrap() {
        system.groups.insert(number, creation.clone());
    }
    assert_eq!(system.groups_max(Some(&[])), 0);
}

fn wanted(options: &[u8]) -> KeyspaceCreate {
    KeyspaceCreate {
        name: "jobs".to_owned(),
        machine: "queue".to_owned(),
        machine_version: 1,
        options: options.to_vec(),
        groups: 1,
        replicas: 0,
    }
}

/// Version 1 created this keyspace, so its options are stored with its groups.
#[test]
fn a_keyspace_that_is_there_is_asked_for_again_with_the_same_options_only() {
    let mut system = System::new(Founding::default());
    let keyspace = Keyspace {
        name: "jobs".to_owned(),
        machine: "queue".to_owned(),
        machine_version: 1,
        created: Index::new(2),
        groups: vec![GroupId::new(1)],
    };
    let creation = Creation {
        group: GroupId::new(1),
        created: Index::new(2),
        keyspace: "jobs".to_owned(),
        machine: "queue".to_owned(),
        machine_version: 1,
        options: vec![7],
        members: Vec::new(),
    };
    system.keyspaces.insert("jobs".to_owned(), keyspace.clone());
    system.groups.insert(1, creation);
    let again = |options: &[u8]| {
        let (asked, with_defaults) = (options, options);
        let options = ExpectedOptions::MatchEither {
            asked,
            with_defaults,
        };
        system.answer_if_exists(&wanted(asked), options, KeyDistribution::InFirstGroup)
    };
    assert_eq!(again(&[7]), Some(KeyspaceCreated::Existed(keyspace)));
    let refused = KeyspaceCreated::Refused(KeyspaceRefusal::Exists);
    assert_eq!(again(&[8]), Some(refused));
}

/// Every node and every client reads them.
#[test]
fn options_and_names_have_a_bound() {
    let mut system = System::new(Founding::default());
    let most = vec![0; SETTINGS_BYTES_MAX];
    let bounds = |system: &System, options: &[u8]| system.check_size_limits(&wanted(options), &[]);
    assert_eq!(bounds(&system, &most), Ok(()));
    let more = vec![0; SETTINGS_BYTES_MAX + 1];
    assert_eq!(bounds(&system, &more), Err(KeyspaceRefusal::BadOptions));
    for number in 0..=NAMES_BYTES_MAX / 64 {
        let name = format!("{number:064}");
        let keyspace = Keyspace {
            name: name.clone(),
            machine: String::new(),
            machine_version: 1,
            created: Index::ZERO,
            groups: Vec::new(),
        };
        system.keyspaces.insert(name, keyspace);
    }
    let full = KeyspaceRefusal::BadGroupCount { max: 0 };
    assert_eq!(bounds(&system, &[]), Err(full));
}
