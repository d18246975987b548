//! Which settings name files. They are known by their names, in sections and in documents alike.

use wire_text::is_inline_pem;

/// Whether a field takes a PEM file, or the PEM text itself.
#[must_use]
pub fn takes_pem(name: &str) -> bool {
    name.ends_with("certfile")
        || name == "crlfiles"
        || name == "public_key_file"
        || is_private_key_field(name)
}

pub(crate) fn is_private_key_field(name: &str) -> bool {
    ["enc_keyfile", "keyfile", "sign_keyfile"].contains(&name)
}

/// Whether the field `name` of the section or document at `parent` takes a path.
#[must_use]
pub fn takes_file(parent: &str, name: &str) -> bool {
    let has_path = parent == "log.file" || parent.starts_with("authorization.sources");
    takes_pem(name)
        || name.ends_with("_file")
        || ["file", "sslkeylogfile", "ticket_keyfile", "xml_dir"].contains(&name)
        || name == "path" && has_path
}

/// Whether `value` is the content of a file, in a field that takes only a path.
pub(crate) fn is_misplaced_content(path: &str, value: &str) -> bool {
    let (parent, name) = path.rsplit_once('.').unwrap_or(("", path));
    takes_file(parent, name) && !takes_pem(name) && is_inline_pem(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_declared_key_that_is_named_like_a_file_is_known() {
        for key in crate::keys() {
            let (parent, name) = key.path.rsplit_once('.').unwrap_or(("", &key.path));
            let is_named = name.trim_end_matches('s').ends_with("file") || name == "path";
            let not_paths = ["alarms.open_files", "authentication_settings.watch_files"];
            let is_named = is_named && !not_paths.contains(&key.path.as_str());
            assert!(!is_named || takes_file(parent, name), "{}", key.path);
        }
    }
}
