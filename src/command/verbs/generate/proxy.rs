//! `margay generate systemd --etcd` and `--gateway`: print the systemd unit of a door (etcd proxy) or a gateway (JSON
//! proxy).
//!
//! These commands take the options of `margay etcd` or `margay gateway`, and copy them into the unit's command line.
//! The options that both proxies share, such as `--listen`, are parsed by `DoorOptions`, even for a gateway.

use super::client_unit::{ClientCommand, ClientVerb, misused};
use super::unit::{Account, UNPRIVILEGED_PORT_MIN, mounts, sandbox, unit_name};
use crate::terminal::{Console, Globals};
#[cfg(feature = "etcd")]
use crate::verbs::etcd::options::DoorOptions;
use crate::verbs::gateway::GatewayOptions;
use clap::Args;
use margay_engine::codes::Failure;

/// The options for the unit of a door or a gateway.
#[derive(Args, Debug)]
#[command(next_help_heading = "Options for an etcd door or a gateway")]
pub(super) struct ProxyUnit {
    /// Print the unit of a door, which takes --endpoints
    #[arg(long, group = "kind", conflicts_with_all = ["data", "profile", "cores", "set"])]
    #[arg(hide = !cfg!(feature = "etcd"))]
    etcd: bool,

    /// The same for a gateway, by default at 127.0.0.1:7580
    #[arg(long, group = "kind", conflicts_with_all = ["data", "profile", "cores", "set"])]
    gateway: bool,

    #[command(flatten)]
    door: DoorOptions,

    #[command(flatten)]
    json: GatewayOptions,
}

/// A stand-in for a binary without the feature `etcd`. It has only the options that a gateway needs too.
#[cfg(not(feature = "etcd"))]
#[derive(Args, Debug)]
struct DoorOptions {
    /// Address for its clients
    #[arg(long, value_name = "IP:PORT", value_parser = crate::local::door::address)]
    listen: Vec<std::net::SocketAddr>,

    #[command(flatten)]
    admission: crate::local::door::Admission,
}

#[cfg(not(feature = "etcd"))]
impl DoorOptions {
    fn arguments(&self) -> Vec<String> {
        Vec::new()
    }
}

impl ProxyUnit {
    /// Returns the unit, or `None` if neither `--etcd` nor `--gateway` was given.
    pub(super) fn text(
        &self,
        account: &Account,
        console: &Console,
        globals: &Globals,
    ) -> Result<Option<String>, Failure> {
        let (admission, listen) = (&self.door.admission, &self.door.listen);
        if self.gateway && listen.len() > 1 {
            return Err(misused("a gateway listens on one address".to_owned()));
        }
        let shared: Vec<String> = listen
            .iter()
            .map(|it| format!("--listen={it}"))
            .chain(admission.arguments())
            .collect();
        let files = admission.files().to_vec();
        let (for_door, for_gateway) = (self.door.arguments(), self.json.arguments());
        reject_option(
            for_door.first().filter(|_| !self.etcd),
            "a door: add --etcd",
        )?;
        reject_option(
            for_gateway.first().filter(|_| !self.gateway),
            "a gateway: add --gateway",
        )?;
        let (verb, noun, what) = match (self.etcd, self.gateway) {
            (true, _) if !cfg!(feature = "etcd") => {
                return Err(misused("this binary has no etcd door".to_owned()));
            }
            (true, _) => ("etcd", "door", "door for the clients of etcd"),
            (false, true) => ("gateway", "gateway", "gateway for JSON"),
            (false, false) => {
                let file = files
                    .iter()
                    .find(|(_, path)| path.is_some())
                    .map(|(flag, _)| (*flag).to_owned());
                return reject_option(
                    shared.first().or(file.as_ref()),
                    "a door: add --etcd, or --gateway",
                )
                .map(|()| None);
            }
        };
        listen
            .iter()
            .try_for_each(|it| admission.check_listen_address(*it).map(drop))?;
        let words = [vec![verb.to_owned()], shared, for_door, for_gateway].concat();
        let command =
            ClientCommand::new(ClientVerb { noun, words, files }, account, console, globals)?;
        admission.require_known_callers(margay_client::tls::default_store().is_some())?;
        let unit = format!(
            include_str!("proxy.service"),
            name = unit_name(),
            verb = verb,
            what = what,
            user = account.user,
            mounts = mounts(&command.paths)?,
            command = command.line,
        );
        let is_privileged = listen
            .iter()
            .any(|it| (1..UNPRIVILEGED_PORT_MIN).contains(&it.port()));
        Ok(Some(
            unit + &sandbox(&command.paths, is_privileged) + super::unit::INSTALL_SECTION,
        ))
    }
}

/// Fails if `option` is `Some`, with the message "OPTION is for " followed by `hint`.
fn reject_option(option: Option<&String>, hint: &str) -> Result<(), Failure> {
    option.map_or(Ok(()), |option| {
        Err(misused(format!("`{option}` is for {hint}")))
    })
}
