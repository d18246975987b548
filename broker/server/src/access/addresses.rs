//! Where servers are, of what operators write.

use broker_values::host_and_port;

/// Where the server of a URL is; empty: that depends on the client.
pub(super) fn root(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let place = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if place.is_empty() || place.contains("${") {
        return String::new();
    }
    format!("{scheme}://{place}/")
}

/// Whether a directory is spoken with over TLS from the start, and where it is.
pub(super) fn directory(url: &str) -> Option<(bool, String, u16)> {
    let (is_secure, place, port) = match url.strip_prefix("ldaps://") {
        Some(place) => (true, place, 636),
        None => (false, url.strip_prefix("ldap://")?, 389),
    };
    let place = place.strip_suffix('/').unwrap_or(place);
    let (host, port) = host_and_port(place, port).ok()?;
    Some((is_secure, host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_looked_after_where_its_url_begins() {
        for (url, expected) in [
            ("http://a", "http://a/"),
            ("https://a:1/b?c=${clientid}", "https://a:1/"),
            ("http://[::1]:1?b", "http://[::1]:1/"),
            ("http://${zone}.a/b", ""),
            ("a", ""),
        ] {
            assert_eq!(root(url), expected, "{url}");
        }
    }

    #[test]
    fn a_directory_has_a_port_of_its_own() {
        for (url, is_secure, host, port) in [
            ("ldap://a", false, "a", 389),
            ("ldap://a:1/", false, "a", 1),
            ("ldaps://[::1]", true, "::1", 636),
            ("ldaps://a:1", true, "a", 1),
        ] {
            assert_eq!(
                directory(url),
                Some((is_secure, host.to_owned(), port)),
                "{url}"
            );
        }
        for wrong in [
            "",
            "a",
            "http://a",
            "ldap://",
            "ldap://a/dc=b",
            "ldaps://:1",
        ] {
            assert_eq!(directory(wrong), None, "{wrong}");
        }
    }
}
