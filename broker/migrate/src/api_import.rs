//! Copies the data of a running EMQX to a running Skein, through the REST APIs of both.

mod integration;
mod pages;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

pub use self::pages::emqx_rows;
use crate::emqx::expression::unanchored;
use crate::limits::{PAGE_ROWS, PROBLEMS_MAX};
use crate::section::{Fields, text};

const USERS: &str = "/authentication/password_based%3Abuilt_in_database";
const ACL: &str = "/authorization/sources/built_in_database";

const EXPORT_USERS: &str = r#"emqx eval 'F = "/tmp/users.json", ok = file:write_file(F, ""), ok = file:change_mode(F, 8#600), file:write_file(F, emqx_utils_json:encode([#{user_id => U, password_hash => H, salt => S, is_superuser => A} || {user_info, {G, U}, H, S, A} <- ets:tab2list(emqx_authn_mnesia), atom_to_list(G) =:= "mqtt:global"]))'"#;

/// Sends a request below `/api/v5`: `GET` to the path, or `POST` if there is a body. Gives the JSON of the answer.
pub type Request<'a> = &'a mut dyn FnMut(&str, Option<&Value>) -> Result<Value, RequestError>;

/// Why a request has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The server refuses this request. The import goes on.
    #[error("{0}")]
    Refused(String),
    /// The server can't be used at all. The import ends.
    #[error("{0}")]
    Failed(String),
}

/// What became of one kind of data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Items that Skein has accepted.
    pub copied: usize,
    /// Items that Skein has already, or that can't be copied for a reason in the warnings.
    pub skipped: usize,
    /// Items that either broker has refused.
    pub failed: usize,
}

/// What an import has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportReport {
    /// Each kind of data, in the order in which it was copied.
    pub tallies: Vec<(&'static str, Tally)>,
    /// What was left out or changed, and what to do about it.
    pub warnings: Vec<String>,
    /// The first refusals.
    pub errors: Vec<String>,
    /// Why the import ended early.
    pub failure: Option<String>,
}

struct Import<'a, 'b> {
    emqx: Request<'a>,
    skein: Request<'b>,
    report: ImportReport,
    /// Of the current kind.
    tally: Tally,
}

type Step<'a, 'b> = fn(&mut Import<'a, 'b>) -> Result<(), RequestError>;

