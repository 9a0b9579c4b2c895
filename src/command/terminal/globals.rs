//! Defines the options that all subcommands accept, and derives from them the node addresses to contact.
//!
//! The user names *endpoints*, the addresses at which to contact the cluster. If there are several, or `--cluster` is
//! given, most subcommands first ask the endpoints which cluster they belong to.
//!
//! That step also finds the nodes that were *given up*: in a *forced recovery*, an operator has made the cluster
//! continue without them. Their data is outdated.

use super::argument_value;
use super::tls::TlsOptions;
use clap::{Args, ValueEnum};
use margay_client::input::Endpoint;
use margay_client::operator::{ChosenCluster, Deadline};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Options that every verb takes.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Globals {
    /// Configuration file, for commands that read the settings of a node
    #[arg(short, long, global = true, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Nodes to ask [env: MARGAY_ENDPOINTS] [default: 127.0.0.1:7400]
    #[arg(
        short,
        long,
        global = true,
        value_name = "HOST:PORT,..",
        value_delimiter = ','
    )]
    endpoints: Vec<Endpoint>,

    /// Use only nodes of the cluster with this name [env: MARGAY_CLUSTER]
    #[arg(long, global = true, value_name = "NAME", value_parser = argument_value::name)]
    pub(crate) cluster: Option<String>,

    #[command(flatten)]
    pub(crate) tls: TlsOptions,

    /// The cluster that `select_cluster` has chosen, with the endpoints that belong to it. `None` if that step has not
    /// run.
    #[arg(skip)]
    chosen: Option<ChosenCluster>,
    /// The endpoints whose nodes were given up, as reported by another endpoint.
    #[arg(skip)]
    given_up: Vec<String>,

    /// The fallback addresses from `with_fallbacks`. `addresses` lists them after the endpoints.
    #[arg(skip)]
    others: Vec<String>,

    /// Addresses that a subcommand has excluded with `without`.
    #[arg(skip)]
    passed_over: Vec<String>,

    /// Whether the command line contains the separator `--`, after which all arguments are taken literally.
    #[arg(skip)]
    pub(crate) has_separator: bool,

    /// Output format
    #[arg(
        short,
        long,
        global = true,
        value_enum,
        value_name = "FORMAT",
        default_value_t = Output::Table
    )]
    pub(crate) output: Output,

    /// How long to wait for the cluster [default: 5s]
    #[arg(long, global = true, value_name = "TIME")]
    #[arg(value_parser = argument_value::time)]
    pub(crate) timeout: Option<Duration>,

    /// Print only results and errors
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub(crate) quiet: bool,

    /// Print each step, and where settings come from
    #[arg(short, long, global = true)]
    pub(crate) verbose: bool,

    /// Id of the parent process; this process is killed when it ends
    #[arg(long, global = true, hide = true, value_name = "PROCESS")]
    pub(crate) parent: Option<i32>,

    /// Use colours
    #[arg(long, global = true, value_enum, value_name = "WHEN", default_value_t = Color::Auto)]
    pub(crate) color: Color,
}

/// The environment variable that is used if `--endpoints` is not given.
pub(crate) const ENDPOINTS_VARIABLE: &str = "MARGAY_ENDPOINTS";

/// The environment variable that is used if `--cluster` is not given.
pub(crate) const CLUSTER_VARIABLE: &str = "MARGAY_CLUSTER";

/// The endpoint to use if the user names none.
const ENDPOINT_DEFAULT: &str = "127.0.0.1:7400";

/// The timeout to use if the user sets none.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

impl Globals {
    /// Returns the timeout for requests to the cluster.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }

    /// Returns the deadline that lies one timeout from now.
    pub(crate) fn deadline(&self) -> Deadline {
        Deadline::after(self.timeout())
    }

    /// Takes the endpoints from the value of `MARGAY_ENDPOINTS`, unless `--endpoints` was given. If the variable is
    /// missing or empty, the default endpoint is used.
    ///
    /// # Errors
    /// Returns a message that names the variable if an endpoint is invalid.
    pub(crate) fn apply_endpoints_variable(
        &mut self,
        variable: Option<OsString>,
    ) -> Result<(), String> {
        if !self.endpoints.is_empty() {
            return Ok(());
        }
        let variable = variable.unwrap_or_default();
        let named = match variable.to_string_lossy().trim() {
            "" => ENDPOINT_DEFAULT.to_owned(),
            named => named.to_owned(),
        };
        for name in named.split(',') {
            let endpoint = name.parse();
            self.endpoints.push(
                endpoint
                    .map_err(|reason| format!("{ENDPOINTS_VARIABLE} names `{name}`: {reason}"))?,
            );
        }
        Ok(())
    }

    /// Takes the name of the cluster from the value of `MARGAY_CLUSTER`, unless `--cluster` was given. An empty
    /// variable counts as missing.
    ///
    /// # Errors
    /// Returns a message that names the variable if the name is invalid.
    pub(crate) fn apply_cluster_variable(
        &mut self,
        variable: Option<OsString>,
    ) -> Result<(), String> {
        let variable = variable.unwrap_or_default();
        let variable = variable.to_string_lossy();
        let name = variable.trim();
        if self.cluster.is_none() && !name.is_empty() {
            let error_text = |reason| format!("{CLUSTER_VARIABLE} names `{name}`: {reason}");
            self.cluster = Some(argument_value::name(name).map_err(error_text)?);
        }
        Ok(())
    }

