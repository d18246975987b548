//! Server certificates and their selection by SNI.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::SignatureScheme;
use rustls::sign::CertifiedKey;

use crate::ocsp::Stapled;

/// A server certificate with its DNS names in lower case.
#[derive(Debug)]
pub(crate) struct Certificate {
    pub(crate) names: Vec<String>,
    pub(crate) key: Arc<CertifiedKey>,
    /// The validity period.
    pub(crate) validity: Range<SystemTime>,
    /// The state of OCSP stapling. The response itself is in `key`.
    pub(crate) staple: Stapled,
}

/// The certificates of a listener, at least one. The first is the default for a missing or unknown server name.
#[derive(Debug)]
pub(crate) struct Certificates(pub(crate) Vec<Certificate>);

impl Certificates {
    /// Selects the certificate for `server_name`, preferring exact names to wildcards. Among equal matches it takes the
    /// first that the client can verify, so a server can have both RSA and ECDSA certificates.
    pub(crate) fn choose(
        &self,
        server_name: Option<&str>,
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let mut keys = self
            .candidates(server_name)
            .map(|index| &self.0[index].key)
            .peekable();
        let first = *keys.peek()?;
        let usable = keys.find(|certified| certified.key.choose_scheme(schemes).is_some());
        Some(Arc::clone(usable.unwrap_or(first)))
    }

    /// The indexes of the certificates that match `server_name` best.
    pub(crate) fn candidates(&self, server_name: Option<&str>) -> impl Iterator<Item = usize> {
        let rank = move |certificate: &Certificate| match server_name {
            Some(name) => certificate.match_name(name),
            None => NameMatch::None,
        };
        let best = self.0.iter().map(rank).max().unwrap_or(NameMatch::None);
        (0..self.0.len()).filter(move |index| match best {
            // If no name matches, consider only the default certificate and others with the same names.
            NameMatch::None => self.0[*index].names == self.0[0].names,
            NameMatch::Wildcard | NameMatch::Exact => rank(&self.0[*index]) == best,
        })
    }
}

/// How closely a certificate matches a server name, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NameMatch {
    None,
    Wildcard,
    Exact,
}

impl Certificate {
    fn match_name(&self, name: &str) -> NameMatch {
        let name = name.strip_suffix('.').unwrap_or(name);
        let parent = name.split_once('.').map(|(_, parent)| parent);
        let match_name = |pattern: &String| match pattern.strip_prefix("*.") {
            // RFC 6125 section 6.4.3: a wildcard stands for one whole label.
            Some(pattern) if parent.is_some_and(|parent| parent.eq_ignore_ascii_case(pattern)) => {
                NameMatch::Wildcard
            }
            None if pattern.eq_ignore_ascii_case(name) => NameMatch::Exact,
            _ => NameMatch::None,
        };
        self.names
            .iter()
            .map(match_name)
            .max()
            .unwrap_or(NameMatch::None)
    }
}
