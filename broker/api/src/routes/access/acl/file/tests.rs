//! Tests of round trips and error positions of rule files.

use std::collections::BTreeMap;

use super::*;
use crate::request::import_file::import_text;

type Lists = BTreeMap<(RuleScope, Box<str>), Vec<DynamicRule>>;

fn read(format: FileFormat, text: &str) -> Result<Vec<OwnRules>, String> {
    let (text, mut lists) = (import_text(text.as_bytes(), None)?, Vec::new());
    super::read(format, &text, &mut |own| {
        lists.push(own);
        Ok(())
    })?;
    Ok(lists)
}

/// The rules in ACL file syntax, with their owners.
fn lines(lists: &[OwnRules]) -> Vec<String> {
    let read = lists.iter().map(|own| own.read().expect("valid"));
    let lines =
        read.flat_map(|(scope, name, rules)| rules.iter().map(move |it| it.line(scope, name)));
    lines.collect()
}

fn acl(format: FileFormat, text: &str) -> Lists {
    // An owner may occur more than once.
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for own in read(format, text).expect("valid") {
        let (scope, name, rules) = own.into_list().expect("valid");
        all.entry((scope, name)).or_default().extend(rules);
    }
    all
}

fn chunks(format: FileFormat, acl: &Lists) -> Vec<String> {
    let mut file = RulesFile::new(format);
    let full = acl
        .iter()
        .filter_map(|((scope, name), rules)| file.push(*scope, name, rules));
    [full.collect(), vec![file.finish()]].concat()
}

fn export(format: FileFormat, acl: &Lists) -> String {
    chunks(format, acl).concat()
}

const JSON: &str = r#"[
{"clientid":"a \"b\", c","rules":[{"topic":"x/${clientid}","permission":"allow","action":"publish","qos":[0,1],"retain":false,"clientid_re":"a,b|\"c","ipaddr":"10.0.0.0/8,::1/128"},{"topic":"eq #","permission":"deny","action":"subscribe","qos":[0,1,2],"retain":"all","zone_re":" .","listener_re":"tcp:.*"}]},
{"username":"alice","rules":[{"topic":" y, z ","permission":"allow","action":"all","qos":[2],"retain":"all","username_re":"al.*"}]},
{"rules":[{"topic":"news/+","permission":"allow","action":"subscribe","qos":[0,1,2],"retain":"all"}]}
]
"#;

const CSV: &str = r#"clientid,username,permission,action,topic,qos,retain,clientid_re,username_re,ipaddr,zone_re,listener_re
"a ""b"", c",,allow,publish,x/${clientid},"0,1",false,"a,b|""c",,"10.0.0.0/8,::1/128",,
"a ""b"", c",,deny,subscribe,eq #,"0,1,2",all,,,," .",tcp:.*
,alice,allow,all," y, z ",2,all,,al.*,,,
,,allow,subscribe,news/+,"0,1,2",all,,,,,
"#;

#[test]
fn a_file_is_the_same_when_it_is_read_and_written_again() {
    let acl = acl(FileFormat::Json, JSON);
    assert_eq!(export(FileFormat::Json, &acl), JSON);
    assert_eq!(export(FileFormat::Csv, &acl), CSV);
    assert_eq!(
        export(FileFormat::Csv, &self::acl(FileFormat::Csv, CSV)),
        CSV
    );
    for format in [FileFormat::Csv, FileFormat::Json] {
        let nothing = export(format, &Lists::default());
        assert_eq!(read(format, &nothing), Ok(Vec::new()), "{nothing}");
    }
}

#[test]
fn a_large_export_is_chunked() {
    let rows = (0..10_000).map(|number| format!("c{number:05},allow,all,topic/{number}\n"));
    let text = "clientid,permission,action,topic\n".to_owned() + &rows.collect::<String>();
    let acl = acl(FileFormat::Csv, &text);
    let first = chunks(FileFormat::Json, &acl).remove(0);
    assert!(first.len() >= CHUNK_BYTES && first.len() < CHUNK_BYTES + 1000);
    let whole = export(FileFormat::Json, &acl);
    assert!(whole.starts_with(&first) && whole.len() > first.len());
    let again = self::acl(FileFormat::Json, &whole);
    assert_eq!(
        export(FileFormat::Csv, &again),
        export(FileFormat::Csv, &acl)
    );
}

