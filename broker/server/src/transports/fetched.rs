//! What authorities say of certificates, and is fetched from them.

use std::path::Path;

use broker_config::SslOptionsConfig;
use shard_tls::{Staple, TlsSettings};

use super::{Certificates, Watched};
use crate::ocsp::Wanted;
use crate::revocation_lists::Lists;

impl Certificates {
    /// The revocation lists that are to be fetched, of each listener that wants any.
    pub(crate) fn lists(&self) -> Vec<Lists> {
        let lists = |watched: &Watched| {
            let cache = &watched.options.as_ref()?.crl_cache;
            Some(Lists {
                listener: watched.listener.clone(),
                folder: watched.settings.crl_cache.clone()?,
                interval: cache.refresh_interval.0,
                capacity: cache.capacity as usize,
                missing: watched.tls.current().missing_crls(),
            })
        };
        self.0.iter().filter_map(lists).collect()
    }
}

/// Has certificates whose OCSP responses are fetched take them from where they will be.
pub(super) fn fetched_staples(
    options: &SslOptionsConfig,
    settings: &mut TlsSettings,
    data_dir: &Path,
) -> anyhow::Result<Vec<Wanted>> {
    let responders = options.sni.iter().map(|sni| &sni.ocsp_responder);
    let responders = [&options.ocsp_responder].into_iter().chain(responders);
    let mut wanted = Vec::new();
    for (certificate, responder) in settings.certificates.iter_mut().zip(responders) {
        if !responder.is_empty() {
            let response = Wanted::new(&certificate.chain, responder, data_dir)?;
            certificate.staple = Staple::Fetched(response.file.clone());
            wanted.push(response);
        }
    }
    Ok(wanted)
}
