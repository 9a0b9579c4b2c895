//! Reads certificates again when their files have changed, and on SIGHUP.
//!
//! It compares their contents. Notifications of the kernel would miss a link that is turned to another folder, which is
//! how secrets are usually replaced.

use super::signal::Signals;
use crate::runtime::error::RuntimeError;
use crate::runtime::limits::CERTIFICATES_PAUSE;
use margay_engine::codes::Code;
use margay_tls::{Reload, Store};
use std::sync::Arc;
use std::thread;

/// Follows the files on a thread of its own, as long as somebody has the store. SIGHUP must be blocked.
///
/// # Errors
/// If the kernel refuses a descriptor or a thread.
pub fn follow(store: &Arc<Store>) -> Result<(), RuntimeError> {
    let (hangup, store) = (Signals::hangup()?, Arc::downgrade(store));
    let work = move || {
        while let Ok(is_asked) = hangup.came_within(CERTIFICATES_PAUSE)
            && let Some(store) = store.upgrade()
        {
            look(&store, is_asked);
        }
    };
    let started = thread::Builder::new()
        .name("certificates".to_owned())
        .spawn(work);
    started.map(drop).map_err(|source| RuntimeError::Kernel {
        what: "start the thread that reads certificates",
        source,
    })
}

fn look(store: &Store, is_asked: bool) {
    let reload = match is_asked {
        true => store.reload(),
        false => store.reload_if_settled(),
    };
    if reload == Reload::Unchanged && !is_asked {
        return;
    }
    if let Some(error) = store.refusal() {
        let code = Code::CertificatesKept;
        return tracing::warn!(%code, "the old certificates stay in use: {error}");
    }
    let (code, credentials) = (Code::CertificatesRead, store.current());
    let own = credentials.certificate();
    let (name, expires) = (own.name(), own.expiry());
    let authorities = credentials.authorities().len();
    tracing::info!(%code, name, expires, authorities, "read the certificates again");
}
