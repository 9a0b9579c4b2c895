//! `margay generate systemd --etcd`: the unit of a door. It takes the options of `etcd`, and refuses what that would.

use super::unit::{UNPRIVILEGED_PORT_MIN, mounts, sandbox, unit_name, with_targets};
use super::unit_word::{absolute, argument, program};
use crate::terminal::{CLUSTER_VARIABLE, ENDPOINTS_VARIABLE, Globals};
use crate::verbs::etcd::options::DoorOptions;
use clap::Args;
use margay_client::tls::Mode;
use margay_engine::codes::{Code, Failure};
use std::env::var_os;

/// The options for the unit of a door.
#[derive(Args, Debug)]
#[command(next_help_heading = "Options for an etcd door")]
pub(super) struct DoorUnit {
    /// Run a door instead of a node; it takes --endpoints, too
    #[arg(long, conflicts_with_all = ["data", "profile", "cores", "set"])]
    etcd: bool,

    #[command(flatten)]
    options: DoorOptions,
}

impl DoorUnit {
    /// The unit, if one for a door was asked for.
    pub(super) fn text(
        &self,
        user: &str,
        binary: &str,
        globals: &Globals,
    ) -> Result<Option<String>, Failure> {
        let mut words = self.options.words();
        let mut files = self.options.admission.files().to_vec();
        if !self.etcd {
            words.extend(
                files
                    .into_iter()
                    .filter_map(|(flag, path)| path.map(|_| flag.to_owned())),
            );
            let refused = |word| Err(misused(format!("`{word}` is for a door: add --etcd")));
            return words.first().map_or(Ok(None), refused);
        }
        if globals.config.is_some() {
            return Err(misused(
                "a door reads no configuration: leave --config out".to_owned(),
            ));
        }
        let port = self.options.address()?.port();
        // The service does not get the variables of this shell.
        let mut globals = globals.clone();
        globals
            .take_endpoints(var_os(ENDPOINTS_VARIABLE))
            .map_err(misused)?;
        globals
            .take_cluster(var_os(CLUSTER_VARIABLE))
            .map_err(misused)?;
        words.push(format!("--endpoints={}", globals.addresses().join(",")));
        let own = globals.tls.apply()?;
        if own.mode != Some(Mode::Off) {
            // The variables of this shell are likely to be those of an administrator.
            if own.certificate != globals.tls.typed().certificate {
                let reason = "name the door's own certificate with --tls-cert and --tls-key, or say --tls off";
                return Err(misused(reason.to_owned()));
            }
            words.extend((own.mode == Some(Mode::Prefer)).then(|| "--tls=prefer".to_owned()));
            files.extend([
                ("--tls-ca", own.authorities),
                ("--tls-cert", own.certificate),
                ("--tls-key", own.key),
            ]);
        }
        let mut paths = vec![binary.to_owned()];
        for (flag, path) in files
            .into_iter()
            .filter_map(|(flag, path)| Some((flag, path?)))
        {
            let path = absolute(&path)?;
            words.push(format!("{flag}={path}"));
            paths.push(path);
        }
        words.extend(globals.cluster.map(|it| format!("--cluster={it}")));
        let timeout = globals.timeout.map(humantime::format_duration);
        words.extend(timeout.map(|it| format!("--timeout={it}")));
        let words: Result<Vec<String>, _> = words.iter().map(|it| argument(it)).collect();
        let paths = with_targets(paths.iter().map(String::as_str));
        let unit = format!(
            include_str!("door.service"),
            name = unit_name(),
            user = user,
            mounts = mounts(&paths)?,
            command = [program(binary)?, "etcd".to_owned(), words?.join(" ")].join(" "),
        );
        Ok(Some(
            unit + &sandbox(&paths, (1..UNPRIVILEGED_PORT_MIN).contains(&port)),
        ))
    }
}

fn misused(reason: String) -> Failure {
    Failure::new(Code::Misused).with("reason", reason)
}