#[test]
fn files_from_other_tools_are_parsed() {
    // Spreadsheet exports with other columns, JSON Lines, and a single multi-line object.
    for (format, text) in [
        (
            FileFormat::Csv,
            "\u{feff}topic,action,permission,username\r\n\r\na,publish,allow,u\r\nb,sub,deny,u\r\n",
        ),
        (
            FileFormat::Csv,
            "ACL\rUser Name;Topic;Action;Permission;Notes\ru;a;Publish;ALLOW;x\r;;;;\ru;b;sub;deny;\r",
        ),
        (
            FileFormat::Json,
            "{\"username\": \"u\", \"rules\": [{\"topic\": \"a\", \"action\": \"publish\", \"permission\": \"allow\"}]}\n\
             {\"username\": \"u\", \"rules\": [{\"topic\": \"b\", \"action\": \"sub\", \"permission\": \"deny\"}]}\n",
        ),
        (
            FileFormat::Json,
            "{\n\"username\": \"u\",\n\"rules\": [\n{\"topic\": \"a\", \"action\": \"publish\", \"permission\": \"allow\"},\n\
             {\"topic\": \"b\", \"action\": \"sub\", \"permission\": \"deny\"}]\n}",
        ),
    ] {
        let lists = read(format, text).expect(text);
        assert_eq!(
            lines(&lists),
            ["allow user u publish a", "deny user u subscribe b"]
        );
    }
}

#[test]
fn errors_name_the_line_and_field() {
    let head = "username,clientid,permission,action,topic,qos,ipaddr\n";
    for (rows, expected) in [
        (
            "u,,allow,all,a,,\nu,,yes,all,a,,\n",
            "line 3: `permission` must be",
        ),
        ("u,,allow,all,a,3,\n", "line 2: `qos` must be"),
        ("\nu,,allow,all,a,x,\n", "line 3: `qos`: `x`"),
        (
            "u,,allow,all,a,,home\n",
            "line 2: `ipaddr`: `home` is neither",
        ),
        ("u,,allow,all,,,\n", "line 2: the topic `` "),
        (
            "u,c,allow,all,a,,\n",
            "line 2: give either `clientid` or `username`",
        ),
        (
            "u,,allow,all,a,\n",
            "line 2: there are 6 values for 7 columns",
        ),
        ("u,,allow,all,\"a,,\n", "line 2: a quote is not closed"),
    ] {
        let problem = read(FileFormat::Csv, &format!("{head}{rows}")).expect_err(rows);
        assert!(problem.starts_with(expected), "{problem}");
    }
    for (head, expected) in [
        (
            "",
            "line 1: no header row found; the columns are clientid, username",
        ),
        (
            "\ntopic,ip",
            "line 2: unknown column `ip`, did you mean `ipaddr`?",
        ),
        (
            "用户名,permission,action,topic",
            "line 1: unknown column `用户名`: without it",
        ),
        (
            "id,permission,action,topic",
            "line 1: unknown column `id`: without it",
        ),
        (
            "username,device,permission,action,topic",
            "line 1: unknown column `device`: it may be a condition",
        ),
        ("topic,permission", "line 1: there is no column `action`"),
        (
            "topic,permission,action,qos,qos",
            "line 1: the column `qos` occurs twice",
        ),
    ] {
        let problem = read(FileFormat::Csv, head).expect_err(head);
        assert!(problem.starts_with(expected), "{problem}");
    }
}

#[test]
fn errors_in_json_name_the_line_and_field() {
    let rule = r#"{"topic": "a", "permission": "allow", "action": "all"}"#;
    for (text, expected) in [
        (
            format!("[\n{{\"rules\": [{rule},\n{{\"topic\": \"a\"}}]}}]"),
            "line 3: `permission` must be",
        ),
        (
            format!("[\n{{\"rules\": [\n{rule}],\n\"user\": 1}}]"),
            "line 4: unknown field `user`",
        ),
        (
            format!("{{\"rules\": [{rule}]}}\n{{\"username\": \"\", \"rules\": []}}"),
            "line 2: `username` is empty",
        ),
        (
            format!("[\n{{\"username\": null, \"rules\": [{rule}]}}]"),
            "line 2: `username` or `clientid` is null",
        ),
        ("[\n{}\n]".to_owned(), "line 2: missing field `rules`"),
        ("[\n{},\n".to_owned(), "line 3: EOF while parsing"),
    ] {
        let problem = read(FileFormat::Json, &text).expect_err(&text);
        assert!(problem.starts_with(expected), "{problem}");
    }
}

#[test]
fn an_empty_name_in_the_only_owner_column_gets_a_warning() {
    let text = "username,permission,action,topic\nu,allow,all,a\n,allow,all,b\n";
    let warnings = super::read(FileFormat::Csv, text, &mut |_| Ok(())).expect("valid");
    let expected = "line 3: the name is empty, so this rule is for all clients";
    assert_eq!(warnings, [expected]);
}

#[test]
fn errors_and_rules_are_bounded() {
    let head = "permission,action,topic,clientid_re\n";
    let many = head.to_owned() + &"x\n".repeat(100);
    let problem = read(FileFormat::Csv, &many).expect_err("no rules");
    assert_eq!(problem.matches("; ").count(), ERRORS_MAX - 1);
    let large = head.to_owned() + &"allow,all,a,\n".repeat(100);
    let refused = super::read(FileFormat::Csv, &large, &mut |_| Err("full".to_owned()));
    assert_eq!(refused, Err("full".to_owned()));
}
