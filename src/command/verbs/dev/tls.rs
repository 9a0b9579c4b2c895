//! Provides the certificates for `margay dev --tls`. Certificates that already exist in the cluster's folder are
//! reused, so clients keep working after a restart.

use super::folder::DevNodeSpec;
use crate::local::certificates::{AUTHORITY, CertificateFolder, Holder, days};
use crate::terminal::shell_word::quoted;
use crate::terminal::{Globals, file_failure};
use margay_client::tls::{self, Choice, Mode, Tls};
use margay_engine::codes::{Code, Failure};
use serde::Serialize;
use std::path::{Path, absolute};

/// The name in the administrator's certificate. The `dev` process and its user both act under this name.
const ADMINISTRATOR: &str = "admin";

/// How many days the generated certificates are valid.
const VALIDITY_DAYS: u16 = 3_650;

/// The paths of the files that the administrator needs for TLS. They are part of the JSON output.
#[derive(Serialize)]
pub(super) struct DevTls {
    ca: String,
    cert: String,
    key: String,
    /// The folder that holds all certificates.
    #[serde(skip)]
    folder: String,
}

/// Returns whether the command line asks for TLS.
///
/// # Errors
/// Fails if the command line names certificate files, because `dev` creates its own. Also fails for the TLS mode
/// `prefer`, because the nodes of `dev --tls` require TLS.
pub(super) fn is_wanted(globals: &Globals) -> Result<bool, Failure> {
    let mut given = globals.tls.explicit();
    let mode = given.mode.take();
    if given != Choice::default() || mode == Some(Mode::Prefer) {
        let reason = "`dev` makes its own certificates, and requires them: give it --tls alone";
        return Err(Failure::new(Code::Misused).with("reason", reason));
    }
    Ok(mode == Some(Mode::Require))
}

impl DevTls {
    /// Creates the missing certificates in `path/certs`, and replaces the settings of each spec with the TLS settings.
    /// Also makes the administrator's certificate the default for this process's connections.
    pub(super) fn provide(
        path: &Path,
        cluster: &str,
        specs: &mut [DevNodeSpec],
    ) -> Result<Self, Failure> {
        let folder = CertificateFolder(absolute(path).unwrap_or(path.into()).join("certs"));
        if folder.existing_file(AUTHORITY).is_none() {
            folder.create_authority(cluster, days(VALIDITY_DAYS))?;
        }
        let files = |name: &str| folder.files(name).map(|it| it.display().to_string());
        let provide = |holder, name: &str| {
            if folder.existing_file(name).is_none() {
                folder.issue(holder, name, &[], days(VALIDITY_DAYS))?;
            }
            Ok::<_, Failure>(files(name))
        };
        let [ca, _] = files(AUTHORITY);
        for spec in specs {
            let [cert, key] = provide(Holder::Node(None), &spec.name)?;
            spec.settings = vec![
                "security.mode=required".to_owned(),
                format!("security.admin={ADMINISTRATOR}"),
                format!("security.ca={ca}"),
                format!("security.cert={cert}"),
                format!("security.key={key}"),
                // The HTTP port has no TLS, because a browser would not trust the generated authority.
                "http.tls=off".to_owned(),
            ];
        }
        let [cert, key] = provide(Holder::Client, ADMINISTRATOR)?;
        let admin_tls = Tls::new(&ca, &cert, &key).map_err(|error| file_failure(&error))?;
        tls::set_default(Some(admin_tls));
        let folder = folder.0.display().to_string();
        Ok(Self {
            ca,
            cert,
            key,
            folder,
        })
    }

    /// Returns example shell commands. They export the paths of the administrator's files, then issue a certificate to
    /// the user `alice` and grant her read access.
    pub(super) fn example_commands(&self) -> Vec<String> {
        let files = Choice::VARIABLES[1..]
            .iter()
            .zip([&self.ca, &self.cert, &self.key]);
        let exports = files.map(|(name, path)| format!("  export {name}={}", quoted(path)));
        let grant_example = [
            format!(
                "  margay certs client {} alice --renew",
                quoted(&self.folder)
            ),
            "  margay access grant alice read kv".to_owned(),
        ];
        exports.chain(grant_example).collect()
    }
}
