//! A broker that `--url` names. Its key goes only over verified TLS, or over loopback.

use core::net::IpAddr;
use std::path::Path;

use rustls::CertificateError;
use ureq::http::Uri;

use super::Broker;
use crate::emqx::{read_file, trust};

/// Idle connections that stay open between requests.
const CONNECTIONS: usize = 3;

/// The client for `url`. It reads nothing of a local broker, whose key must not leave the machine by default.
pub(super) fn broker(
    url: &str,
    key: Option<&Path>,
    cacert: Option<&Path>,
) -> Result<Broker, String> {
    let address = base_url(url).map_err(|why| format!("--url {why}"))?;
    if cacert.is_some() && !address.starts_with("https://") {
        return Err("--cacert needs a URL with https://".to_owned());
    }
    let file = key.ok_or("--url needs --key FILE, with an API key as `name:secret`")?;
    let key = read_file(file)?.trim().to_owned();
    // The broker's own key file has hashes.
    if !key.contains(':') || key.contains('\n') || key.contains(":sha256$") {
        return Err(format!(
            "{} must hold one API key, as `name:secret` with the secret that `keys make` has shown",
            file.display()
        ));
    }
    Ok(Broker {
        agent: broker_net::http::agent(&trust(cacert)?, CONNECTIONS),
        address,
        key,
        node: None,
        headers: Vec::new(),
    })
}

/// Describes a failed request, with a remedy if the broker's CA is unknown.
pub(super) fn describe(error: &ureq::Error) -> String {
    let tls = if let ureq::Error::Io(error) = error {
        error.get_ref().and_then(|it| it.downcast_ref())
    } else if let ureq::Error::Rustls(error) = error {
        Some(error)
    } else {
        None
    };
    if tls
        == Some(&rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer,
        ))
    {
        return "its certificate is not signed by a trusted CA; pass that CA with --cacert FILE"
            .to_owned();
    }
    error.to_string()
}

/// The URL that the API's paths are appended to. An error does not repeat `url`, which may hold a secret.
fn base_url(url: &str) -> Result<String, &'static str> {
    const EXPECTED: &str = "must have the form https://HOST:PORT";
    if url.contains('@') {
        return Err("must not contain credentials: put the key in a file, and pass --key FILE");
    }
    let uri: Uri = url.parse().map_err(|_| EXPECTED)?;
    let (scheme, authority) = uri.scheme_str().zip(uri.authority()).ok_or(EXPECTED)?;
    let host = authority.host();
    // An invalid port would be read as the default one.
    let has_invalid_port = authority.port().is_none() && authority.as_str() != host;
    if host.is_empty() || has_invalid_port || url.contains(['?', '#']) {
        return Err(EXPECTED);
    }
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_loopback = address.map_or(host == "localhost", |it| it.is_loopback());
    match scheme {
        "http" if !is_loopback => Err(
            "with http:// would send the key unencrypted: use https://, or a tunnel to 127.0.0.1",
        ),
        "http" | "https" => {
            let prefix = uri.path().trim_end_matches('/').trim_end_matches("/api/v5");
            Ok(format!("{scheme}://{authority}{prefix}"))
        }
        _ => Err(EXPECTED),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_https_or_on_loopback() {
        for (url, base) in [
            ("https://a.example", "https://a.example"),
            ("https://a.example:1/", "https://a.example:1"),
            ("https://a.example/b/api/v5/", "https://a.example/b"),
            ("http://127.0.0.2:1", "http://127.0.0.2:1"),
            ("http://[::1]:1", "http://[::1]:1"),
            ("http://localhost:1", "http://localhost:1"),
        ] {
            assert_eq!(base_url(url).as_deref(), Ok(base));
        }
        for (url, cause) in [
            ("http://a.example", "unencrypted"),
            ("HTTP://a.example", "unencrypted"),
            ("http://192.0.2.1:1", "unencrypted"),
            ("http://127.0.0.1.a.example", "unencrypted"),
            ("http://localhost.a.example", "unencrypted"),
            ("http://127.0.0.1@a.example", "credentials"),
            ("https://name:secret@a.example", "credentials"),
            ("", "the form"),
            ("a.example:1", "the form"),
            ("mqtts://a.example", "the form"),
            ("https://:1", "the form"),
            ("https://a.example:99999", "the form"),
            ("https://a.example/?b", "the form"),
            ("https://a.example/#/nodes", "the form"),
        ] {
            assert!(base_url(url).is_err_and(|why| why.contains(cause)), "{url}");
        }
    }
}
