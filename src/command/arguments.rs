//! Parses the command line into the global options and a subcommand, which the code calls a *verb*. Rejects `--config`
//! and the TLS options for subcommands on which they would have no effect.

use super::help;
use super::terminal::{CLUSTER_VARIABLE, ENDPOINTS_VARIABLE, Globals, version};
use super::verbs::Verb;
use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser};
use margay_client::tls::Choice;
use margay_engine::codes::program;
use std::ffi::OsString;

/// A replicated state machine server for bare-metal Linux.
#[derive(Debug, Parser)]
#[command(name = "margay", version = version(), disable_help_subcommand = true)]
// The texts below the options are laid out by hand for this width, whatever the terminal has.
#[command(term_width = 100)]
#[command(after_help = program::short_commands("\
New here? `margay dev` starts a cluster on this host and tells you what to type next.
Errors have a code, such as M141: `margay explain M141` says what it means and what to do."))]
pub(super) struct Arguments {
    #[command(flatten)]
    pub(super) globals: Globals,
    #[command(subcommand)]
    pub(super) verb: Verb,
}

impl Arguments {
    /// Parses the command line `words`. If the subcommand needs them, also reads the environment variables that can
    /// replace `--endpoints` and `--cluster`. `app_version` is the version of the application that embeds Margay, if it
    /// has one. `--version` then shows both versions.
    ///
    /// # Errors
    /// Returns a `clap::Error` that describes the invalid argument. As usual with clap, a request for the help or the
    /// version is returned as an error too.
    pub(super) fn read(words: &[OsString], app_version: Option<&str>) -> Result<Self, clap::Error> {
        let mut command = Self::command();
        if let Some(app) = app_version {
            let versions: &str = format!("{app}, margay {}", version()).leak();
            command = command.display_name(program::name()).version(versions);
        }
        let matches = command.try_get_matches_from_mut(words);
        let mut matches = matches.map_err(|error| Self::add_help_headings(error, words))?;
        let arguments = Self::from_arg_matches_mut(&mut matches);
        let mut arguments = arguments.map_err(|error| error.format(&mut command))?;
        arguments.globals.has_separator = words.iter().any(|word| word == "--");
        arguments.reject_unused_config()?;
        arguments.reject_unused_tls()?;
        let invalid_value = |text| Self::command().error(ErrorKind::ValueValidation, text);
        let Self { globals, verb } = &mut arguments;
        if verb.asks_cluster() {
            let from_env = std::env::var_os(ENDPOINTS_VARIABLE);
            globals
                .apply_endpoints_variable(from_env)
                .map_err(invalid_value)?;
        }
        // Most `node` subcommands use the endpoints. `node move --all` does not, but it still needs the name of the
        // cluster.
        if verb.asks_cluster() || matches!(verb, Verb::Node(_)) {
            let cluster = std::env::var_os(CLUSTER_VARIABLE);
            globals
                .apply_cluster_variable(cluster)
                .map_err(invalid_value)?;
        }
        Ok(arguments)
    }

    /// If the error is a help page, renders it again with the subcommands grouped under headings. Returns any other
    /// error unchanged.
    fn add_help_headings(error: clap::Error, words: &[OsString]) -> clap::Error {
        let help_kinds = [
            ErrorKind::DisplayHelp,
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ];
        if !help_kinds.contains(&error.kind()) {
            return error;
        }
        let with_headings = help::with_headings(Self::command()).try_get_matches_from(words);
        with_headings.err().unwrap_or(error)
    }

    /// Rejects the TLS options if the subcommand connects to no node. They configure a client, and the user might
    /// otherwise believe that they protect a node. `dev` and `generate` are exempt, because they may use these options.
    fn reject_unused_tls(&self) -> Result<(), clap::Error> {
        let reads_tls_options =
            self.verb.is_client() || matches!(self.verb, Verb::Dev(_) | Verb::Generate(_));
        if reads_tls_options || self.globals.tls.explicit() == Choice::default() {
            return Ok(());
        }
        let text = "this command connects to no node, so the options of TLS have no effect\n\n  \
                    A node has `certs install`, or the settings security.ca, security.cert and security.key";
        Err(Self::command().error(ErrorKind::ArgumentConflict, text))
    }

    /// Rejects `--config` for subcommands that do not read the file, because the option would have no effect.
    fn reject_unused_config(&self) -> Result<(), clap::Error> {
        match &self.globals.config {
            Some(path) if !self.verb.reads_config_file() => {
                let text = format!(
                    "this command reads no configuration, so `--config {}` has no effect\n\n  \
                     It applies to: format, run, dev, inspect, check config|host|disk, config show, generate systemd",
                    path.display()
                );
                Err(Self::command().error(ErrorKind::ArgumentConflict, text))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Returns whether the arguments contain `-o json`, in any spelling: `--output=json`, `-ojson`, or after the flags `-q`
/// and `-v` as in `-qo json`. This works on raw arguments, so that a command line that clap has rejected can still get
/// its error as JSON.
pub(super) fn requests_json(words: &[OsString]) -> bool {
    let options = words.iter().take_while(|word| *word != "--");
    let options: Vec<_> = options.map(|word| word.to_string_lossy()).collect();
    options.iter().enumerate().any(|(at, word)| {
        let short = word
            .strip_prefix('-')
            .map(|it| it.trim_start_matches(['q', 'v']));
        let value = word.strip_prefix("--output");
        match value.or_else(|| short?.strip_prefix('o')) {
            Some("") => options.get(at + 1).is_some_and(|next| next == "json"),
            value => matches!(value, Some("json" | "=json")),
        }
    })
}
