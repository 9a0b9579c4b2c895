//! `margay generate systemd`: prints the systemd unit of a node. The subcommand takes the options of `margay run`, and
//! validates the resulting settings. The modules `proxy` and `backup` generate the other kinds of units.

use super::backup::BackupUnits;
use super::proxy::ProxyUnit;
use super::readable;
use super::unit::{
    Account, INSTALL_SECTION, UNPRIVILEGED_PORT_MIN, mounts, sandbox, unit_name, with_link_targets,
};
use super::unit_word::{self, absolute, argument, word};
use crate::local::exposure;
use crate::local::settings::{self, SettingOptions};
use crate::terminal::shell_word::quoted;
use crate::terminal::{Console, Globals};
use clap::Args;
use margay_client::tls::Choice;
use margay_engine::codes::{Code, Failure, program};
use margay_node::config::{Config, Layers, Profile, SETTINGS, SecurityConfig, Source};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The key of the setting for the address that serves metrics and health probes.
const HTTP_LISTEN: &str = "http.listen";
/// The port that the unit chooses if the operator has not set `http.listen`.
const HTTP_PORT: u16 = 7480;

/// Print a unit for a node, a door or a gateway, or write those for backups
#[derive(Args, Debug)]
#[command(
    after_help = "Unless it is set, the data directory is /var/lib/NAME, with the name of this program."
)]
pub(super) struct Systemd {
    #[command(flatten)]
    settings: SettingOptions,

    /// The user of the service [default: the name of this program]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,

    /// Where the program is installed [default: where this one is]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,

    /// Print a unit that runs `check host --fix-script` before the node
    #[arg(long, group = "kind")]
    tune: bool,

    #[command(flatten)]
    proxy: ProxyUnit,

    #[command(flatten)]
    backup: BackupUnits,
}

/// Everything that is needed to write a node's unit. The paths in it are absolute.
struct Service {
    user: String,
    binary: String,
    /// The configuration file that `--config` names.
    file: Option<String>,
    /// The files that the profile is read from.
    profile_files: Vec<String>,
    /// The settings from the command line, which the unit's command repeats.
    options: SettingOptions,
    /// The settings from all sources, including the defaults and the profile. Each value records where it came from.
    layers: Layers,
    /// The validated configuration that results from `layers`.
    config: Config,
}

impl Systemd {
    /// Returns the unit to print. With `--backup`, writes the units to files instead, and returns instructions for
    /// enabling them.
    pub(super) fn text(&self, console: &Console, globals: &Globals) -> Result<String, Failure> {
        let account = Account {
            user: self.user()?,
            binary: self.binary()?,
        };
        if let Some(unit) = self.proxy.text(&account, console, globals)? {
            return Ok(unit);
        }
        if let Some(instructions) = self.backup.write(&account, console, globals)? {
            return Ok(instructions);
        }
        if globals.tls.explicit() != Choice::default() {
            let reason = "the options of TLS are for a door, a gateway or a backup; a node has the settings security.*";
            return Err(Failure::new(Code::Misused).with("reason", reason));
        }
        let mut options = self.settings.clone();
        if options.layers(globals).get("data").is_none() {
            options.data = Some(format!("/var/lib/{}", program::name()));
        }
        // An empty path is left unchanged, so that the validation of the settings refuses it.
        if let Some(data) = options.data.as_mut().filter(|it| !it.is_empty()) {
            *data = absolute(Path::new(data))?;
        }
        let layers = options.layers(globals);
        let config = settings::resolve(console, &layers)?;
        // The unit passes the profile with `--profile`, even if the environment has named it.
        options.profile = layers.profile().map(absolute_list).transpose()?;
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
        for (code, text) in
            settings::warnings(&layers).chain(exposure::warning(&config).filter(|_| !self.tune))
        {
            console.warn(&format!("{code} {text}"));
        }
        let profile_files = layers.profile().into_iter().flat_map(Profile::files);
        let profile_files = profile_files.map(|it| absolute(Path::new(it)));
        let service = Service {
            profile_files: profile_files.collect::<Result<_, _>>()?,
            user: account.user,
            binary: account.binary,
            file: globals.config.as_deref().map(absolute).transpose()?,
            options,
            layers,
            config,
        };
        if self.tune {
            return service.tuning_unit();
        }
        let data = absolute(&service.config.data)?;
        readable::warn(
            console,
            &service.user,
            service.paths(&data).iter().map(String::as_str),
        );
        service.unit(&data)
    }

