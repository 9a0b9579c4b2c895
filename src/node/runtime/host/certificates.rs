//! Reloads TLS certificates when their files have changed, and on SIGHUP.
//!
//! A background thread polls the files and compares their contents. It does not use the kernel's file notifications,
//! because certificates are often replaced by pointing a symbolic link to another folder. The notifications would miss
//! such a change.

use super::signal::Signals;
use crate::runtime::clock::BootClock;
use crate::runtime::error::RuntimeError;
use crate::runtime::limits::{CERTIFICATES_POLL_INTERVAL, EXPIRY_WARNING_INTERVAL};
use margay_engine::codes::Code;
use margay_engine::shard::Clock;
use margay_tls::{ReloadResult, Store};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

/// Starts a thread that reloads the certificates in `store` when their files change, and on SIGHUP. The thread ends
/// after the store is dropped. SIGHUP must already be blocked.
///
/// # Errors
/// Fails if the kernel refuses to create a file descriptor or a thread.
pub fn watch(store: &Arc<Store>) -> Result<(), RuntimeError> {
    watch_with(std::slice::from_ref(store), |_| ())
}

/// Starts a thread that reloads the certificates in `stores` when their files change, and on SIGHUP. The thread also
/// logs a warning when a certificate is about to expire. SIGHUP must already be blocked.
///
/// A node shows that warning in its health report. This function is for proxies such as `margay etcd`, which have no
/// such report.
///
/// # Errors
/// Fails in the same cases as [`watch`].
pub fn watch_and_warn(stores: &[Arc<Store>]) -> Result<(), RuntimeError> {
    let mut warned_at_ns: BTreeMap<String, u64> = BTreeMap::new();
    watch_with(stores, move |store| {
        let now_ns = BootClock.now_ns();
        warned_at_ns
            .retain(|_, at_ns| Duration::from_nanos(now_ns - *at_ns) < EXPIRY_WARNING_INTERVAL);
        if let Some(text) = store
            .current()
            .expiry_warning()
            .filter(|it| !warned_at_ns.contains_key(it))
        {
            tracing::warn!(code = %Code::CertificateExpires, "{text}");
            warned_at_ns.insert(text, now_ns);
        }
    })
}

/// Starts the polling thread, which calls `after_poll` each time that it has polled a store. The thread ends when any
/// of the `stores` has been dropped.
fn watch_with(
    stores: &[Arc<Store>],
    mut after_poll: impl FnMut(&Store) + Send + 'static,
) -> Result<(), RuntimeError> {
    let (hangup, stores): (_, Vec<Weak<Store>>) = (
        Signals::sighup_only()?,
        stores.iter().map(Arc::downgrade).collect(),
    );
    let work = move || {
        while let Ok(is_forced) = hangup.wait_timeout(CERTIFICATES_POLL_INTERVAL)
            && let Some(stores) = stores.iter().map(Weak::upgrade).collect::<Option<Vec<_>>>()
        {
            for store in stores {
                reload_if_changed(&store, is_forced);
                after_poll(&store);
            }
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

/// Reloads the certificates of `store` and logs the outcome. `is_forced` is set after a SIGHUP. Without it, changed
/// files are loaded only when two reads in a row return the same contents, because an update may still be in progress.
fn reload_if_changed(store: &Store, is_forced: bool) {
    let reload = match is_forced {
        true => store.reload(),
        false => store.reload_if_settled(),
    };
    if reload == ReloadResult::Unchanged && !is_forced {
        return;
    }
    if let Some(error) = store.refusal() {
        let code = Code::CertificatesKept;
        return tracing::warn!(%code, "the old certificates stay in use: {error}");
    }
    let (code, credentials) = (Code::CertificatesRead, store.current());
    let certificate = credentials.certificate();
    let (name, expires) = (certificate.name(), certificate.expiry());
    let authorities = credentials.authorities().len();
    tracing::info!(%code, name, expires, authorities, "read the certificates again");
}
