//! `margay generate systemd`: the unit of a node. It takes the options of `run`, and refuses settings that `run` would.

use super::unit::{UNPRIVILEGED_PORT_MIN, mounts, sandbox, unit_name, with_targets};
use super::unit_word::{self, absolute, argument, word};
use crate::local::settings::{self, SettingOptions};
use crate::terminal::shell_word::quoted;
use crate::terminal::{Console, Globals};
use clap::Args;
use margay_client::tls::Choice;
use margay_engine::codes::{Code, Failure, program};
use margay_node::config::{Config, Layers, Profile, SETTINGS, SecurityConfig, Source};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The setting of the port for metrics and probes, and what the unit gives it.
const HTTP_LISTEN: &str = "http.listen";
const HTTP_PORT: u16 = 7480;

/// Print a unit that runs a node with these options as a service
#[derive(Args, Debug)]
#[command(
    after_help = "Unless it is set, the data directory is /var/lib/NAME, with the name of this program."
)]
pub(super) struct Systemd {
    #[command(flatten)]
    settings: SettingOptions,

    /// The user who runs the node [default: the name of this program]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,

    /// Where the program is installed [default: where this one is]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,

    #[cfg(feature = "etcd")]
    #[command(flatten)]
    door: super::door::DoorUnit,
}

/// A node as a service. All paths are absolute.
struct Service {
    user: String,
    binary: String,
    file: Option<String>,
    options: SettingOptions,
    layers: Layers,
    config: Config,
}

impl Systemd {
    pub(super) fn text(&self, console: &Console, globals: &Globals) -> Result<String, Failure> {
        #[cfg(feature = "etcd")]
        if let Some(unit) = self.door.text(&self.user()?, &self.binary()?, globals)? {
            return Ok(unit);
        }
        if globals.tls.typed() != Choice::default() {
            let reason = "the options of TLS are for a door; a node has the settings security.*";
            return Err(Failure::new(Code::Misused).with("reason", reason));
        }
        let mut options = self.settings.clone();
        if options.layers(globals).get("data").is_none() {
            options.data = Some(format!("/var/lib/{}", program::name()));
        }
        // An empty one is left to the settings, which refuse it.
        if let Some(data) = options.data.as_mut().filter(|it| !it.is_empty()) {
            *data = absolute(Path::new(data))?;
        }
        if let Some(profile) = options.profile.as_mut().filter(|it| Profile::is_file(it)) {
            *profile = absolute(Path::new(profile))?;
        }
        let layers = options.layers(globals);
        let config = settings::resolve(console, &layers)?;
        let files = config.security.iter().flat_map(SecurityConfig::paths);
        let mut paths = [("data", &config.data)].into_iter().chain(files);
        if let Some((setting, path)) = paths.find(|(_, path)| path.is_relative()) {
            return Err(Failure::new(Code::ValueRefused)
                .with("setting", setting)
                .with("value", path.display())
                .with("reason", "a service does not run in this folder")
                .remedy("write the whole path"));
        }
        drop(paths);
        for (code, text) in settings::warnings(&layers) {
            console.warn(&format!("{code} {text}"));
        }
        let service = Service {
            user: self.user()?,
            binary: self.binary()?,
            file: globals.config.as_deref().map(absolute).transpose()?,
            options,
            layers,
            config,
        };
        service.unit()
    }

    fn user(&self) -> Result<String, Failure> {
        let user = self.user.as_deref().unwrap_or(program::name());
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-.".contains(it);
        if user.is_empty() || user.starts_with(['-', '.']) || !user.chars().all(is_plain) {
            return Err(Failure::new(Code::ValueRefused)
                .with("user", user.escape_debug())
                .remedy("give --user a name of letters, digits, `_`, `-` and `.`"));
        }
        Ok(user.to_owned())
    }

    fn binary(&self) -> Result<String, Failure> {
        let binary = self.binary.clone().map_or_else(std::env::current_exe, Ok);
        absolute(&binary.map_err(|error| {
            Failure::new(Code::ValueMissing)
                .with(
                    "reason",
                    format!("the path of this program is unknown: {error}"),
                )
                .remedy("name it with --binary")
        })?)
    }
}

impl Service {
    fn unit(&self) -> Result<String, Failure> {
        let data = absolute(&self.config.data)?;
        let paths = self.paths(&data);
        Ok(format!(
            include_str!("unit.service"),
            name = unit_name(),
            user = self.user,
            shell_binary = quoted(&self.binary),
            shell_data = quoted(&data),
            mounts = mounts(&paths)?,
            command = self.command()?,
            environment = self.environment()?,
            data = word(&data)?,
        ) + &sandbox(&paths, self.has_privileged_port()))
    }

    /// What the node reads and writes, and where links among that lead.
    fn paths(&self, data: &str) -> Vec<String> {
        let profile = self
            .options
            .profile
            .as_deref()
            .filter(|it| Profile::is_file(it));
        let paths = [
            Some(data),
            Some(&self.binary),
            self.file.as_deref(),
            profile,
        ];
        let files = self.config.security.iter().flat_map(SecurityConfig::paths);
        with_targets(
            paths
                .into_iter()
                .chain(files.map(|(_, it)| it.to_str()))
                .flatten(),
        )
    }

    fn command(&self) -> Result<String, Failure> {
        let options = &self.options;
        let flags = [
            ("--config", &self.file),
            ("--profile", &options.profile),
            ("--data", &options.data),
            ("--cores", &options.cores),
        ];
        let flags = flags
            .into_iter()
            .filter_map(|(flag, value)| Some((flag, value.as_ref()?)));
        let mut words = vec![unit_word::program(&self.binary)?, "run".to_owned()];
        for (flag, value) in flags.chain(options.set.iter().map(|it| ("--set", it))) {
            words.extend([flag.to_owned(), argument(value)?]);
        }
        Ok(words.join(" "))
    }

    /// The settings that came from variables, and the HTTP port unless the operator has decided about it.
    fn environment(&self) -> Result<String, Failure> {
        let mut lines = String::new();
        for setting in SETTINGS {
            if let Some((value, Source::Variable(name))) = self.layers.get(setting.key) {
                lines += &format!("Environment={}\n", word(&format!("{name}={value}"))?);
            }
        }
        if matches!(
            self.layers.get(HTTP_LISTEN),
            None | Some((_, Source::Default))
        ) {
            // The port is open to no more networks than the node is.
            let mut address = self.config.listen;
            if address.port() == HTTP_PORT {
                return Err(Failure::new(Code::ValueRefused)
                    .with("listen", address)
                    .remedy(
                        "the unit would serve metrics on that port: set http.listen to another one",
                    ));
            }
            address.set_port(HTTP_PORT);
            lines += "# Metrics and probes. This overrides the file: to set http.listen there, remove it.\n";
            lines += &format!(
                "Environment={}\n",
                word(&format!("MARGAY_HTTP_LISTEN={address}"))?
            );
        }
        Ok(lines)
    }

    fn has_privileged_port(&self) -> bool {
        let http = self
            .layers
            .get(HTTP_LISTEN)
            .and_then(|(text, _)| text.parse::<SocketAddr>().ok());
        let mut addresses = http.into_iter().chain([self.config.listen]);
        addresses.any(|it| (1..UNPRIVILEGED_PORT_MIN).contains(&it.port()))
    }
}