    /// Returns the validated name of the service's user: `--user`, or else the program's name.
    fn user(&self) -> Result<String, Failure> {
        let user = self.user.as_deref().unwrap_or(program::name());
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "_-.".contains(it);
        if user.is_empty() || user.starts_with(['-', '.']) || !user.chars().all(is_allowed) {
            return Err(Failure::new(Code::ValueRefused)
                .with("user", user.escape_debug())
                .remedy("give --user a name of letters, digits, `_`, `-` and `.`"));
        }
        Ok(user.to_owned())
    }

    /// Returns the absolute path of the service's binary: `--binary`, or else the running program.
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

/// Returns the list that names `profile`, with an absolute path for each file in it.
fn absolute_list(profile: &Profile) -> Result<String, Failure> {
    let names = profile.listed_names().into_iter();
    let names = names.map(|name| match Profile::is_file(&name) {
        true => absolute(Path::new(&name)),
        false => Ok(name),
    });
    Ok(names.collect::<Result<Vec<_>, _>>()?.join(","))
}

impl Service {
    /// Returns the unit for `--tune`, which runs `check host --fix-script` before the node starts.
    fn tuning_unit(&self) -> Result<String, Failure> {
        Ok(format!(
            include_str!("tune.service"),
            name = unit_name(),
            mounts = mounts(&self.paths(&absolute(&self.config.data)?))?,
            command = self.command("check host --fix-script")?,
            environment = self.environment()?,
        ))
    }

    /// Returns the node's unit. `data` is the absolute path of the data directory.
    fn unit(&self, data: &str) -> Result<String, Failure> {
        let paths = self.paths(data);
        Ok(format!(
            include_str!("unit.service"),
            name = unit_name(),
            user = self.user,
            shell_binary = quoted(&self.binary),
            shell_data = quoted(data),
            mounts = mounts(&paths)?,
            command = self.command("run")?,
            environment = self.environment()?,
            data_argument = argument(data)?,
            optional_data = word(&format!("-{data}"))?,
        ) + &sandbox(&paths, self.has_privileged_port())
            + INSTALL_SECTION)
    }

    /// Returns the paths that the unit depends on: the data directory, the binary, the files for settings and TLS, and
    /// the absolute paths in the options of the node's proxies. Includes the targets of symbolic links.
    fn paths(&self, data: &str) -> Vec<String> {
        let profiles = self.profile_files.iter().map(|it| Some(it.as_str()));
        let paths = [Some(data), Some(&self.binary), self.file.as_deref()];
        let files = self.config.security.iter().flat_map(SecurityConfig::paths);
        let options = self
            .config
            .services
            .proxies()
            .flat_map(|(_, it)| &it.options);
        let proxy_paths = options.map(|it| it.rsplit('=').next().filter(|it| it.starts_with('/')));
        with_link_targets(
            paths
                .into_iter()
                .chain(profiles)
                .chain(proxy_paths)
                .chain(files.map(|(_, it)| it.to_str()))
                .flatten(),
        )
    }

    /// Returns an escaped command line that runs the subcommand `verb` with the node's options.
    fn command(&self, verb: &str) -> Result<String, Failure> {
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
        let mut words = vec![unit_word::program(&self.binary)?, verb.to_owned()];
        for (flag, value) in flags.chain(options.set.iter().map(|it| ("--set", it))) {
            words.extend([flag.to_owned(), argument(value)?]);
        }
        Ok(words.join(" "))
    }

    /// Returns the unit's `Environment=` lines. There is one for each setting that came from an environment variable.
    /// If the operator has not set `http.listen`, a further line gives it a default.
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
            // Use the IP address that the node listens on, so that the HTTP port is exposed to no additional networks.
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

    /// Returns whether the `listen` setting of the node, of its HTTP server or of one of its proxies has a port that
    /// needs `CAP_NET_BIND_SERVICE`.
    fn has_privileged_port(&self) -> bool {
        let http = self
            .layers
            .get(HTTP_LISTEN)
            .and_then(|(text, _)| text.parse::<SocketAddr>().ok());
        let doors = self
            .config
            .services
            .proxies()
            .flat_map(|(_, it)| it.listen.clone());
        let mut addresses = http.into_iter().chain([self.config.listen]).chain(doors);
        addresses.any(|it| (1..UNPRIVILEGED_PORT_MIN).contains(&it.port()))
    }
}