    /// Records the result of asking the endpoints: the selected cluster, and the endpoints whose nodes were given up.
    pub(crate) fn set_chosen_cluster(&mut self, chosen: ChosenCluster, given_up: Vec<String>) {
        (self.chosen, self.given_up) = (Some(chosen), given_up);
    }

    /// Returns `addresses`, followed by the endpoints of nodes that were given up. This is for subcommands that report
    /// on such nodes.
    pub(crate) fn addresses_with_given_up(&self) -> Vec<String> {
        [self.addresses(), self.given_up.clone()].concat()
    }

    /// Returns the addresses of the nodes to contact, in this order:
    ///
    /// * the endpoints that have answered as members, or all endpoints if they were not asked
    /// * the endpoints whose cluster is unknown, unless `--cluster` is given
    /// * the fallback addresses
    ///
    /// Omits the endpoints of nodes that were given up, and the addresses excluded by `without`.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let mut addresses = match (&self.chosen, &self.cluster) {
            (Some(chosen), Some(_)) => chosen.members.clone(),
            (Some(_), None) | (None, _) => self.addresses_for_client().1,
        };
        addresses.retain(|it| !self.given_up.contains(it));
        addresses.extend_from_slice(&self.others);
        addresses.retain(|it| !self.passed_over.contains(it));
        addresses
    }

    /// Returns a copy of the options with `members` as fallback addresses, for a subcommand during which an endpoint
    /// may go away.
    pub(crate) fn with_fallbacks(&self, members: impl Iterator<Item = String>) -> Self {
        let known = self.addresses();
        let others = members.filter(|it| !known.contains(it)).collect();
        Self {
            others,
            ..self.clone()
        }
    }

    /// Returns a copy of the options that excludes the given addresses from the method `addresses`. They are not
    /// excluded from `addresses_for_client`.
    pub(crate) fn without(&self, addresses: impl Iterator<Item = String>) -> Self {
        let mut without = self.clone();
        without.passed_over.extend(addresses);
        without
    }

    /// Returns a copy of the options for contacting the nodes that this process has started. The copy has `addresses`
    /// as its endpoints, and no `--cluster`.
    pub(crate) fn for_own_nodes(&self, addresses: &[String]) -> Self {
        Self {
            endpoints: addresses.iter().filter_map(|it| it.parse().ok()).collect(),
            cluster: None,
            ..self.clone()
        }
    }

    /// Returns the name of the cluster if it is known, and the addresses to pass to the client library.
    ///
    /// The addresses include endpoints that have not answered, so the client must verify the cluster's name itself.
    /// Unlike `addresses`, this method keeps the endpoints of nodes that were given up.
    pub(crate) fn addresses_for_client(&self) -> (Option<&str>, Vec<String>) {
        match &self.chosen {
            Some(it) => (it.name.as_deref(), [&it.members[..], &it.unknown].concat()),
            None => (
                self.cluster.as_deref(),
                self.endpoints.iter().map(Endpoint::to_string).collect(),
            ),
        }
    }
}

/// The output format: a table for people, or JSON for programs.
///
/// The variants have no doc comments, because those would make clap print the help of every option over several lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Table,
    Json,
}

/// When to colour messages. `Auto` colours them if standard error is a terminal and `NO_COLOR` is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    Auto,
    Always,
    Never,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Typed {
        #[command(flatten)]
        globals: Globals,
    }

    fn addresses_from(arguments: &[&str], variable: Option<&str>) -> Result<Vec<String>, String> {
        let arguments = ["margay"].iter().chain(arguments);
        let Typed { mut globals } = Typed::try_parse_from(arguments).expect("it makes sense");
        globals.apply_endpoints_variable(variable.map(Into::into))?;
        Ok(globals.addresses())
    }

    #[test]
    fn endpoints_come_from_the_option_or_a_non_empty_variable() {
        let own = vec![ENDPOINT_DEFAULT.to_owned()];
        for empty in [None, Some(""), Some("  ")] {
            assert_eq!(addresses_from(&[], empty), Ok(own.clone()));
        }
        let named = Ok(vec!["n1:7400".to_owned(), "n2:7401".to_owned()]);
        assert_eq!(addresses_from(&[], Some("n1, n2:7401")), named);
        assert_eq!(addresses_from(&["-e", "n1,n2:7401"], Some("::1")), named);
    }

    #[test]
    fn the_cluster_comes_from_the_option_or_a_non_empty_variable() {
        let named = |arguments: &[&str], variable: &str| {
            let Typed { mut globals } = Typed::try_parse_from(arguments).expect("it makes sense");
            let taken = globals.apply_cluster_variable(Some(variable.into()));
            taken.map(|()| globals.cluster)
        };
        let prod = Ok(Some("prod".to_owned()));
        assert_eq!(named(&["margay"], " "), Ok(None));
        assert_eq!(named(&["margay"], "prod"), prod);
        assert_eq!(named(&["margay", "--cluster", "prod"], "a b"), prod);
        let error_text = named(&["margay"], "a b").expect_err("it has a space");
        assert!(
            error_text.contains("MARGAY_CLUSTER names `a b`"),
            "{error_text}"
        );
    }

    #[test]
    fn the_error_for_an_invalid_endpoint_names_the_variable() {
        let error_text = addresses_from(&[], Some("n1,::1")).expect_err("brackets are missing");
        assert!(
            error_text.contains("MARGAY_ENDPOINTS names `::1`"),
            "{error_text}"
        );
    }
}
