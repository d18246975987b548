//! Validates upgrade requests.

use std::net::{IpAddr, SocketAddr};

use base64::Engine;
use base64::alphabet::STANDARD as ALPHABET;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};

use super::answer;
use super::extension::DeflateParameters;
use super::headers::Headers;
use crate::limits::HTTP_HEADERS_MAX;
use crate::{Origins, Upgrade, UpgradeError, WebSocketSettings};

/// Lenient base64: some clients pick 22 random characters, which sets the key's trailing bits.
const KEY_BASE64: GeneralPurpose = GeneralPurpose::new(
    &ALPHABET,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// The result of a successful handshake.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Accepted {
    pub(crate) upgrade: Upgrade,
    /// Base-2 logarithm of the compression window, if compression was negotiated.
    pub(crate) window_bits: Option<u8>,
}

/// Validates the request in `head` and, if it is accepted, appends the response to `reply`.
pub(crate) fn answer(
    head: &[u8],
    settings: &WebSocketSettings,
    reply: &mut Vec<u8>,
) -> Result<Accepted, UpgradeError> {
    let mut headers = [httparse::EMPTY_HEADER; HTTP_HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    match request.parse(head) {
        Ok(httparse::Status::Complete(size)) if size == head.len() => {}
        Err(httparse::Error::TooManyHeaders) => return Err(UpgradeError::TooLarge),
        // An early end means bare line feeds, which a proxy might parse differently.
        Ok(_) | Err(_) => return Err(UpgradeError::Malformed),
    }
    let headers = Headers(request.headers);
    let is_http_1_1 = request.version == Some(1);
    // [RFC 9112 3.2]
    if is_http_1_1 && headers.only("Host").is_none() {
        return Err(UpgradeError::Malformed);
    }
    if path(request.path.unwrap_or_default()) != settings.path && settings.path != "*" {
        return Err(UpgradeError::Path);
    }
    match request.method {
        Some("GET") => {}
        Some("HEAD") => return Err(UpgradeError::NotAnUpgrade),
        _ => return Err(UpgradeError::Method),
    }
    let is_upgrade =
        headers.lists("Upgrade", "websocket") && headers.lists("Connection", "upgrade");
    if !is_http_1_1 || !is_upgrade {
        return Err(UpgradeError::NotAnUpgrade);
    }
    if headers.only("Sec-WebSocket-Version") != Some("13") {
        return Err(UpgradeError::Version);
    }
    let key = headers.only("Sec-WebSocket-Key").unwrap_or_default();
    if !KEY_BASE64.decode(key).is_ok_and(|key| key.len() == 16) {
        return Err(UpgradeError::Key);
    }
    let is_foreign = check_origin(headers, &settings.origins)?;
    let subprotocol = subprotocol(headers, settings)?;
    let offered = settings
        .compression
        .then(|| DeflateParameters::find(headers));
    let agreed = offered.flatten();
    let extension = agreed.map(DeflateParameters::answer);
    answer::accept(key, subprotocol, extension.as_deref(), reply);
    Ok(Accepted {
        upgrade: Upgrade {
            is_foreign,
            ..forwarded(headers, settings)
        },
        window_bits: agreed.map(DeflateParameters::window_bits),
    })
}

/// The path in a request's target, which may begin with scheme and host and end with a query.
fn path(target: &str) -> &str {
    let target = match target.split_once("://") {
        Some((_, rest)) if !target.starts_with('/') => rest.find('/').map_or("/", |at| &rest[at..]),
        _ => target,
    };
    target.split_once('?').map_or(target, |(path, _)| path)
}

/// Applies the origin policy. Returns whether the origin is neither listed nor local.
fn check_origin(headers: Headers<'_>, origins: &Origins) -> Result<bool, UpgradeError> {
    let (mut has_origin, mut is_known, mut is_foreign) = (false, true, false);
    for origin in headers.all("Origin") {
        let mut allowed = origins.allowed.iter();
        let is_allowed = allowed.any(|allowed| allowed.eq_ignore_ascii_case(origin));
        has_origin = true;
        is_known &= is_allowed;
        is_foreign |= !is_allowed && !is_local(origin);
    }
    let is_accepted = if has_origin {
        is_known || origins.others_allowed
    } else {
        origins.absent_allowed
    };
    is_accepted
        .then_some(is_foreign)
        .ok_or(UpgradeError::Origin)
}

/// Whether the origin is `localhost` or a loopback address. Other names that resolve to loopback do
/// not count, because of DNS rebinding.
fn is_local(origin: &str) -> bool {
    let authority = origin.split_once("://").map_or("", |(_, rest)| rest);
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => (authority, ""),
    };
    if !port.bytes().all(|byte| byte.is_ascii_digit()) {
        return false;
    }
    let bare = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let address = bare.unwrap_or(host).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
}

/// Selects the first configured subprotocol that the client offers.
fn subprotocol<'s>(
    headers: Headers<'_>,
    settings: &'s WebSocketSettings,
) -> Result<Option<&'s str>, UpgradeError> {
    let offered = |name: &&String| {
        headers
            .list("Sec-WebSocket-Protocol")
            .any(|offer| offer == *name)
    };
    if let Some(name) = settings.subprotocols.iter().find(offered) {
        return Ok(Some(name));
    }
    // A client that offered subprotocols would reject a response without one.
    let asked = headers.list("Sec-WebSocket-Protocol").next().is_some();
    if asked || settings.subprotocol_required {
        return Err(UpgradeError::Subprotocol);
    }
    Ok(None)
}

/// The client address that trusted proxies report.
///
/// Each proxy appends to the list, so entries before those of trusted proxies may be forged.
fn forwarded(headers: Headers<'_>, settings: &WebSocketSettings) -> Upgrade {
    let entries = headers.list(&settings.address_header).rev();
    let Some(entry) = entries.take(settings.proxies_trusted.into()).last() else {
        return Upgrade::default();
    };
    let bare = entry.trim_start_matches('[').trim_end_matches(']');
    if let Ok(address) = entry.parse::<SocketAddr>() {
        return Upgrade {
            address: Some(address.ip()),
            port: Some(address.port()),
            ..Upgrade::default()
        };
    }
    let port = headers.list(&settings.port_header).next_back();
    Upgrade {
        address: bare.parse::<IpAddr>().ok(),
        port: port.and_then(|port| port.parse().ok()),
        ..Upgrade::default()
    }
}
