//! Which keys open, for how long, and how they are written.

use super::*;

const NOW: UnixMillis = UnixMillis(1_000_000);

fn basic(pair: &str) -> String {
    format!("Basic {}", STANDARD.encode(pair))
}

/// Name and role of whoever sends this header.
fn admitted(keys: &Keys, header: &str) -> Option<(String, Role)> {
    let (name, secret) = name_and_secret(header)?;
    let caller = keys.open(&name, &secret, NOW)?;
    Some((caller.name.into(), caller.role))
}

#[test]
fn keys_open_with_their_secrets_and_for_their_time() {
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
        assert_eq!(admitted(&keys, &basic(pair)), role, "{pair}");
    }
    for header in [
        "",
        "Basic",
        "Basic !",
        "Bearer YWRhOm9uZQ==",
        "YWRhOm9uZQ==",
    ] {
        assert_eq!(admitted(&keys, header), None, "{header}");
    }
    assert!(admitted(&keys, "basic YWRhOm9uZQ==").is_some());
}

#[test]
fn a_new_key_is_written_without_its_secret_and_opens_all_the_same() {
    let until = Some("2027-01-31T12:00:00Z");
    let made = KeyLine::new("ada", (Role::Viewer, Scopes::default()), until, [7; 32]);
    let (line, secret) = made.expect("valid");
    assert_eq!(secret.len(), RANDOM_CHARACTERS);
    let line = line.to_string();
    assert!(!line.contains(&secret) && line.ends_with(":viewer:2027-01-31T12:00:00Z"));
    let keys = Keys::parse(&line).expect("valid");
    let header = basic(&format!("ada:{secret}"));
    assert_eq!(
        admitted(&keys, &header),
        Some(("ada".to_owned(), Role::Viewer))
    );
    // Whoever steals the file can't use what stands in it.
    let stolen = line.split(':').nth(1).expect("there is a hash");
    assert_eq!(admitted(&keys, &basic(&format!("ada:{stolen}"))), None);
}

#[test]
fn who_has_opened_is_shut_out_with_the_key() {
    let keys = Keys::parse("ada:one\nbob:two:viewer:1970-01-01T00:16:41Z").expect("valid");
    let ada = keys.open("ada", "one", NOW).expect("it is right");
    let bob = keys.open("bob", "two", NOW).expect("it is right");
    assert!(keys.is_still(&bob, NOW).is_some());
    assert!(keys.is_still(&bob, UnixMillis(NOW.0 + 1000)).is_none());
    for (text, role) in [
        ("ada:one:viewer", Some(Role::Viewer)),
        ("ada:other", None),
        ("", None),
    ] {
        let keys = Keys::parse(text).expect("valid");
        let still = keys.is_still(&ada, NOW).map(|caller| caller.role);
        assert_eq!(still, role, "{text}");
    }
}

#[test]
fn scopes_stand_between_role_and_end() {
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
        let caller = caller.open("ada", "one", NOW).expect("it is right");
        let found = (!caller.scopes.are_all()).then(|| caller.scopes.to_string());
        assert_eq!(found.as_deref(), scopes, "{text}");
        assert_eq!(line.to_string().ends_with(end), rest.ends_with(end));
    }
}

#[test]
fn what_is_no_key_is_refused() {
    for (text, problem) in [
        ("ada:x\nada:y", (2, KeyProblem::Again)),
        (":x", (1, KeyProblem::Name)),
        ("ada", (1, KeyProblem::Secret)),
        ("\nada::viewer", (2, KeyProblem::Secret)),
        ("ada:sha256$abc", (1, KeyProblem::Secret)),
        ("ada:x:king", (1, KeyProblem::Role)),
        ("ada:x:viewer:soon", (1, KeyProblem::Scope)),
        ("ada:x:viewer:audit:soon", (1, KeyProblem::Until)),
        ("ada:x:viewer:2027", (1, KeyProblem::Until)),
        ("ada:x:publisher:publish,audit", (1, KeyProblem::Publisher)),
    ] {
        assert_eq!(Keys::parse(text).err(), Some(problem), "{text}");
    }
    for name in ["", "a:b", "#a", "a\nb", " a"] {
        let made = KeyLine::new(name, (Role::Viewer, Scopes::default()), None, [7; 32]);
        assert_eq!(made.err(), Some(KeyProblem::Name), "{name}");
    }
}

#[test]
fn a_line_may_end_in_a_comment_unless_that_could_be_the_secret() {
    let keys = Keys::parse("ops:se#cret:viewer  # until: May\n").expect("valid");
    let caller = keys.open("ops", "se#cret", UnixMillis(0)).expect("opens");
    assert_eq!(caller.role, Role::Viewer);
    let ambiguous = Keys::parse("\nops:secret # note").map(drop);
    assert_eq!(ambiguous, Err((2, KeyProblem::Comment)));
}
