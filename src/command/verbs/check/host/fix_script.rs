//! Builds the shell script of `margay check host --fix-script`.
//!
//! The script describes each check that did not pass in comments. If a kernel setting can fix a check, the script also
//! changes that setting. It writes only below `/proc`, `/sys` and `/run`, so a reboot undoes all of it.
//!
//! A change can fail: for example, the kernel refuses to move an interrupt that it manages itself. The script then
//! names the failure, makes the remaining changes, and exits with 1.

use crate::terminal::shell_word::quoted;
use crate::verbs::check::report::{Report, Row, Verdict};
use margay_engine::codes::program::rename_commands;
use margay_node::config::{Condition, Fact, Profile};
use margay_node::runtime::host::inspection::{InspectedHost, InterruptPlan};

const FAILURE_HANDLER: &str = r#"set -u
status=0
failed() { echo "not changed: $1" >&2; status=1; }"#;

/// Restarts irqbalance with the variables that replace `{variables}`. It does nothing on a host without irqbalance.
///
/// The variables are in a file because `EnvironmentFile=` of the daemon's unit would override `Environment=`. The
/// restart is not awaited, because this script can itself run in a unit during the boot.
const RESTRICT_IRQBALANCE: &str = r#"state=$(systemctl show -p LoadState irqbalance.service 2>/dev/null)
if [ "$state" = LoadState=loaded ]; then
    folder=/run/systemd/system/irqbalance.service.d
    mkdir -p $folder &&
        printf '%s\n' {variables} > $folder/margay.env &&
        printf '%s\n' '[Service]' "EnvironmentFile=$folder/margay.env" > $folder/margay.conf &&
        systemctl daemon-reload &&
        systemctl --no-block try-restart irqbalance.service || failed irqbalance
elif grep -qsx irqbalance /proc/[0-9]*/comm; then
    failed 'irqbalance, which is no service of systemd: restart it with {variables}'
fi"#;

/// The lines of a script that is being built.
pub(super) struct FixScript {
    lines: Vec<String>,
}

impl FixScript {
    /// Returns the script for `report`, the result of checking `host` against `profile`.
    pub(super) fn build(host: &InspectedHost, profile: &Profile, report: &Report) -> String {
        let mut script = Self {
            lines: vec!["#!/bin/sh".to_owned()],
        };
        script.comment(&report.summary());
        script
            .comment("Read this, then run it as root. What it changes lasts until the next boot.");
        script.comment(&rename_commands(
            "`margay generate systemd --tune` prints a unit that does it at each boot.",
        ));
        script.lines.push(FAILURE_HANDLER.to_owned());
        for row in &report.checks {
            if row.result != Verdict::Passed {
                script.add_check(row);
            }
        }
        if must_place_interrupts(profile, report)
            && let Ok(plan) = host.interrupt_plan()
        {
            script.add_interrupts(&plan);
        }
        script.lines.push("\nexit $status".to_owned());
        script.lines.join("\n")
    }

    fn add_check(&mut self, row: &Row) {
        let (check, required) = (row.check, &row.required);
        let current = row.current.as_deref().unwrap_or("unknown");
        self.lines.push(String::new());
        self.comment(&format!("{check}: found {current}, required {required}"));
        for (key, text) in row.notes() {
            self.comment(&format!("{key}: {text}"));
        }
        self.add_writes(&row.writes);
    }

    fn add_interrupts(&mut self, plan: &InterruptPlan<'_>) {
        let Some(variables) = plan.irqbalance_variables() else {
            return;
        };
        self.lines.push(String::new());
        self.comment("Keep network interrupts away from the shards, and keep irqbalance from moving them back.");
        self.lines
            .push(RESTRICT_IRQBALANCE.replace("{variables}", &variables.join(" ")));
        self.add_writes(&plan.writes());
    }

    fn add_writes(&mut self, writes: &[(String, String)]) {
        for (file, value) in writes {
            let (file, value) = (quoted(file), quoted(value));
            self.lines
                .push(format!("echo {value} > {file} || failed {file}"));
        }
    }

    /// Adds `text` as a single comment line. Text from a profile may contain line breaks, and the shell would run the
    /// further lines as commands.
    fn comment(&mut self, text: &str) {
        self.lines
            .push(format!("# {}", text.replace(char::is_control, " ")));
    }
}

/// Returns whether the script should place the network interrupts. If the profile allows none on the shards' cores,
/// that is so even while the check passes, because irqbalance or the kernel could move an interrupt there later.
fn must_place_interrupts(profile: &Profile, report: &Report) -> bool {
    let fact = Fact::NetworkInterrupts;
    let has_failed = |row: &Row| row.check == fact.name() && row.result == Verdict::Failed;
    let expectation = profile.expects.values().find(|it| it.fact == fact);
    match expectation.map(|it| &it.condition) {
        Some(Condition::AtMost(bound, _)) => *bound == 0 || report.checks.iter().any(has_failed),
        Some(Condition::Is(_) | Condition::AtLeast(..)) | None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::process::Command;

    #[test]
    fn a_write_that_fails_is_named_and_does_not_skip_the_next() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name).display().to_string();
        let mut script = FixScript {
            lines: vec![FAILURE_HANDLER.to_owned()],
        };
        let writes = ["absent/affinity", "scheduler"].map(|it| (file(it), "none".to_owned()));
        script.add_writes(&writes);
        let text = script.lines.join("\n") + "\nexit $status";
        let output = Command::new("sh").args(["-c", &text]).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(errors.contains(&format!("not changed: {}", writes[0].0)));
        assert_eq!(fs::read_to_string(file("scheduler")).unwrap(), "none\n");
    }
}
