//! Where servers are, of what operators write.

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
    let (host, port) = host_and_port(place, port).filter(|(host, _)| !host.contains('/'))?;
    Some((is_secure, host, port))
}

/// `host`, `host:port`, `[::1]:port`, `::1`.
pub(super) fn host_and_port(text: &str, usual: u16) -> Option<(String, u16)> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
            (host, port.parse().ok()?)
        }
        _ => (text, usual),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    // A connection string would take its password into the log, as a host that can't be found.
    (!host.is_empty() && !host.contains('@')).then(|| (host.to_owned(), port))
}

/// Several of these, with commas between them.
pub(super) fn hosts_and_ports(text: &str, usual: u16) -> Option<Vec<(String, u16)>> {
    let places = text
        .split(',')
        .map(|place| host_and_port(place.trim(), usual));
    places.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_may_have_a_port() {
        let found = |text| host_and_port(text, 7);
        for (text, host, port) in [
            ("db", "db", 7),
            ("db:1", "db", 1),
            ("127.0.0.1:1", "127.0.0.1", 1),
            ("::1", "::1", 7),
            ("[::1]:1", "::1", 1),
            ("[::1]", "::1", 7),
        ] {
            assert_eq!(found(text), Some((host.to_owned(), port)), "{text}");
        }
        for wrong in ["", ":1", "db:x", "db:99999"] {
            assert_eq!(found(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn there_may_be_several_servers() {
        let expected = [("a", 7), ("::1", 1), ("b", 2)].map(|(host, port)| (host.to_owned(), port));
        assert_eq!(
            hosts_and_ports("a, [::1]:1,b:2", 7),
            Some(expected.to_vec())
        );
        for wrong in ["", "a,", "a,b:x"] {
            assert_eq!(hosts_and_ports(wrong, 7), None, "{wrong}");
        }
    }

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
