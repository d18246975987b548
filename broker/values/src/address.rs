//! Server addresses.

use core::net::Ipv6Addr;

/// A host and a port. An IPv6 address has no brackets.
pub type Address = (String, u16);

/// An invalid address. The message omits the input, which may be a connection string with a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected `host` or `host:port`, with an IPv6 address in brackets")]
pub struct AddressError;

/// Parses `host`, `host:port`, `v6`, `[v6]` or `[v6]:port`. The host is safe to put into a URL.
///
/// # Errors
///
/// The host or the port is malformed.
pub fn host_and_port(text: &str, default_port: u16) -> Result<Address, AddressError> {
    let (host, port) = split(text, default_port).ok_or(AddressError)?;
    let is_allowed = |c: char| c.is_alphanumeric() || "-._:%".contains(c);
    if host.is_empty() || !host.chars().all(is_allowed) {
        return Err(AddressError);
    }
    Ok((host.to_owned(), port))
}

/// Like [`host_and_port`], but accepts any host without credentials, such as the directory of a Unix socket.
///
/// An authentication backend with an unusable address must not prevent the broker from starting.
///
/// # Errors
///
/// The host is empty or has credentials, or the port is malformed.
pub fn lenient_address(text: &str, default_port: u16) -> Result<Address, AddressError> {
    let text = text.trim();
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
            (host, port.parse::<u16>().map_err(|_| AddressError)?)
        }
        _ => (text, default_port),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() || host.contains('@') {
        return Err(AddressError);
    }
    Ok((host.to_owned(), port))
}

/// Parses a comma-separated list of at least one address.
///
/// # Errors
///
/// An item is malformed.
pub fn hosts_and_ports(list: &str, default_port: u16) -> Result<Vec<Address>, AddressError> {
    let items = list.split(',');
    items.map(|it| host_and_port(it, default_port)).collect()
}

/// Formats `host:port`, with brackets around an IPv6 address.
#[must_use]
pub fn authority(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

fn split(text: &str, default_port: u16) -> Option<(&str, u16)> {
    let text = text.trim();
    let (address, zone) = text.split_once('%').unwrap_or((text, ""));
    let (host, rest) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None if address.parse::<Ipv6Addr>().is_ok() && !zone.contains(':') => (text, ""),
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    let port = match rest.strip_prefix(':') {
        Some(digits) => digits.parse().ok().filter(|&port| port != 0),
        None => rest.is_empty().then_some(default_port),
    };
    Some((host, port?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_forms_of_backends_and_connectors_are_accepted() {
        for (text, host, port) in [
            ("db", "db", 7),
            (" db_1.example:1 ", "db_1.example", 1),
            ("127.0.0.1:1", "127.0.0.1", 1),
            ("::1", "::1", 7),
            ("::1%lo", "::1%lo", 7),
            ("[::1]", "::1", 7),
            ("[::1%lo]:1", "::1%lo", 1),
        ] {
            assert_eq!(host_and_port(text, 7), Ok((host.to_owned(), port)));
        }
    }

    #[test]
    fn text_that_cannot_name_a_server_is_refused() {
        for text in [
            "", ":1", "db:", "db:0", "db:x", "db:65536", "[::1", "a/b", "u@db", "u:p@db:1",
        ] {
            assert_eq!(host_and_port(text, 7), Err(AddressError), "{text}");
        }
        for text in ["", ":1", "db:", "db:x", "db:65536", "u@db", "u:p@db:1"] {
            assert_eq!(lenient_address(text, 7), Err(AddressError), "{text}");
        }
    }

    #[test]
    fn a_lenient_address_need_not_be_a_tcp_server() {
        assert_eq!(lenient_address("db:0", 7), Ok(("db".into(), 0)));
        assert_eq!(lenient_address("/run/db:1", 7), Ok(("/run/db".into(), 1)));
        assert_eq!(host_and_port("/run/db:1", 7), Err(AddressError));
    }

    #[test]
    fn a_list_is_separated_by_commas() {
        let expected = [("a", 7), ("::1", 1), ("b", 2)].map(|(host, port)| (host.to_owned(), port));
        assert_eq!(hosts_and_ports("a, [::1]:1,b:2", 7), Ok(expected.to_vec()));
        for text in ["", "a,", "a,b:x"] {
            assert_eq!(hosts_and_ports(text, 7), Err(AddressError), "{text}");
        }
    }
}
