//! What is written is read again, and mistakes are told where they are.

use std::collections::BTreeMap;

use super::*;

fn read(form: FileForm, text: &str) -> Result<Vec<OwnRules>, String> {
    super::read(form, text.as_bytes()).map(|(lists, _)| lists)
}

/// All rules as lines of a file with rules, by whose they are.
fn lines(lists: &[OwnRules]) -> Vec<String> {
    let read = lists.iter().map(|own| own.read().expect("valid"));
    let lines =
        read.flat_map(|(scope, name, rules)| rules.iter().map(move |it| it.line(scope, name)));
    lines.collect()
}

fn acl(form: FileForm, text: &str) -> DynamicAcl {
    // Somebody may be there several times.
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for own in read(form, text).expect("valid") {
        let (scope, name, rules) = own.into_list().expect("valid");
        all.entry((scope, name)).or_default().extend(rules);
    }
    let lists = all.into_iter();
    let lists = lists.map(|((scope, name), rules)| (scope, name, rules));
    DynamicAcl::default().changed(lists).expect("there is room")
}

fn written(form: FileForm, acl: &DynamicAcl) -> String {
    let mut file = RulesFile::new(form, acl.clone());
    let parts = core::iter::from_fn(|| Some(file.part()).filter(|part| !part.is_empty()));
    parts.collect()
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
    let acl = acl(FileForm::Json, JSON);
    assert_eq!(written(FileForm::Json, &acl), JSON);
    assert_eq!(written(FileForm::Csv, &acl), CSV);
    assert_eq!(written(FileForm::Csv, &self::acl(FileForm::Csv, CSV)), CSV);
    for form in [FileForm::Csv, FileForm::Json] {
        let nothing = written(form, &DynamicAcl::default());
        assert_eq!(read(form, &nothing), Ok(Vec::new()), "{nothing}");
    }
}

#[test]
fn a_long_file_comes_in_parts() {
    let rows = (0..10_000).map(|number| format!("c{number:05},allow,all,topic/{number}\n"));
    let text = "clientid,permission,action,topic\n".to_owned() + &rows.collect::<String>();
    let acl = acl(FileForm::Csv, &text);
    let mut file = RulesFile::new(FileForm::Json, acl.clone());
    let first = file.part();
    assert!(first.len() >= PART_BYTES && first.len() < PART_BYTES + 1000);
    let whole = written(FileForm::Json, &acl);
    assert!(whole.starts_with(&first) && whole.len() > first.len());
    let again = self::acl(FileForm::Json, &whole);
    assert_eq!(written(FileForm::Csv, &again), written(FileForm::Csv, &acl));
}

#[test]
fn files_of_others_are_read() {
    // Other columns in another order, as spreadsheets write them; an object a line; one alone, over several lines.
    for (form, text) in [
        (
            FileForm::Csv,
            "\u{feff}topic,action,permission,username\r\n\r\na,publish,allow,u\r\nb,sub,deny,u\r\n",
        ),
        (
            FileForm::Csv,
            "ACL\rUser Name;Topic;Action;Permission;Notes\ru;a;Publish;ALLOW;x\r;;;;\ru;b;sub;deny;\r",
        ),
        (
            FileForm::Json,
            "{\"username\": \"u\", \"rules\": [{\"topic\": \"a\", \"action\": \"publish\", \"permission\": \"allow\"}]}\n\
             {\"username\": \"u\", \"rules\": [{\"topic\": \"b\", \"action\": \"sub\", \"permission\": \"deny\"}]}\n",
        ),
        (
            FileForm::Json,
            "{\n\"username\": \"u\",\n\"rules\": [\n{\"topic\": \"a\", \"action\": \"publish\", \"permission\": \"allow\"},\n\
             {\"topic\": \"b\", \"action\": \"sub\", \"permission\": \"deny\"}]\n}",
        ),
    ] {
        let lists = read(form, text).expect(text);
        assert_eq!(
            lines(&lists),
            ["allow user u publish a", "deny user u subscribe b"]
        );
    }
}

#[test]
fn mistakes_are_told_with_line_and_field() {
    let head = "username,clientid,permission,action,topic,qos,ipaddr\n";
    for (rows, told) in [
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
        let problem = read(FileForm::Csv, &format!("{head}{rows}")).expect_err(rows);
        assert!(problem.starts_with(told), "{problem}");
    }
    for (head, told) in [
        (
            "",
            "line 1: no header row found; the columns are clientid, username",
        ),
        (
            "\ntopic,ip",
            "line 2: unknown column `ip`, did you mean `ipaddr`?",
        ),
        ("topic,permission", "line 1: there is no column `action`"),
        (
            "topic,permission,action,qos,qos",
            "line 1: the column `qos` occurs twice",
        ),
    ] {
        let problem = read(FileForm::Csv, head).expect_err(head);
        assert!(problem.starts_with(told), "{problem}");
    }
    let rule = r#"{"topic": "a", "permission": "allow", "action": "all"}"#;
    for (text, told) in [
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
        let problem = read(FileForm::Json, &text).expect_err(&text);
        assert!(problem.starts_with(told), "{problem}");
    }
}

#[test]
fn an_empty_name_in_the_only_owner_column_gets_a_warning() {
    let text = b"username,permission,action,topic\nu,allow,all,a\n,allow,all,b\n";
    let (_, warnings) = super::read(FileForm::Csv, text).expect("valid");
    let expected = "line 3: the name is empty, so this rule is for all clients";
    assert_eq!(warnings, [expected]);
}

#[test]
fn mistakes_and_rules_have_bounds() {
    let head = "permission,action,topic,clientid_re\n";
    let many = head.to_owned() + &"x\n".repeat(100);
    let problem = read(FileForm::Csv, &many).expect_err("no rules");
    assert_eq!(problem.matches("; ").count(), MISTAKES_MAX - 1);
    // Each counts for hundreds of others.
    let large = head.to_owned() + &"allow,all,a,\\w+\n".repeat(100_000);
    let problem = read(FileForm::Csv, &large).expect_err("too much memory");
    assert!(
        problem.contains("the rules would exceed the limit of 500000"),
        "{problem}"
    );
}
