//! `margay generate systemd --backup`: writes a systemd service that takes a backup, and a timer that starts it.

use super::client_unit::{ClientCommand, ClientVerb, misused};
use super::unit::{Account, mounts, sandbox, unit_name};
use super::unit_word::{absolute, word};
use crate::terminal::{Console, Globals};
use clap::Args;
use margay_engine::codes::{Code, Failure};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const KEEP_DEFAULT: u32 = 7;
const SCHEDULE_DEFAULT: &str = "03:00";
const UNIT_DIR_DEFAULT: &str = "/etc/systemd/system";

/// The options for the units of a backup.
#[derive(Args, Debug)]
#[command(next_help_heading = "Options for backups")]
pub(super) struct BackupUnits {
    /// Write a service and a timer that save all keyspaces
    #[arg(long, group = "kind", requires = "to")]
    #[arg(conflicts_with_all = ["data", "profile", "cores", "set"])]
    backup: bool,

    /// Folder for the backups
    #[arg(long, value_name = "DIR", requires = "backup")]
    to: Option<PathBuf>,

    /// Backups to keep there [default: 7]
    #[arg(long, value_name = "N", requires = "backup")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,

    /// When to take one, as for OnCalendar= [default: 03:00]
    #[arg(long, value_name = "TIME", requires = "backup")]
    schedule: Option<String>,

    /// Folder for the two units [default: /etc/systemd/system]
    #[arg(long, value_name = "DIR", requires = "backup")]
    units: Option<PathBuf>,
}

impl BackupUnits {
    /// Writes the two units, and returns instructions for enabling them. Returns `None` without `--backup`.
    pub(super) fn write(
        &self,
        account: &Account,
        console: &Console,
        globals: &Globals,
    ) -> Result<Option<String>, Failure> {
        let Some(to) = self.to.as_ref().filter(|_| self.backup) else {
            return Ok(None);
        };
        if to.as_os_str() == "-" {
            return Err(misused(
                "a unit has no reader for a stream: name a folder with --to".to_owned(),
            ));
        }
        let (folder, schedule, name) = (absolute(to)?, self.checked_schedule()?, unit_name());
        let words = [
            "backup",
            "create",
            &format!("--to={folder}"),
            &format!("--keep={}", self.keep.unwrap_or(KEEP_DEFAULT)),
        ];
        let verb = ClientVerb {
            noun: "backup",
            words: words.map(str::to_owned).to_vec(),
            files: Vec::new(),
        };
        let ClientCommand { line, mut paths } =
            ClientCommand::new(verb, account, console, globals)?;
        paths.push(folder.clone());
        let service = format!(
            include_str!("backup.service"),
            name = name,
            user = account.user,
            mounts = mounts(&paths)?,
            command = line,
            folder = word(&folder)?
        );
        let timer = format!(
            include_str!("backup.timer"),
            name = name,
            schedule = schedule
        );
        let units = self
            .units
            .clone()
            .unwrap_or_else(|| UNIT_DIR_DEFAULT.into());
        require_same_backups(&units.join(format!("{name}-backup.service")), &service)?;
        for (kind, text) in [
            ("service", service + &sandbox(&paths, false)),
            ("timer", timer),
        ] {
            let path = units.join(format!("{name}-backup.{kind}"));
            // `ResultLost` is the code for output that cannot be written.
            fs::write(&path, text).map_err(|error| {
                Failure::new(Code::ResultLost)
                    .with("file", path.display())
                    .with("reason", error)
                    .remedy("run this as root, or name another folder with --units")
            })?;
        }
        Ok(Some(format!(
            "wrote {name}-backup.service and {name}-backup.timer to {}. Then, once:\n  \
             install -d -o {} -m 700 {}\n  \
             systemctl daemon-reload\n  \
             systemctl enable --now {name}-backup.timer",
            units.display(),
            account.user,
            crate::terminal::shell_word::quoted(&folder)
        )))
    }

    /// Validates the schedule and returns it. Uses `systemd-analyze` if it is installed.
    ///
    /// Without this check, a malformed schedule would be reported only when systemd loads the timer, and a schedule
    /// that never fires would not be reported at all.
    fn checked_schedule(&self) -> Result<&str, Failure> {
        let schedule = self.schedule.as_deref().unwrap_or(SCHEDULE_DEFAULT);
        let has_safe_chars = !schedule.is_empty()
            && !schedule.contains(|it: char| it.is_control() || "%\\".contains(it));
        let parsed = Command::new("systemd-analyze")
            .args(["calendar", "--", schedule])
            .output();
        // Whether `systemd-analyze` accepts the schedule, and says that the timer will fire.
        let will_fire = |it: Output| {
            it.status.success() && !String::from_utf8_lossy(&it.stdout).contains(": never")
        };
        match has_safe_chars && parsed.ok().is_none_or(will_fire) {
            true => Ok(schedule),
            false => Err(Failure::new(Code::ValueRefused)
                .with("schedule", schedule.escape_debug())
                .remedy("write a time that will come, as for OnCalendar= of systemd, such as 03:00 or hourly")),
        }
    }
}

/// Fails if the file `unit` exists and describes different backups than the unit text `new`: another cluster, or
/// another folder. Overwriting that file would silently stop those backups.
fn require_same_backups(unit: &Path, new: &str) -> Result<(), Failure> {
    if fs::read_to_string(unit).is_ok_and(|old| !takes_same_backups(&old, new)) {
        return Err(Failure::new(Code::ValueRefused)
            .with("file", unit.display())
            .with(
                "reason",
                "it exists, and takes other backups, which would stop",
            )
            .remedy(
                "remove it first, or name another folder with --units and rename the two files",
            ));
    }
    Ok(())
}

/// Returns whether two unit texts back up the same cluster to the same folder. If both have `--cluster`, the names are
/// compared. Otherwise, the clusters count as the same if the units have an endpoint in common.
fn takes_same_backups(old: &str, new: &str) -> bool {
    let values_after = |key: &str, ends: &[char]| {
        [old, new].map(|unit| unit.split_once(key)?.1.split(ends).next())
    };
    let [old_folder, new_folder] = values_after("\nReadWritePaths=", &['\n']);
    let word_ends = [' ', '"', '\n'];
    let is_same_cluster = match (
        values_after("--cluster=", &word_ends),
        values_after("--endpoints=", &word_ends),
    ) {
        ([Some(old), Some(new)], _) => old == new,
        (_, [Some(old), Some(new)]) => old
            .split(',')
            .any(|it| new.split(',').any(|other| other == it)),
        _ => false,
    };
    old_folder == new_folder && is_same_cluster
}
