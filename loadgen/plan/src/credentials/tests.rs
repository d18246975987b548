//! Tests of credentials files.

use super::*;
use crate::{Options, RunId, TemplateContext, TransportChoices, scenario};

fn logins(content: &[u8]) -> Result<Vec<String>, String> {
    let rows = parse(content, Path::new("")).map_err(|error| error.to_string())?;
    let login = |row: Credential| format!("{}:{}", row.username.unwrap(), row.password.unwrap());
    Ok(rows.into_iter().map(login).collect())
}

/// Two pairs that name the file `fleet/devices.csv`.
fn pairs(content: &str, mut options: Options) -> Result<Plan, String> {
    options.credentials_file = Some("fleet/devices.csv".into());
    let mut plan = scenario::p2p(&options, 2).unwrap();
    let [path] = plan.credentials_files().try_into().unwrap();
    let assigned = plan.assign_credentials(&path, content.as_bytes());
    assigned.map(|()| plan).map_err(|error| error.to_string())
}

fn over_tls(choices: TransportChoices) -> Options {
    let mut options = Options::default();
    let ssl = Some(true);
    options.target.transport = TransportChoices { ssl, ..choices }.resolve().unwrap();
    options
}

#[test]
fn every_way_to_save_a_file_gives_the_same_rows() {
    let expected = Ok(vec!["a:1".to_owned(), "é:2".to_owned()]);
    for text in [
        "user_id,password\na,1\né,2\n",
        "\u{feff}user_id,password\r\na,1\r\né,2",
        "user_id,password\ra,1\ré,2\r",
        "sep=;\r\nUser ID;Password;\r\n\"a\";\"1\";\r\n;;\r\né;2;\r\n",
        "Devices, north\n\n\"token\"\tnote\tusername\n1\t\"x\ty\"\ta\n2\t\té\n",
        "user_id, password\n a , \"1\" \nuser_id, password\né,2\n",
        "{\"user_id\":\"a\",\"password\":\"1\"}\r\n{\"password\":\"2\",\"user_id\":\"é\",\"n\":1}",
    ] {
        assert_eq!(logins(text.as_bytes()), expected, "{text:?}");
        let marked = format!("\u{feff}{text}");
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let content = marked.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
            assert_eq!(logins(&content), expected, "{text:?}");
        }
    }
}

#[test]
fn quotes_and_formula_escapes_are_removed_and_nothing_else() {
    let text = "user_id,password\n'+49,\" a,\"\"b\"\"; \"\n'c,${i}\"\n";
    let expected = ["+49: a,\"b\"; ", "'c:${i}\""];
    assert_eq!(logins(text.as_bytes()).unwrap(), expected);
}

#[test]
fn an_error_names_its_line_and_quotes_nothing() {
    let long = format!("user,password\na,{}", "hunter2".repeat(10_000));
    let cases: [(&[u8], &str); 15] = [
        (b"", "line 1: expected a header"),
        (b"\na,hunter2\nb,secret", "line 2: expected a header"),
        (
            b"user,password\r\n\r\na,\"hunter2\r\nb,\"c\"",
            "line 3: a quote",
        ),
        (b"user,password\na,\"hunter2\"x", "line 2: text follows"),
        (b"user,password\na,b\nc,hunter2,x", "line 3: more values"),
        (b"user,password\nhunter2", "line 2: the password is empty"),
        (b"user,password\n,hunter2", "line 2: the user name is empty"),
        (b"user,password\na,hunter2\xe9", "line 2: the text is not"),
        (
            br#"{"user":"a\u0000","password":"hunter2"}"#,
            "line 1: a value contains",
        ),
        (
            b"user,password\n3.52099E+14,hunter2",
            "line 2: a spreadsheet",
        ),
        (
            b"user,password_hash\na,hunter2",
            "line 1: the file has password",
        ),
        (
            b"cert,key\na,-----BEGIN hunter2",
            "line 2: `cert` and `key` are",
        ),
        (
            b"client_id\nhunter2\nb\nhunter2",
            "line 4: the client ID is the same as on line 2",
        ),
        (
            b"{\"user\":\"a\"}\n{\"password\":hunter2}",
            "line 2: expected one JSON",
        ),
        (long.as_bytes(), "line 2: a value is longer"),
    ];
    for (content, start) in cases {
        let error = logins(content).unwrap_err();
        assert!(error.starts_with(start), "{error}, not {start}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn each_client_of_each_group_gets_its_own_row() {
    let rows = "user,password\na,1\nb,2\nc,3\nd,hunter2\n";
    let plan = pairs(rows, Options::default()).unwrap();
    let second = TemplateContext {
        index: 1,
        ..TemplateContext::default()
    };
    let logins = plan.groups.iter().map(|it| it.connect.login(&second));
    let logins = logins.map(|it| (it.username.unwrap(), it.password.unwrap()));
    let expected = [("b", "2"), ("d", "hunter2")].map(|(a, b)| (a.to_owned(), b.to_owned()));
    assert_eq!(logins.collect::<Vec<_>>(), expected);
    assert!(!format!("{plan:?}").contains("hunter2"));
    let error = pairs("user,password\na,1\nb,2\nc,3\n", Options::default());
    let expected = "each of 4 clients needs its own row, but the file has 3";
    assert_eq!(error.unwrap_err(), expected);
}

#[test]
fn a_password_is_a_pattern_only_if_its_variables_exist() {
    let variables = TemplateContext {
        index: 7,
        ..TemplateContext::default()
    };
    for (given, sent) in [("a-${i}", "a-7"), ("a${b}", "a${b}"), ("${", "${")] {
        let options = Options {
            password: Some(given.to_owned()),
            ..Options::default()
        };
        let login = options.connect().login(&variables);
        assert_eq!(login.password.as_deref(), Some(sent));
    }
}

#[test]
fn certificates_come_from_the_row_or_else_from_the_pattern() {
    let rows = "user,cert,key\na,a.pem,/a.key\nb\nc\nd\n";
    let error = pairs(rows, Options::default()).unwrap_err();
    assert!(error.starts_with("line 2: a client certificate needs TLS"));
    let options = over_tls(TransportChoices {
        cert: Some("d${n}.pem".into()),
        key: Some("all.key".into()),
        ..TransportChoices::default()
    });
    let plan = pairs(rows, options).unwrap();
    let of = |group: usize, index| plan.own_identity(&plan.groups[group], index, RunId(0));
    let identity = |chain: &str, key: &str| Identity {
        chain: chain.into(),
        key: key.into(),
    };
    assert_eq!(of(0, 0), Some(identity("fleet/a.pem", "/a.key")));
    assert_eq!(of(1, 1), Some(identity("d3.pem", "all.key")));
}

#[test]
fn before_mqtt_5_a_token_without_a_user_name_is_refused() {
    let mut options = Options {
        version: Version::V311,
        ..Options::default()
    };
    let from_file = pairs("token\na\nb\nc\nd", options.clone()).unwrap_err();
    options.password = Some("a".to_owned());
    for error in [
        from_file,
        scenario::p2p(&options, 1).unwrap_err().to_string(),
    ] {
        assert!(error.ends_with("a password needs a user name"), "{error}");
    }
}
