//! Parsers for the values of command-line options. Clap runs them while it reads the command line, so a malformed value
//! is refused before any node is contacted.

use margay_client::input;
use margay_engine::codes::{Code, Exit};
use margay_wire::genesis::check_name;
use std::time::Duration;

/// Parses the name of a cluster, a keyspace or a state machine.
///
/// # Errors
/// Returns a description of valid names if `text` is not one.
pub(crate) fn name(text: &str) -> Result<String, String> {
    check_name("name", text)
        .map(|()| text.to_owned())
        .map_err(|_| "a name has 1 to 64 of a-z A-Z 0-9 . _ -".to_owned())
}

/// Parses a duration with its unit, such as `5s`.
///
/// # Errors
/// Fails if the format is wrong, or the duration is zero.
pub(crate) fn time(text: &str) -> Result<Duration, String> {
    let time = input::time(text)?;
    if time.is_zero() {
        return Err("it must be longer than zero".to_owned());
    }
    Ok(time)
}

/// Parses a duration like `time`, but also accepts zero.
///
/// # Errors
/// Fails if the format is wrong.
pub(crate) fn time_or_zero(text: &str) -> Result<Duration, String> {
    input::time(text)
}

/// Parses a message code such as `M212`. The letter may be in lower case, or missing.
///
/// # Errors
/// Fails if there is no such code. If `text` is a process exit code, the error lists the message codes that cause it.
/// For other text with a digit, the error suggests the most similar code.
pub(crate) fn code(text: &str) -> Result<Code, String> {
    let digits = text.trim().trim_start_matches(['m', 'M']);
    let number = digits.parse().ok();
    if let Some(code) = number.and_then(Code::from_number) {
        return Ok(code);
    }
    let matching_codes = number.map_or_else(Vec::new, codes_with_exit_code);
    if digits == text && !matching_codes.is_empty() {
        return Err(format!(
            "{digits} is an exit code; a process exits with it for: {}",
            matching_codes.join(", ")
        ));
    }
    let distance = |code: &&Code| {
        let known = code.number().to_string();
        let difference = number.map_or(u16::MAX, |number| code.number().abs_diff(number));
        (strsim::levenshtein(digits, &known), difference)
    };
    let nearest = Code::ALL.iter().min_by_key(distance);
    match nearest.filter(|_| digits.bytes().any(|byte| byte.is_ascii_digit())) {
        Some(nearest) => Err(format!(
            "there is no such code; did you mean {nearest} ({})?",
            nearest.title()
        )),
        None => Err("a code is M and a number, such as M212".to_owned()),
    }
}

/// Returns the message codes for which the process fails with the exit code `number`.
fn codes_with_exit_code(number: u16) -> Vec<String> {
    let codes = Code::ALL
        .iter()
        .filter(|code| code.exit() != Exit::Done && u16::from(code.exit().number()) == number);
    codes.map(Code::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_read_in_either_case_and_without_its_letter() {
        for text in ["M212", "m212", "212", " M212 "] {
            assert_eq!(code(text), Ok(Code::LittleSpace), "{text}");
        }
    }

    #[test]
    fn unknown_codes_and_exit_codes_get_suggestions() {
        for (text, words) in [
            ("M3212", "M212"),
            ("m159", "M15"),
            ("m999", "did you mean M"),
            ("22", "M201"),
            ("M21", "did you mean M121"),
            ("M", "such as M212"),
            ("slow disk", "such as M212"),
        ] {
            let refused = code(text).expect_err("there is none");
            assert!(refused.contains(words), "{text}: {refused}");
        }
    }

    #[test]
    fn invalid_names_are_refused() {
        assert_eq!(name("prod-1.a_B"), Ok("prod-1.a_B".to_owned()));
        let long = "a".repeat(65);
        for text in ["", "a b", "ä", "a/b", long.as_str()] {
            assert!(name(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_needs_a_unit_and_must_not_be_zero() {
        assert_eq!(time("100ms"), Ok(Duration::from_millis(100)));
        for text in ["", "soon", "5", "0s", "-1s"] {
            assert!(time(text).is_err(), "{text}");
        }
    }
}
