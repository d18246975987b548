//! Tests of key parsing, authentication and expiry.

use super::*;

const NOW: UnixMillis = UnixMillis(1_000_000);

fn basic(pair: &str) -> String {
    format!("Basic {}", STANDARD.encode(pair))
}

/// The name and role that this header authenticates.
fn authenticated(keys: &Keys, header: &str) -> Option<(String, Role)> {
    let (name, secret) = basic_credentials(header)?;
    let caller = keys.authenticate(&name, &secret, NOW)?;
    Some((caller.name.into(), caller.role))
}

#[test]
fn keys_authenticate_with_their_secret_until_they_expire() {
    let text = "# comment\n\nada:one\nbob:two:viewer\neve:three:publisher:1970-01-01T00:16:40Z\n\
                mel:four:viewer:1970-01-01T00:16:41Z\n";
    let keys = Keys::parse(text).expect("valid");
    assert_eq!(keys.len(), 4);
    for (pair, role) in [
        ("ada:one", Some(("ada", Role::Administrator))),
        ("bob:two", Some(("bob", Role::Viewer))),
        ("mel:four", Some(("mel", Role::Viewer))),
        ("eve:three", None),
        ("ada:two", None),
        ("ada:", None),
        ("ada", None),
        ("nobody:one", None),
        ("# comment:", None),
    ] {
        let role = role.map(|(name, role): (&str, Role)| (name.to_owned(), role));
        assert_eq!(authenticated(&keys, &basic(pair)), role, "{pair}");
    }
    for header in [
        "",
        "Basic",
        "Basic !",
        "Bearer YWRhOm9uZQ==",
        "YWRhOm9uZQ==",
    ] {
        assert_eq!(authenticated(&keys, header), None, "{header}");
    }
    assert!(authenticated(&keys, "basic YWRhOm9uZQ==").is_some());
}

#[test]
fn a_generated_key_is_stored_as_a_hash_and_authenticates() {
    let until = Some("2027-01-31T12:00:00Z");
    let generated = KeyLine::new("ada", (Role::Viewer, Scopes::default()), until, [7; 32]);
    let (line, secret) = generated.expect("valid");
    assert_eq!(secret.len(), GENERATED_SECRET_LENGTH);
    let line = line.to_string();
    assert!(!line.contains(&secret) && line.ends_with(":viewer:2027-01-31T12:00:00Z"));
    let keys = Keys::parse(&line).expect("valid");
    let header = basic(&format!("ada:{secret}"));
    assert_eq!(
        authenticated(&keys, &header),
        Some(("ada".to_owned(), Role::Viewer))
    );
    // The hash from a stolen file does not work as a secret.
    let stolen = line.split(':').nth(1).expect("there is a hash");
    assert_eq!(authenticated(&keys, &basic(&format!("ada:{stolen}"))), None);
}

#[test]
fn revalidation_follows_changes_to_the_key() {
    let keys = Keys::parse("ada:one\nbob:two:viewer:1970-01-01T00:16:41Z").expect("valid");
    let ada = keys
        .authenticate("ada", "one", NOW)
        .expect("the secret is correct");
    let bob = keys
        .authenticate("bob", "two", NOW)
        .expect("the secret is correct");
    assert!(keys.revalidate(&bob, NOW).is_some());
    assert!(keys.revalidate(&bob, UnixMillis(NOW.0 + 1000)).is_none());
    for (text, role) in [
        ("ada:one:viewer", Some(Role::Viewer)),
        ("ada:other", None),
        ("", None),
    ] {
        let keys = Keys::parse(text).expect("valid");
        let current = keys.revalidate(&ada, NOW).map(|caller| caller.role);
        assert_eq!(current, role, "{text}");
    }
}

#[test]
fn scopes_are_parsed_between_role_and_expiry() {
    let end = ":1970-01-01T00:16:41Z";
    let both = format!(":audit{end}");
    for (rest, scopes) in [
        ("", None),
        (end, None),
        (":monitoring,audit", Some("audit,monitoring")),
        (&*both, Some("audit")),
    ] {
        let text = format!("ada:one:viewer{rest}");
        let line: KeyLine = text.parse().expect("valid");
        let caller = Keys::parse(&line.to_string()).expect("valid");
        let caller = caller
            .authenticate("ada", "one", NOW)
            .expect("the secret is correct");
        let found = (!caller.scopes.is_unrestricted()).then(|| caller.scopes.to_string());
        assert_eq!(found.as_deref(), scopes, "{text}");
        assert_eq!(line.to_string().ends_with(end), rest.ends_with(end));
    }
}

#[test]
fn invalid_key_lines_are_rejected() {
    for (text, problem) in [
        ("ada:x\nada:y", (2, KeyError::DuplicateName)),
        (":x", (1, KeyError::Name)),
        ("ada", (1, KeyError::Secret)),
        ("\nada::viewer", (2, KeyError::Secret)),
        ("ada:sha256$abc", (1, KeyError::Secret)),
        ("ada:x:king", (1, KeyError::Role)),
        ("ada:x:viewer:soon", (1, KeyError::Scope)),
        ("ada:x:viewer:audit:soon", (1, KeyError::Expiry)),
        ("ada:x:viewer:2027", (1, KeyError::Expiry)),
        ("ada:x:publisher:publish,audit", (1, KeyError::Publisher)),
    ] {
        assert_eq!(Keys::parse(text).err(), Some(problem), "{text}");
    }
    for name in ["", "a:b", "#a", "a\nb", " a"] {
        let generated = KeyLine::new(name, (Role::Viewer, Scopes::default()), None, [7; 32]);
        assert_eq!(generated.err(), Some(KeyError::Name), "{name}");
    }
}

#[test]
fn a_line_may_end_in_a_comment_unless_that_could_be_the_secret() {
    let keys = Keys::parse("ops:se#cret:viewer  # until: May\n").expect("valid");
    let caller = keys
        .authenticate("ops", "se#cret", UnixMillis(0))
        .expect("the secret is correct");
    assert_eq!(caller.role, Role::Viewer);
    let ambiguous = Keys::parse("\nops:secret # note").map(drop);
    assert_eq!(ambiguous, Err((2, KeyError::Comment)));
}
