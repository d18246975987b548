//! Tests of each import format and its errors.

use super::*;
use crate::credentials::password::HashSettings;

/// The digest of `correct horse` with `NaCl` in front of it.
const DIGEST: &str = "cc0c19e7e854dad3a1ac59d270a830024c7d2efa248ea80d0a27223f30bbf504";

/// The users up to the first error, as lines, and that error.
fn read(text: &str) -> (Vec<String>, Option<String>) {
    let text = wire_text::decode(text.as_bytes()).expect("text");
    let mut imported_users = match UserImport::new(&text) {
        Ok(imported_users) => imported_users,
        Err(error) => return (Vec::new(), Some(error.to_string())),
    };
    let (mut users, mut error) = (Vec::new(), None);
    for imported in &mut imported_users {
        match imported {
            Ok((line, imported)) => {
                let user = imported.user(HashSettings::default(), &[7; 16]);
                let user = user.expect("the hash is good");
                users.push(format!("{line} {}", user.line(imported.name())));
            }
            Err(wrong) => error = Some(wrong.to_string()),
        }
    }
    assert!(imported_users.next().is_none(), "nothing follows the end");
    (users, error)
}

fn users(text: &str) -> Vec<String> {
    let (users, error) = read(text);
    assert_eq!(error, None, "{text}");
    users
}

#[test]
fn every_format_yields_the_same_users() {
    let expected = [
        format!("2 \"00:1a\":$sha256$prefix$NaCl${DIGEST}:superuser"),
        format!("3 bob:$sha256$none$${DIGEST}"),
    ];
    let lines = format!(
        "# ours\r\n\"00:1a\":$sha256$prefix$NaCl${DIGEST}:superuser\r\nbob:$sha256$none$${DIGEST}"
    );
    assert_eq!(users(&lines), expected);
    let table = format!(
        "\u{feff}user_id,password_hash,salt,is_superuser\r\n00:1a,{DIGEST},NaCl,true\r\nbob,{DIGEST},,false\r\n\r\n"
    );
    assert_eq!(users(&table), expected);
    let table = format!(
        "\"is_superuser\",\"salt\",\"user_id\",\"password_hash\"\n1,NaCl,00:1a,{DIGEST}\n,,bob,{DIGEST}"
    );
    assert_eq!(users(&table), expected);
    let table = format!(
        "Username;Password Hash;Salt;Superuser;Notes\r00:1a;{DIGEST};NaCl;TRUE;a, b\rbob;{DIGEST} ;;;\r;;;;\r"
    );
    assert_eq!(users(&table), expected);
    let one = format!(
        r#"{{"user_id": "00:1a", "password_hash": "{DIGEST}", "salt": "NaCl", "is_superuser": true}}"#
    );
    let other = format!(r#"{{"user_id": "bob", "password_hash": "{DIGEST}"}}"#);
    assert_eq!(users(&format!("[\n{one},\n{other}\n]\n")), expected);
    assert_eq!(users(&format!("\n{one}\n{other}\n")), expected);
}

#[test]
fn table_values_are_read_verbatim() {
    let table = "user_id,password\n a ,\" b\n\"\"c\"\"\r\n \"\n# d,e \n";
    let imported_users = UserImport::new(table).expect("valid");
    let imported_users = imported_users.map(|it| it.expect("valid"));
    let expected = [(2, " a ", " b\n\"c\"\r\n "), (5, "# d", "e ")];
    let expected = expected.map(|(line, name, password)| {
        let secret = Secret::Plain(password.into());
        (line, ImportedUser::new(name, secret, false).expect("valid"))
    });
    assert_eq!(imported_users.collect::<Vec<_>>(), expected);
}

/// Checks invalid files against the number of users before the error, and its message.
fn expect(cases: &[(&str, usize, &str)]) {
    for (text, seen, expected) in cases {
        let (users, error) = read(text);
        assert_eq!(
            (users.len(), error.as_deref()),
            (*seen, Some(*expected)),
            "{text}"
        );
    }
}

#[test]
fn table_errors_name_the_line_and_field() {
    let name = "`user_id` must be text of 1 to 65535 bytes, without control characters";
    expect(&[
        ("a:$plain$x\nb:secret", 1, "line 2: unknown hash format"),
        (
            "user_id,password\na,x\n\nb",
            1,
            "line 4: there are 1 values for 2 columns",
        ),
        ("user_id,password\na,x\n,y", 1, &format!("line 3: {name}")),
        (
            "user_id,password\na,x\nb\tc,y",
            1,
            &format!("line 3: {name}"),
        ),
        (
            "user_id,password\na,",
            0,
            "line 2: `password_hash` or `password` is required",
        ),
        (
            "user_id,password\na,x\"y",
            0,
            "line 2: a quote is not closed",
        ),
        (
            "user_id,password\na,\"x\"y\"\"",
            0,
            "line 2: a value with a quote in it must be enclosed in quotes, with no space around them",
        ),
        (
            "user_id,password,is_superuser\na,x,maybe",
            0,
            "line 2: `is_superuser` must be true or false",
        ),
        (
            "user_id,password_hash\na,$2b$04$x",
            0,
            "line 2: `password_hash`: the hash is malformed",
        ),
        (
            "user_id,salt\na,x",
            0,
            "line 1: there is no column `password_hash` or `password`",
        ),
        (
            "user_id,password,password\na,x,x",
            0,
            "line 1: the column `password` occurs twice",
        ),
        (
            "user_id,password,is_superusr\na,x,1",
            0,
            "line 1: unknown column `is_superusr`, did you mean `is_superuser`?",
        ),
        (
            "alice,x",
            0,
            "line 1: a table needs a header row with `user_id` and `password` or `password_hash`",
        ),
    ]);
}

#[test]
fn json_errors_name_the_line_and_field() {
    expect(&[
        (
            "[{\"user_id\": \"a\", \"password\": \"x\"},\n{\"user_id\": 7}]",
            1,
            "line 2: `user_id` must be text",
        ),
        (
            "[{\"user_id\": \"a\", \"password\": \"x\"}\n",
            1,
            "line 1: expected `,` or `]` after a user",
        ),
        (
            "[{\"user_id\": \"a\", \"password\": \"x\"},\n]",
            1,
            "line 2: JSON allows no comma before `]`",
        ),
        (
            "[]\n\n{}",
            0,
            "line 3: unexpected text after the JSON array",
        ),
        (
            "\n{\"user_id\": \"a\",\n\"password\": \"x\"",
            0,
            "line 2: this user is invalid or incomplete JSON",
        ),
    ]);
}

#[test]
fn a_file_without_users_is_valid() {
    for nothing in ["", "\n", "# nobody\n", "[]", "[ ]\n", "user_id,password\n"] {
        assert_eq!(users(nothing), [""; 0], "{nothing}");
    }
}

#[test]
fn the_interpretation_of_a_bare_digest_is_named() {
    let table = format!("user_id,password_hash,salt\na,{DIGEST},NaCl\nb,{DIGEST},\nc,$plain$x,");
    let assumed = UserImport::new(&table).expect("valid").map(|found| {
        let (_, imported) = found.expect("valid");
        let user = imported.user(HashSettings::default(), &[7; 16]);
        imported
            .assumed_hash(&user.expect("valid"))
            .unwrap_or_default()
    });
    let expected = [
        "sha256 with the salt as prefix",
        "sha256 without a salt",
        "",
    ];
    assert_eq!(assumed.collect::<Vec<_>>(), expected);
}
