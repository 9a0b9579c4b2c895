//! `margay explain`: prints what a message code such as `M212` means, and what to do about it.
//!
//! The explanations are built into the binary, because the problem may be that the network is down.

use crate::terminal::{Console, Outcome, argument_value, paragraphs, table};
use clap::Args;
use margay_engine::codes::{Code, Exit, Explanation, program};
use serde::Serialize;

/// Explain the code of an error: what it means, and what to do
#[derive(Args, Debug)]
pub(crate) struct Explain {
    /// The code, such as M212 [default: list all codes]
    #[arg(value_parser = argument_value::code)]
    code: Option<Code>,
}

/// The JSON output of `margay explain` without a code: the list of all codes.
#[derive(Serialize)]
struct List {
    codes: Vec<Row>,
}

/// A code in the list.
#[derive(Serialize)]
struct Row {
    code: u16,
    title: &'static str,
    /// The exit status of a process that fails with this message code; null if the message does not affect the exit
    /// status.
    exit: Option<u8>,
}

/// The JSON output of `margay explain CODE`.
#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    row: Row,
    #[serde(flatten)]
    explanation: &'static Explanation,
}

impl Explain {
    pub(super) fn execute(&self, console: &Console) -> Outcome {
        match self.code {
            Some(code) => {
                let report = Report {
                    row: row(code),
                    explanation: code.explanation(),
                };
                console.result(&report, |report| text(code, report.explanation));
            }
            None => {
                let list = List {
                    codes: Code::ALL.iter().copied().map(row).collect(),
                };
                console.result(&list, |_| list_text());
            }
        }
        Ok(Exit::Done)
    }
}

fn row(code: Code) -> Row {
    Row {
        code: code.number(),
        title: code.title(),
        exit: exit_status(code),
    }
}

/// Returns the exit status of a process that fails with `code`, or `None` if `code` does not affect the exit status.
fn exit_status(code: Code) -> Option<u8> {
    if code == Code::NotStarted {
        // `NotStarted` means that a child program could not be started. As in a shell, the exit status is 127 if the
        // program was not found, and 126 if it could not be run. Only 127 is listed here.
        return Some(127);
    }
    Some(code.exit())
        .filter(|exit| *exit != Exit::Done)
        .map(Exit::number)
}

/// Formats the code's title, followed by the labelled parts of its explanation.
fn text(code: Code, explanation: &Explanation) -> String {
    let exit = match exit_status(code) {
        Some(number) => format!("a process that ends because of it exits with {number}"),
        None => "it does not change the exit code".to_owned(),
    };
    let concerns = explanation.concerns.join(", ");
    let parts = [
        ("meaning", explanation.meaning),
        ("danger", explanation.danger),
        ("Margay did", explanation.done),
        ("do", explanation.remedy),
        ("do not", explanation.avoid),
        ("concerns", &concerns),
        ("exit", &exit),
    ];
    let parts = parts.map(|(name, part)| (name, program::rename_commands(part)));
    let parts = parts.each_ref().map(|(name, part)| (*name, part.as_str()));
    format!("{code} {}\n\n{}", code.title(), paragraphs(&parts))
}

fn list_text() -> String {
    let rows = Code::ALL.iter().map(|code| {
        let exit = exit_status(*code).map_or_else(|| "-".to_owned(), |number| number.to_string());
        vec![code.to_string(), exit, code.title().to_owned()]
    });
    format!(
        "{}\n{}",
        table(&["CODE", "EXIT", "SITUATION"], rows),
        program::rename_commands("margay explain CODE   shows what it means and what to do")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::Arguments;
    use clap::{Command, CommandFactory};
    use margay_node::config::SETTINGS;

    /// The columns of `margay status` that an explanation may list under `concerns`.
    const COLUMNS: [&str; 4] = ["LAG", "REPLICAS", "SESSIONS", "SPACE"];

    fn options(command: &Command, found: &mut Vec<String>) {
        let longs = command
            .get_arguments()
            .filter_map(|argument| argument.get_long());
        found.extend(longs.map(|long| format!("--{long}")));
        for verb in command.get_subcommands() {
            options(verb, found);
        }
    }

    /// Returns whether `line`, such as `margay group list`, names an existing subcommand. Its arguments are ignored.
    fn has_subcommand(line: &str) -> bool {
        let tree = Arguments::command();
        let mut command = &tree;
        for word in line.split_whitespace().skip(1) {
            match command.find_subcommand(word) {
                Some(verb) => command = verb,
                None => return !command.has_subcommands() || word == "--version",
            }
        }
        !command.has_subcommands()
    }

    fn is_known(concern: &str, options: &[String]) -> bool {
        let is_code = |number: &str| number.parse().ok().and_then(Code::from_number).is_some();
        let is_variable = |name| SETTINGS.iter().any(|setting| setting.variable() == name);
        options.iter().any(|option| option == concern)
            || SETTINGS.iter().any(|setting| setting.key == concern)
            || concern.starts_with("margay ") && has_subcommand(concern)
            || concern.strip_prefix('M').is_some_and(is_code)
            || concern == "MARGAY_ENDPOINTS"
            || is_variable(concern)
            // A name that ends in `=` is a directive of a systemd unit.
            || concern.ends_with('=')
            || COLUMNS.contains(&concern)
    }

    #[test]
    fn every_item_listed_under_concerns_exists() {
        let mut all = vec!["--version".to_owned()];
        options(&Arguments::command(), &mut all);
        for code in Code::ALL {
            for concern in code.explanation().concerns {
                assert!(is_known(concern, &all), "{code}: {concern}");
            }
        }
        assert!(!is_known("log.spare", &all) && !is_known("M9999", &all));
        assert!(!is_known("margay fly", &all) && !is_known("--fly", &all));
    }

    #[test]
    fn explanations_name_only_existing_commands_codes_and_options() {
        let mut all = vec!["--version".to_owned()];
        options(&Arguments::command(), &mut all);
        for code in Code::ALL {
            let explanation = code.explanation();
            for text in [
                explanation.meaning,
                explanation.danger,
                explanation.done,
                explanation.remedy,
                explanation.avoid,
            ] {
                for quoted in text.split('`').skip(1).step_by(2) {
                    let is_ours = quoted.starts_with("margay ");
                    assert!(!is_ours || has_subcommand(quoted), "{code}: {quoted}");
                }
                for word in text.split(|letter: char| !(letter.is_alphanumeric() || letter == '-'))
                {
                    let number = word
                        .strip_prefix('M')
                        .and_then(|number| number.parse().ok());
                    let is_good = number.is_none_or(|number| Code::from_number(number).is_some());
                    assert!(is_good, "{code}: {word}");
                    let is_option = word.starts_with("--");
                    let is_good = !is_option || all.iter().any(|option| option == word);
                    assert!(is_good, "{code}: {word}");
                }
            }
        }
    }

    #[test]
    fn an_explanation_fits_the_screen_and_names_its_parts() {
        for code in Code::ALL {
            let text = text(*code, code.explanation());
            for part in [
                "meaning",
                "danger",
                "Margay did",
                "do not",
                "concerns",
                "exit",
            ] {
                assert!(text.contains(&format!("\n{part} ")), "{part}: {text}");
            }
            for line in text.lines() {
                assert!(line.chars().count() <= 80, "{line}");
            }
        }
    }
}
