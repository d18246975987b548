//! Tables in every shape give the same rows, and what is ambiguous is reported.

use super::*;

const COLUMNS: [Column; 4] = [
    Column::new("user_id", Cells::Text).or(&["username"]),
    Column::new("topic", Cells::Text),
    Column::new("action", Cells::Keyword),
    Column::new("password", Cells::Password),
];

/// The rows as `line: user_id|topic|action` or as their errors, and the warnings.
fn read(text: &str) -> (Vec<String>, Vec<String>) {
    let mut table = match Table::open(text, &COLUMNS, &["user_id"]) {
        Ok(table) => table,
        Err(error) => return (vec![error.to_string()], Vec::new()),
    };
    let rows = table.by_ref().map(|row| match row {
        Ok(row) => {
            let values = ["user_id", "topic", "action"].map(|name| row.value(name));
            format!("{}: {}", row.line, values.join("|"))
        }
        Err(error) => error.to_string(),
    });
    let rows = rows.collect();
    let warnings = table.into_warnings();
    (rows, warnings.iter().map(ToString::to_string).collect())
}

#[test]
fn every_shape_gives_the_same_row() {
    for (text, line) in [
        ("user_id,topic,action\na,b;c,all", 2),
        ("user_id;topic;action\r\na;\"b;c\";all\r\n", 2),
        ("user_id\ttopic\taction\na\tb;c\tall\n", 2),
        ("\"User ID\",TOPIC,Action\na,b;c, ALL \n", 2),
        ("action,username,topic\nall,a,b;c\n", 2),
        ("user_id, topic, action \na, b;c , all \n", 2),
        ("user_id,topic,action,\na,b;c,all,,\n", 2),
        (
            "sep=,\nExport of May,,\n\nuser_id,topic,action\na,b;c,all",
            5,
        ),
        ("user_id,topic,action\n,,\n\n \n# note\na,b;c,all\n,\n", 6),
        ("user_id,topic,action\nuser_id,topic,action\na,b;c,all", 3),
    ] {
        let expected = vec![format!("{line}: a|b;c|all")];
        assert_eq!(read(text), (expected, Vec::new()), "{text}");
    }
}

#[test]
fn ignored_or_suspicious_input_gets_a_warning() {
    let (rows, warnings) = read("x,y,z\nuser_id,notes,topic\na,n, b\nc,n,d \ne,n,\"f \"");
    assert_eq!(rows, ["3: a| b|", "4: c|d |", "5: e|f |"]);
    let space = "`topic` starts or ends with a space, which is kept: remove it, or quote the value";
    let expected = [
        "line 1: this row is above the header and is ignored",
        "line 2: the unknown column `notes` is ignored",
        &format!("line 3: {space}"),
        &format!("line 4: {space}"),
    ];
    assert_eq!(warnings, expected);
    let (_, many) = read(&format!("user_id,topic\n{}", "a, b\n".repeat(200)));
    assert_eq!(many.len(), WARNINGS_MAX + 1);
}

#[test]
fn an_unusable_header_is_refused() {
    for (text, expected) in [
        ("a,b\nc,d", "line 1: no header row found; the columns are "),
        ("topic,action", "line 1: there is no column `user_id`"),
        (
            "\nuser_id,UserName",
            "line 2: the column `user_id` occurs twice",
        ),
        (
            "user,topic",
            "line 1: unknown column `user`, did you mean `user_id`?",
        ),
        (
            "user_id,topci",
            "line 1: unknown column `topci`, did you mean `topic`?",
        ),
    ] {
        let (rows, _) = read(text);
        assert!(rows[0].starts_with(expected), "{rows:?}");
    }
}

#[test]
fn quotes_must_enclose_a_whole_value() {
    for wrong in [
        "x,a\"b",
        "x,\"a\"b",
        "x,\"a\ny,b",
        "a, \"b\"",
        "\"a\" ,b",
        "x,\"\"\"",
    ] {
        let (rows, _) = read(&format!("user_id,topic\n{wrong}"));
        assert!(
            rows[0].starts_with("line 2: ") && rows[0].contains("quote"),
            "{rows:?}"
        );
    }
}

#[test]
fn values_round_trip() {
    for (value, cell) in [
        ("a", "a"),
        ("", ""),
        ("b,c", "\"b,c\""),
        ("\"", "\"\"\"\""),
        ("d\"\"e,", "\"d\"\"\"\"e,\""),
        (" f ", "\" f \""),
        ("g\r\nh", "\"g\r\nh\""),
        ("'i", "'i"),
        ("j;=1", "\"j;=1\""),
        ("=1+1", "'=1+1"),
        ("+/status", "'+/status"),
        ("-1", "'-1"),
        ("@SUM(1)", "'@SUM(1)"),
        (" =1", "' =1"),
        ("'=1", "''=1"),
    ] {
        let record = table_record(&["a", value]);
        assert_eq!(record, format!("a,{cell}"));
        let expected = (vec![format!("2: a|{value}|")], Vec::new());
        assert_eq!(read(&format!("user_id,topic\n{record}\n")), expected);
    }
}

#[test]
fn a_password_keeps_its_apostrophe() {
    let mut table = Table::open("user_id,password\na,'=x", &COLUMNS, &[]).expect("valid");
    let row = table.next().expect("a row").expect("valid");
    assert_eq!(row.value("password"), "'=x");
}
