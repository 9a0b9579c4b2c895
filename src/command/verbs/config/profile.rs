//! `margay config profile`: lists and prints the tuning profiles that are built into the binary. With `--flat`, it
//! merges any profiles into one text that can be copied to other hosts.

use crate::terminal::Console;
use clap::Args;
use margay_engine::codes::{Code, Failure};
use margay_node::config::{Config, Layers, Problems, Profile};
use serde::Serialize;

/// List the built-in profiles, print one, or merge several into one file
#[derive(Args, Debug)]
pub(super) struct PrintProfile {
    /// A built-in profile; with --flat also a file, or a list: nvme,wan
    #[arg(value_name = "NAME|FILE")]
    name: Option<String>,

    /// Print one equivalent profile that extends only base
    #[arg(long, requires = "name")]
    flat: bool,
}

/// The JSON output without a name.
#[derive(Serialize)]
struct ProfileList {
    profiles: Vec<&'static str>,
}

/// The JSON output with a name.
#[derive(Serialize)]
struct ProfileText<'a> {
    profile: &'a str,
    /// The profile in TOML.
    text: String,
}

impl PrintProfile {
    pub(super) fn execute(&self, console: &Console) -> Result<(), Failure> {
        let Some(name) = &self.name else {
            let profiles = Profile::built_in_names().collect();
            console.result(&ProfileList { profiles }, |it| it.profiles.join("\n"));
            return Ok(());
        };
        let profile = read_valid(name)?;
        let text = match (self.flat, Profile::built_in_text(name)) {
            (true, _) => profile.flat_text(),
            (false, Some(text)) => text.to_owned(),
            (false, None) => {
                return Err(Failure::new(Code::Misused)
                    .with("profile", name)
                    .with(
                        "reason",
                        "it is a file or a list, and not one built-in profile",
                    )
                    .remedy("add --flat to print it as one profile"));
            }
        };
        let report = ProfileText {
            profile: name,
            text,
        };
        console.result(&report, |it| it.text.trim_end().to_owned());
        Ok(())
    }
}

/// Reads the profiles in `list`, and validates their settings. Neither a configuration file nor the environment is
/// read, so the result is the same on every host.
fn read_valid(list: &str) -> Result<Profile, Failure> {
    let mut layers = Layers::new();
    layers.add_profile(list);
    // A profile need not be a complete configuration.
    match Config::new(&layers)
        .err()
        .and_then(Problems::without_missing)
    {
        Some(problems) => Err(problems.into()),
        None => Ok(layers.profile().expect("one was added").clone()),
    }
}
