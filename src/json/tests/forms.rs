//! The JSON of each kind of type, in both directions, and what is said about a wrong one.

#![expect(clippy::unwrap_used, reason = "a helper of tests fails its test")]

use margay_json::{Description, Kind};
use margay_machine::{Apply, Commit, Context, Decode, Machine, Never, operations};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename = "echo", rename_all = "camelCase")]
struct Echo {
    small: i8,
    wide: u64,
    signed: i64,
    huge: u128,
    ratio: f64,
    letter: Option<char>,
    raw_bytes: Vec<u8>,
    digest: [u8; 2],
    pair: (bool, String),
    by_number: BTreeMap<u64, Vec<u8>>,
    shapes: Vec<Shape>,
    inner: Option<Box<Echo>>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
enum Shape {
    Point,
    Blob(Vec<u8>),
    Line(u8, u64),
    Square { side: u16 },
}

/// Its defaults are not those of its fields.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Settings {
    echo: Echo,
}

impl Default for Settings {
    fn default() -> Self {
        let echo = Echo {
            letter: Some('a'),
            ..Echo::default()
        };
        Self { echo }
    }
}

struct Mirror;
operations! { Mirror { described by margay_json; command 1 Echo; stateless } }

struct Silent;
operations! { Silent { command 1 Echo; stateless } }

macro_rules! machines {
    ($($name:ident),*) => {$(
        impl Machine for $name {
            type Options = Settings;
            type Event = Never;

            fn new(_: Settings) -> Self {
                Self
            }
        }

        impl Apply<Echo> for $name {
            type Output = Echo;

            fn apply(&mut self, commit: Commit<Echo>, _: &mut Context<Self>) -> Echo {
                commit.command
            }
        }
    )*};
}
machines!(Mirror, Silent);

/// What the machine gets, and the JSON of its output.
fn echo(input: &Value) -> Result<(Echo, Value), String> {
    let description = Description::of::<Mirror>().unwrap();
    let operation = description.operation(Kind::Command, "echo").unwrap();
    let bytes = description
        .encode(operation, input)
        .map_err(|it| it.to_string())?;
    let output = description.output_json(operation, &bytes).unwrap();
    Ok((
        Echo::decode(&bytes).unwrap(),
        serde_json::from_str(&output).unwrap(),
    ))
}

#[test]
fn a_machine_without_the_line_has_no_description() {
    assert!(Description::of::<Silent>().is_none());
}

#[test]
fn each_value_comes_back_as_it_was_sent() {
    let binary = json!({"base64": "/wA="});
    for (field, value) in [
        ("small", json!(-128)),
        ("wide", json!(9_007_199_254_740_991_u64)),
        ("wide", json!("9007199254740992")),
        ("signed", json!(i64::MIN.to_string())),
        ("huge", json!(u128::MAX.to_string())),
        ("ratio", json!(0.1 + 0.2)),
        ("letter", json!("ß")),
        ("rawBytes", json!("text\u{0}")),
        ("rawBytes", binary.clone()),
        ("digest", json!([0, 255])),
        ("pair", json!([true, "18446744073709551615"])),
        (
            "byNumber",
            json!({"1": "a", "18446744073709551615": binary}),
        ),
        (
            "shapes",
            json!(["Point", {"Blob": binary}, {"Square": {"side": 2}}]),
        ),
        ("shapes", json!([{"Line": [1, "9007199254740993"]}])),
    ] {
        let (_, output) = echo(&json!({field: value, "inner": {field: value}})).unwrap();
        assert_eq!((&output[field], &output["inner"][field]), (&value, &value));
    }
}

#[test]
fn the_machine_gets_what_a_program_in_rust_would_send() {
    let input = json!({"wide": "7", "small": 2.0, "rawBytes": {"base64": "YQ=="}});
    let expected = Echo {
        wide: 7,
        small: 2,
        raw_bytes: b"a".to_vec(),
        ..Echo::default()
    };
    assert_eq!(echo(&input).unwrap().0, expected);
    assert_eq!(echo(&Value::Null).unwrap().0, Echo::default());
}

#[test]
fn a_mistake_has_the_path_to_its_field() {
    for (input, told) in [
        (
            json!({"raw_bytes": ""}),
            "raw_bytes: no such field; did you mean `rawBytes`?",
        ),
        (
            json!({"small": "1"}),
            "small: expected a whole number, found the string \"1\"",
        ),
        (
            json!({"inner": {"small": 128}}),
            "inner.small: 128 is out of the range -128 to 127",
        ),
        (
            json!({"wide": "18446744073709551616"}),
            "wide: \"18446744073709551616\" is out of the range",
        ),
        (json!({"wide": 1e17}), "wide: JavaScript may have rounded"),
        (
            json!({"letter": "ab"}),
            "letter: expected 1 characters, found 2",
        ),
        (json!({"rawBytes": [1]}), "rawBytes: expected bytes"),
        (json!({"rawBytes": {"base64": "?"}}), "rawBytes.base64: "),
        (json!({"digest": [1]}), "digest: expected 2 items, found 1"),
        (
            json!({"byNumber": {"x": ""}}),
            "byNumber.x: expected a whole number as key",
        ),
        (
            json!({"shapes": ["Point", "Piont"]}),
            "shapes[1].Piont: no such variant; did you mean `Point`?",
        ),
        (
            json!({"shapes": [{"Square": {}}]}),
            "shapes[0].Square.side: this field is missing",
        ),
        (json!([]), "expected an object {byNumber, digest, "),
    ] {
        let mistake = echo(&input).unwrap_err();
        assert!(mistake.starts_with(told), "{input}: {mistake}");
    }
}

#[test]
fn the_deepest_input_that_parses_fits_on_the_stack() {
    let nested = |depth| r#"{"inner":"#.repeat(depth) + "null" + &"}".repeat(depth);
    assert!(echo(&margay_json::parse(nested(126).as_bytes()).unwrap()).is_ok());
    assert!(margay_json::parse(nested(128).as_bytes()).is_err());
}

#[test]
fn options_that_are_left_out_keep_their_defaults_at_any_depth() {
    let description = Description::of::<Mirror>().unwrap();
    let bytes = description
        .encode_options(&json!({"echo": {"small": 3}}))
        .unwrap();
    let echo = Settings::decode(&bytes).unwrap().echo;
    assert_eq!((echo.small, echo.letter), (3, Some('a')));
}
