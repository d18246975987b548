//! An uploaded file of users, and its `multipart/form-data` envelope.

use broker_access::{ImportedUser, RuleError, UserImport};

use super::import::{IMPORT_MAX, ImportedUsers};
use crate::request::Problem;
use crate::request::import_file::{FileBody, import_text};

/// The users in the first file of a form.
pub(super) fn users(content_type: &str, body: &FileBody) -> Result<ImportedUsers, Problem> {
    let file = first_file(content_type, &body.bytes);
    let file = file.ok_or_else(|| Problem::bad_request("the form has no file"))?;
    parse(file, body.encoding.as_deref())
}

/// The users in a file of any format that `skein users import` takes.
pub(super) fn parse(file: &[u8], encoding: Option<&str>) -> Result<ImportedUsers, Problem> {
    let refused = |why: String| Problem::bad_request(format!("the file: {why}"));
    let text = import_text(file, encoding).map_err(Problem::bad_request)?;
    let mut users = UserImport::new(&text).map_err(|error| refused(error.to_string()))?;
    let user = |found: Result<(usize, ImportedUser), RuleError>| {
        let (_, imported) = found.map_err(|error| refused(error.to_string()))?;
        serde_json::from_value(imported.to_record()).map_err(|error| refused(error.to_string()))
    };
    // One more than the limit is enough to refuse the file.
    let records = users.by_ref().take(IMPORT_MAX + 1).map(user);
    let records = records.collect::<Result<_, _>>()?;
    let warnings = users.into_warnings();
    ImportedUsers::new(records, warnings.iter().map(ToString::to_string).collect())
}

/// The content of the first part that has a file name (RFC 7578).
fn first_file<'a>(content_type: &str, body: &'a [u8]) -> Option<&'a [u8]> {
    first_part(content_type, body, b"filename=")
}

/// The content of the first part whose headers contain `mark`.
pub(crate) fn first_part<'a>(content_type: &str, body: &'a [u8], mark: &[u8]) -> Option<&'a [u8]> {
    let mut parameters = content_type.split(';').map(str::trim);
    let boundary = parameters.find_map(|it| it.strip_prefix("boundary="))?;
    let delimiter = format!("\r\n--{}", boundary.trim_matches('"'));
    let (_, mut rest) = split(body, &delimiter.as_bytes()[2..])?;
    loop {
        let (part, tail) = split(rest, delimiter.as_bytes())?;
        let (head, content) = split(part, b"\r\n\r\n")?;
        if split(head, mark).is_some() {
            return Some(content);
        }
        rest = tail;
    }
}

fn split<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = bytes
        .windows(separator.len())
        .position(|window| window == separator)?;
    Some((&bytes[..at], &bytes[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_found_among_the_fields() {
        let form = b"--b\r\nContent-Disposition: form-data; name=\"type\"\r\n\r\nplain\r\n\
            --b\r\nContent-Disposition: form-data; name=\"filename\"; filename=\"a.csv\"\r\n\r\n1\r\n\r\n2\r\n--b--\r\n";
        let kind = "multipart/form-data; boundary=\"b\"";
        assert_eq!(first_file(kind, form), Some(&b"1\r\n\r\n2"[..]));
        assert_eq!(first_file(kind, &form[..form.len() - 8]), None);
        assert_eq!(first_file("multipart/form-data", form), None);
    }
}