/// Copies bans, ACL rules, users, retained messages, connectors, actions, sources and rules. Only reads from EMQX.
#[must_use]
pub fn import_from_emqx(emqx: Request<'_>, skein: Request<'_>) -> ImportReport {
    let mut import = Import {
        emqx,
        skein,
        report: ImportReport::default(),
        tally: Tally::default(),
    };
    // Restrictions precede the users.
    let steps: [(_, Step<'_, '_>); 5] = [
        ("bans", Import::bans),
        ("acl_rules", Import::acl_rules),
        ("users", Import::users),
        ("retained_messages", Import::retained),
        ("rules_and_bridges", Import::integration),
    ];
    for (kind, step) in steps {
        match step(&mut import) {
            Ok(()) => {}
            Err(RequestError::Refused(why)) => import.fail(kind, 1, &why),
            Err(RequestError::Failed(why)) => import.report.failure = Some(why),
        }
        let tally = core::mem::take(&mut import.tally);
        import.report.tallies.push((kind, tally));
        if import.report.failure.is_some() {
            break;
        }
    }
    import.report
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn unexpected(path: &str) -> RequestError {
    RequestError::Failed(format!(
        "the answer to GET {path} is not the list that EMQX 5 gives"
    ))
}

/// An object with those of `names` that `row` has.
fn pick(row: &Value, names: &[&str]) -> Value {
    let members = names.iter().filter(|name| !row[**name].is_null());
    members
        .map(|name| ((*name).to_owned(), row[*name].clone()))
        .collect::<Fields>()
        .into()
}

impl Import<'_, '_> {
    fn fail(&mut self, subject: &str, count: usize, why: &str) {
        self.tally.failed += count;
        if self.report.errors.len() < PROBLEMS_MAX {
            self.report.errors.push(format!("{subject}: {why}"));
        }
    }

    /// Sends `count` items to Skein. A refusal is recorded.
    fn send(
        &mut self,
        subject: &str,
        count: usize,
        path: &str,
        body: &Value,
    ) -> Result<(), RequestError> {
        match (self.skein)(path, Some(body)) {
            Ok(_) => self.tally.copied += count,
            Err(RequestError::Refused(why)) => self.fail(subject, count, &why),
            Err(failed) => return Err(failed),
        }
        Ok(())
    }

    /// A list of EMQX without pages, which may be the member `name` of an object.
    fn list(&mut self, path: &str, name: &str) -> Result<Vec<Value>, RequestError> {
        let answer = (self.emqx)(path, None)?;
        let list = answer.get(name).unwrap_or(&answer).as_array().cloned();
        list.ok_or_else(|| unexpected(path))
    }

    fn rows(&mut self, path: &str, key: &[&str]) -> Result<Vec<Value>, RequestError> {
        emqx_rows(self.emqx, path, key, PAGE_ROWS)
    }

    fn bans(&mut self) -> Result<(), RequestError> {
        // One by one, so that a refused ban does not take others with it.
        for row in self.rows("/banned", &["as", "who"])? {
            let mut ban = pick(&row, &["as", "at", "by", "reason", "until", "who"]);
            if text(&ban["as"]).ends_with("_re") {
                ban["who"] = unanchored(&text(&row["who"])).into();
            }
            let subject = format!("ban of {} {}", text(&row["as"]), text(&row["who"]));
            self.send(&subject, 1, "/banned/bulk", &json!([ban]))?;
        }
        Ok(())
    }

    fn acl_rules(&mut self) -> Result<(), RequestError> {
        let is_built_in = |source: &Value| source["type"] == "built_in_database";
        if !self
            .list("/authorization/sources", "sources")?
            .iter()
            .any(is_built_in)
        {
            return Ok(());
        }
        let mut lists = self.rows(&format!("{ACL}/rules/clients"), &["clientid"])?;
        lists.extend(self.rows(&format!("{ACL}/rules/users"), &["username"])?);
        lists.push(json!({"rules": self.list(&format!("{ACL}/rules/all"), "rules")?}));
        let mut count = 0;
        lists.retain_mut(|list| {
            let rules = list["rules"].as_array().into_iter().flatten();
            let rules: Vec<_> = rules.flat_map(acl_rule).collect();
            let is_kept = !rules.is_empty();
            count += rules.len();
            *list = pick(list, &["clientid", "username"]);
            list["rules"] = rules.into();
            is_kept
        });
        if count == 0 {
            return Ok(());
        }
        // All or none: an `allow` must not arrive without the `deny` before it.
        self.send(
            "ACL rules",
            count,
            &format!("{ACL}/import_rules"),
            &lists.into(),
        )
    }

    fn users(&mut self) -> Result<(), RequestError> {
        let mut chain = self.list("/authentication", "data")?;
        chain.retain(|entry| entry["backend"] == "built_in_database");
        if chain.iter().any(|entry| entry["mechanism"] == "scram") {
            let why = "users: those of the SCRAM authenticator can't be copied; add them with `skein users add`";
            self.report.warnings.push(why.to_owned());
        }
        let Some(entry) = chain.iter().find(|it| it["mechanism"] == "password_based") else {
            return Ok(());
        };
        let hash = &entry["password_hash_algorithm"];
        let function = text(&hash["name"]);
        let function = if function == "sha" { "sha1" } else { &function };
        let position = hash["salt_position"].as_str().unwrap_or("prefix");
        // Other hashes describe themselves, or follow Skein's `password_hash_algorithm`.
        let (mut query, mut flags) = (String::new(), String::new());
        if ["md5", "sha1", "sha256", "sha512"].contains(&function) {
            query = format!(
                "?hash_function={function}&salt_position={}",
                encoded(position)
            );
            flags = format!(" --hash-function {function} --salt-position {position}");
        }
        let mut users = self.rows(&format!("{USERS}/users"), &["user_id"])?;
        let all = users.len();
        users.retain(|user| user["password_hash"].is_string());
        self.tally.skipped = all - users.len();
        if self.tally.skipped > 0 {
            self.report.warnings.push(format!(
                "users: EMQX's API does not give out the password hashes of {} users. On a node of EMQX, run\n  \
                 {EXPORT_USERS}\nand then here\n  skein users import /tmp/users.json{flags}",
                self.tally.skipped
            ));
        }
        for chunk in users.chunks(PAGE_ROWS) {
            let fields = ["is_superuser", "password_hash", "salt", "user_id"];
            let body = chunk.iter().map(|user| pick(user, &fields)).collect();
            self.send(
                "users",
                chunk.len(),
                &format!("{USERS}/import_users{query}"),
                &body,
            )?;
        }
        Ok(())
    }

    /// Stores a message without publishing it, so that no rule or subscriber sees it.
    fn store_retained(&mut self, subject: &str, message: &Value) -> Result<(), RequestError> {
        match (self.skein)(
            "/mqtt/retainer/import?overwrite=true",
            Some(&json!([message])),
        ) {
            Ok(result) => match result["failed"][0]["reason"].as_str() {
                Some(why) => self.fail(subject, 1, why),
                None => self.tally.copied += 1,
            },
            Err(RequestError::Refused(why)) => self.fail(subject, 1, &why),
            Err(failed) => return Err(failed),
        }
        Ok(())
    }

    fn retained(&mut self) -> Result<(), RequestError> {
        let rows = self.rows("/mqtt/retainer/messages", &["topic"])?;
        if !rows.is_empty() && (self.skein)("/sources/mqtt:cutover", None).is_ok() {
            // The bridge delivers newer values, which a copy must not replace.
            self.tally.skipped = rows.len();
            let why = "retained messages: skipped, because `skein cutover` copies them";
            self.report.warnings.push(why.to_owned());
            return Ok(());
        }
        for row in rows {
            let topic = text(&row["topic"]);
            if topic.starts_with("$SYS/") {
                self.tally.skipped += 1;
                continue;
            }
            let subject = format!("retained message {topic}");
            match (self.emqx)(&format!("/mqtt/retainer/message/{}", encoded(&topic)), None) {
                Ok(message) if message["payload"].is_string() => {
                    let mut body = pick(&message, &["payload", "qos"]);
                    body["topic"] = topic.into();
                    body["payload_encoding"] = "base64".into();
                    self.store_retained(&subject, &body)?;
                }
                Ok(_) => self.fail(
                    &subject,
                    1,
                    "EMQX's API does not give out a payload of this size",
                ),
                Err(RequestError::Refused(why)) => self.fail(&subject, 1, &why),
                Err(failed) => return Err(failed),
            }
        }
        Ok(())
    }
}

/// One rule for each topic, with its regular expressions converted to match whole names.
fn acl_rule(rule: &Value) -> Vec<Value> {
    let mut fields = rule.as_object().cloned().unwrap_or_default();
    for (_, pattern) in fields.iter_mut().filter(|(name, _)| name.ends_with("_re")) {
        *pattern = unanchored(&text(pattern)).into();
    }
    let topics = rule["topic"].as_array();
    let topics = topics.map_or(core::slice::from_ref(&rule["topic"]), Vec::as_slice);
    let with = |topic: &Value| {
        let mut fields = fields.clone();
        fields.insert("topic".to_owned(), topic.clone());
        fields.into()
    };
    topics.iter().map(with).collect()
}
