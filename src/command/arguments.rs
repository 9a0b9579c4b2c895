//! The arguments of the command line: a verb and its options.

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
    /// Reads the command line, and the environment variables that can replace an option.
    ///
    /// # Errors
    /// The help or the version, if the user asked for it. Otherwise, what is wrong.
    pub(super) fn read(words: &[OsString], own_version: Option<&str>) -> Result<Self, clap::Error> {
        let mut command = Self::command();
        if let Some(own) = own_version {
            let both: &str = format!("{own}, margay {}", version()).leak();
            command = command.display_name(program::name()).version(both);
        }
        let matches = command.try_get_matches_from_mut(words);
        let mut matches = matches.map_err(|refusal| Self::add_help_headings(refusal, words))?;
        let arguments = Self::from_arg_matches_mut(&mut matches);
        let mut arguments = arguments.map_err(|error| error.format(&mut command))?;
        arguments.globals.has_separator = words.iter().any(|word| word == "--");
        arguments.reject_unused_config()?;
        arguments.reject_unused_tls()?;
        let refused = |text| Self::command().error(ErrorKind::ValueValidation, text);
        let Self { globals, verb } = &mut arguments;
        if verb.asks_cluster() {
            let named = std::env::var_os(ENDPOINTS_VARIABLE);
            globals.take_endpoints(named).map_err(refused)?;
        }
        // `node move --all` has no endpoints, but a cluster.
        if verb.asks_cluster() || matches!(verb, Verb::Node(_)) {
            let cluster = std::env::var_os(CLUSTER_VARIABLE);
            globals.take_cluster(cluster).map_err(refused)?;
        }
        Ok(arguments)
    }

    /// Puts headings into a refusal that is a page of the help.
    fn add_help_headings(refusal: clap::Error, words: &[OsString]) -> clap::Error {
        let helps = [
            ErrorKind::DisplayHelp,
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ];
        if !helps.contains(&refusal.kind()) {
            return refusal;
        }
        let again = help::with_headings(Self::command()).try_get_matches_from(words);
        again.err().unwrap_or(refusal)
    }

    /// Refuses the options of TLS for verbs that connect to nothing. Their user may believe that they protect a node.
    fn reject_unused_tls(&self) -> Result<(), clap::Error> {
        let reads_them =
            self.verb.connects() || matches!(self.verb, Verb::Dev(_) | Verb::Generate(_));
        if reads_them || self.globals.tls.explicit() == Choice::default() {
            return Ok(());
        }
        let text = "this command connects to no node, so the options of TLS have no effect\n\n  \
                    A node has the settings security.mode, security.ca, security.cert, security.key and security.admin";
        Err(Self::command().error(ErrorKind::ArgumentConflict, text))
    }

    /// Refuses `--config` for verbs that do not read it, because it would have no effect.
    fn reject_unused_config(&self) -> Result<(), clap::Error> {
        match &self.globals.config {
            Some(path) if !self.verb.reads_file() => {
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

/// Whether words that the parser has refused contain `-o json`, in any of its spellings.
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
