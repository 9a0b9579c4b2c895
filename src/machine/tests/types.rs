//! What the encoding cannot carry is found in each place where a machine has a type, and named.

#![expect(clippy::disallowed_types, reason = "a hash map is one of the mistakes")]

use margay_machine::testing::{self, Drawn, Random, Workload};
use margay_machine::{
    Answer, Apply, ApplyKept, CommandHeader, Commit, Context, Decode, DecodeError, Encode, Gauges,
    Host, Keep, Limits, Live, LogTime, Machine, Never, OperationId, Registry, Residual, Role,
    Types, View, guard, kept, operations,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

macro_rules! types {
    ($($item:item)*) => { $( #[derive(Clone, Debug, Serialize, Deserialize)] $item )* };
}

types! {
    struct Inner { a: u32 }
    struct Flat { #[serde(flatten)] inner: Inner }
    #[serde(tag = "type")] enum Tagged { Card { a: u32 }, Cash }
    #[serde(tag = "t", content = "c")] enum Adjacent { Card { a: u32 }, Cash }
    #[serde(untagged)] enum Untagged { Number(u32), Text(String) }
    struct Pay {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        tip: Option<u32>,
        to: String,
    }
    enum Level {
        Read,
        #[serde(skip)] #[expect(dead_code, reason = "it only takes a place")] Internal,
        Write,
        Admin,
    }
    struct Secret {
        #[serde(skip_serializing)] #[expect(dead_code, reason = "it is only read")] word: u32,
        to: String,
    }
    struct Anything { #[serde(deserialize_with = "as_anything")] a: u32 }
    struct Lopsided { #[serde(deserialize_with = "as_text")] a: u32 }
    enum Deep<T> { Many(Vec<Deep<T>>), Named { at: std::num::NonZeroU8, value: Option<T> } }
    enum Rule { Or(Box<Rule>, Box<Rule>), Id(u32) }
    enum Fine {
        #[serde(alias = "Former")] Renamed { #[serde(alias = "b")] a: i8, #[serde(skip)] _cache: u8 },
        Times(std::time::Duration, core::net::SocketAddr, BTreeMap<String, [f64; 2]>),
        #[serde(skip_serializing)] OnlyRead,
        Tree(Rule),
    }
}

fn as_text<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    String::deserialize(deserializer).map(|it| if it.is_empty() { 7 } else { 0 })
}

/// As `serde_json::Value` reads itself.
fn as_anything<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    deserializer
        .deserialize_any(serde::de::IgnoredAny)
        .map(|_| 0)
}

/// A machine that has the type in all five places, inside of others.
macro_rules! everywhere {
    ($machine:ident, $type:ty) => {
        struct $machine;
        operations! { $machine { command 1 Deep<$type>; residual } }
        impl Machine for $machine {
            type Options = Option<$type>;
            type Event = Vec<$type>;
            fn new(_: Self::Options) -> Self {
                Self
            }
        }
        impl Apply<Deep<$type>> for $machine {
            type Output = Result<u8, $type>;
            fn apply(&mut self, _: Commit<Deep<$type>>, _: &mut Context<Self>) -> Self::Output {
                Ok(0)
            }
        }
        impl Residual for $machine {
            type Frozen = BTreeMap<u8, $type>;
            fn freeze(&self) -> Self::Frozen {
                BTreeMap::new()
            }
            fn restore(_: Self::Options, _: Self::Frozen) -> Self {
                Self
            }
        }
        impl Workload for $machine {
            fn draw(_: &mut Random) -> Drawn<Self> {
                Drawn::command(&Deep::<$type>::Many(Vec::new()))
            }
        }
    };
}

const PLACES: [Role; 5] = [
    Role::Command(1),
    Role::Output(1),
    Role::Event,
    Role::Options,
    Role::State,
];

fn demand_flaws<M: Workload>(places: &[Role], words: [&str; 2]) {
    let types = Types::of::<M>(guard::catch);
    let flaws: Vec<_> = types
        .flaws()
        .iter()
        .map(|it| (it.role().unwrap(), it.to_string()))
        .collect();
    assert!(flaws.iter().map(|it| &it.0).eq(places), "{flaws:#?}");
    let checked = guard::catch(&mut || testing::check::<M>([0])).unwrap_err();
    for (place, text) in flaws {
        assert!(
            text.starts_with(&format!("in {place}, `")) && words.iter().all(|it| text.contains(it)),
            "{text}"
        );
        assert!(checked.contains(&text), "{checked}");
    }
}

macro_rules! table {
    ($($test:ident: $type:ty => $places:expr, $words:expr;)*) => { $(
        #[test]
        fn $test() {
            everywhere!(Flawed, $type);
            demand_flaws::<Flawed>(&$places, $words);
        }
    )* };
}

table! {
    flatten_is_named: Flat => PLACES, ["Flat` has `serde(flatten)`", "make it an ordinary field"];
    tag_is_named: Tagged => PLACES, ["Tagged", "has `serde(tag)`"];
    tag_with_content_is_named: Adjacent => PLACES, ["`machine::types::Adjacent` has `serde(tag)`", "remove"];
    a_value_of_any_type_is_named: Anything => PLACES, ["Anything", "keep JSON in a `String`"];
    untagged_is_named: Untagged => PLACES, ["Untagged", "has `serde(untagged)`"];
    a_field_that_is_sometimes_skipped_is_named: Pay => PLACES,
        ["Pay` has `serde(skip_serializing_if)` on `tip`", "remove"];
    a_skipped_variant_is_named: Level => PLACES,
        ["`Level` has `serde(skip)` on a variant before `Write`", "to the end"];
    a_field_that_is_only_read_is_named: Secret => PLACES,
        ["`Secret` has `serde(skip_serializing)`", "use `serde(skip)`"];
    functions_that_disagree_are_named: Lopsided => PLACES, ["does not read back", "`deserialize_with`"];
    a_hash_map_is_named_where_replicas_compare_it: HashMap<u8, u8> => [Role::Output(1), Role::Event],
        ["HashMap", "`BTreeMap`"];
}

#[test]
fn what_the_encoding_carries_is_no_flaw() {
    everywhere!(Sound, Fine);
    testing::check::<Sound>([0]);
}

#[test]
fn a_value_that_would_be_misread_is_not_encoded() {
    let (mut bytes, to) = (Vec::new(), String::new());
    let flaw = Pay {
        tip: None,
        to: to.clone(),
    }
    .try_encode(&mut bytes)
    .unwrap_err();
    assert!(flaw.to_string().contains("on `tip`") && bytes.is_empty());
    assert_eq!(
        (Pay { tip: Some(3), to }.try_encode(&mut bytes), bytes),
        (Ok(()), vec![1, 3, 0])
    );
}

/// The samples miss this value. Without its `limit`, the bytes are those of another state.
#[test]
fn a_state_that_would_be_misread_is_no_checkpoint() {
    types! {
        struct Quota {
            #[serde(skip_serializing_if = "is_usual")]
            limit: u8,
            used: Vec<u8>,
        }
    }
    fn is_usual(limit: &u8) -> bool {
        *limit == 42
    }
    let (state, mut bytes) = (
        Quota {
            limit: 42,
            used: vec![1, 9],
        },
        Vec::new(),
    );
    let failure = guard::catch(&mut || state.encode_to(&mut bytes)).unwrap_err();
    assert!(
        failure.contains("`serde(skip_serializing_if)` on `limit`"),
        "{failure}"
    );
    assert_eq!(Quota::decode(&bytes).unwrap().used, [9]);
}

/// Its reader may be written for that. If it is not, it runs out of bytes.
#[test]
fn a_state_may_leave_out_its_very_last_field() {
    types! { struct Short { a: u8, #[serde(skip_serializing_if = "Option::is_none")] b: Option<u8> } }
    let (state, mut bytes) = (Short { a: 7, b: None }, Vec::new());
    state.encode_to(&mut bytes);
    assert_eq!(bytes, [7]);
    assert!(guard::catch(&mut || (&state, 1).encode_to(&mut bytes)).is_err());
}

/// Version 2 has another state, and can read the old one, but not write it.
#[derive(Default)]
struct Odd;
operations! { Odd { command 1 Rule; command 2 Level; query 1 Rule; residual } }

impl Machine for Odd {
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;
    type Options = ();
    type Event = Never;
    fn new((): ()) -> Self {
        Self
    }
    fn gauges(&self, gauges: &mut Gauges) {
        gauges.add("rules", 1.0);
        panic!("before the rest of the rules");
    }
}

impl Apply<Rule> for Odd {
    type Output = ();
    fn apply(&mut self, _: Commit<Rule>, _: &mut Context<Self>) {}
}

impl Apply<Level> for Odd {
    type Output = ();
    fn apply(&mut self, _: Commit<Level>, _: &mut Context<Self>) {}
}

impl Answer<Rule> for Odd {
    type Output<'a> = ();
    fn answer(&self, _: Rule, _: &View) {}
}

impl Residual for Odd {
    type Frozen = (u64, u64);
    fn freeze(&self) -> (u64, u64) {
        (0, 0)
    }
    fn restore((): (), _: (u64, u64)) -> Self {
        Self
    }
    fn restore_old(_: u32, (): (), bytes: &[u8]) -> Result<Self, DecodeError> {
        u64::decode(bytes).map(|_| Self)
    }
}

fn odd() -> Host {
    let registry = Registry::new().machine_to_inspect::<Odd>("odd").inspect();
    Host::new(&registry, "odd", &[], Limits::default()).unwrap()
}

fn is_admitted(host: &Host, command: u16, bytes: &[u8]) -> bool {
    let header = CommandHeader::without_session(OperationId::new(command));
    host.check_command(&[header.bytes(), bytes].concat())
        .is_ok()
}

#[test]
fn a_command_that_is_nested_too_deeply_is_refused() {
    let nested = |depth: usize| [vec![0; depth], [1, 7].repeat(depth + 1)].concat();
    let (host, shortage) = (odd(), margay_machine::Shortage::new(0));
    for (depth, is_taken) in [(200, true), (300_000, false)] {
        let (bytes, one) = (nested(depth), OperationId::new(1));
        assert_eq!(is_admitted(&host, 1, &bytes), is_taken);
        assert_eq!(
            host.answer(one, &bytes, None, &mut Vec::new()).is_ok(),
            is_taken
        );
        assert_eq!(host.needs_room(one, &bytes, shortage), is_taken);
    }
}

#[test]
fn a_group_with_a_flaw_refuses_only_what_it_would_misread() {
    let (host, mut write) = (odd(), Vec::new());
    Level::Write.encode(&mut write);
    assert!(is_admitted(&host, 2, &[0]) && !is_admitted(&host, 2, &write));
    assert!(
        host.flaws()[1]
            .to_string()
            .contains("implement both `write_old` and `restore_old`")
    );
}

#[test]
fn gauges_that_panic_say_only_that() {
    let gauges = odd().gauges(LogTime::ZERO);
    assert!(gauges.iter().map(|it| it.name).eq(["gauges_panicked"]));
}

#[test]
fn options_that_a_binary_cannot_read_are_told_from_a_damaged_state() {
    everywhere!(Sound, Fine);
    let registry = Registry::new().machine::<Sound>("sound");
    assert!(!registry.refuses_options("sound", 1, &registry.default_options("sound")));
    assert!(registry.refuses_options("sound", 1, &[0, 0]));
}

/// It takes the index for the serial number when it is rebuilt.
struct Notes(kept::Map<u8, u64>);
operations! { Notes { kept 1 u8; } }

impl Machine for Notes {
    type Options = ();
    type Event = Never;
    fn new((): ()) -> Self {
        Self(kept::Map::new())
    }
    fn digest(&self, digest: &mut margay_machine::Digest) {
        self.0.iter().for_each(|(_, it)| digest.value(&**it));
    }
}

impl ApplyKept<u8> for Notes {
    type Output = ();
    fn apply(&mut self, commit: Commit<u8>, keep: Keep<'_>, context: &mut Context<Self>) {
        self.0.insert(commit.command, keep.with(context.serial()));
    }
    fn reinstate(&mut self, live: Live<'_, u8>, keep: Keep<'_>) {
        self.0.insert(live.command, keep.with(live.index.number()));
    }
}

impl Workload for Notes {
    fn draw(_: &mut Random) -> Drawn<Self> {
        Drawn::command(&1_u8)
    }
}

#[test]
fn check_visits_later_eras() {
    let failure = guard::catch(&mut || testing::check::<Notes>(testing::seeds(10))).unwrap_err();
    assert!(
        failure.contains("store its serial in the residual"),
        "{failure}"
    );
}
