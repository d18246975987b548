//! Copies connectors, actions, sources and rules, translated like those of a file.

use broker_config::REDACTED;
use serde_json::{Value, json};

use super::{Import, RequestError, encoded, pick};
use crate::draft::Draft;
use crate::emqx::integration::{ROLES, translate};
use crate::section::{Section, text};

/// Members of EMQX's answers that are not settings.
const STATE: &str = "actions error name node node_status rules sources status status_reason type";

impl Import<'_, '_> {
    pub(super) fn integration(&mut self) -> Result<(), RequestError> {
        let mut tree = json!({});
        for role in ROLES {
            for mut part in self.list(&format!("/{role}"), "data")? {
                let (kind, name) = (text(&part["type"]), text(&part["name"]));
                if let Some(fields) = part.as_object_mut() {
                    fields.retain(|key, value| {
                        !value.is_null() && !STATE.split(' ').any(|it| it == key)
                    });
                }
                tree[role][kind][name] = part;
            }
        }
        for rule in self.rows("/rules", &["id"])? {
            let settings = pick(&rule, &["actions", "description", "enable", "name", "sql"]);
            tree["rule_engine"]["rules"][text(&rule["id"])] = settings;
        }
        let mut draft = Draft::default();
        translate(
            &mut Section::new("", tree.as_object().cloned().unwrap_or_default()),
            &mut draft,
        );
        self.report
            .warnings
            .extend(draft.notes.iter().map(ToString::to_string));
        for error in &draft.errors {
            self.fail(&error.subject, 1, &error.message);
        }
        let translated = draft.tree();
        for role in ROLES {
            for (kind, named) in translated[role].as_object().into_iter().flatten() {
                for (name, part) in named.as_object().into_iter().flatten() {
                    let mut body = part.clone();
                    body["type"] = kind.as_str().into();
                    body["name"] = name.as_str().into();
                    self.create(role, &format!("{kind}:{name}"), body)?;
                }
            }
        }
        for (id, rule) in translated["rule_engine"]["rules"]
            .as_object()
            .into_iter()
            .flatten()
        {
            let mut body = rule.clone();
            body["id"] = id.as_str().into();
            self.create("rules", id, body)?;
        }
        Ok(())
    }

    /// Creates an item unless Skein has one of its name, such as from `skein config migrate`.
    fn create(&mut self, role: &str, id: &str, mut body: Value) -> Result<(), RequestError> {
        match (self.skein)(&format!("/{role}/{}", encoded(id)), None) {
            Ok(_) => {
                self.tally.skipped += 1;
                return Ok(());
            }
            Err(RequestError::Refused(_)) => {}
            Err(failed) => return Err(failed),
        }
        let (subject, mut hidden) = (format!("{role} {id}"), Vec::new());
        replace_hidden(&mut body, &mut hidden);
        if !hidden.is_empty() {
            body["enable"] = false.into();
            self.report.warnings.push(format!(
                "{subject}: disabled, because EMQX's API hides `{}`; set that with `skein {role} update`, and enable it",
                hidden.join("`, `")
            ));
        }
        self.send(&subject, 1, &format!("/{role}"), &body)
    }
}

/// Puts a placeholder where EMQX has masked a secret, which Skein would refuse, and collects the names.
fn replace_hidden(value: &mut Value, names: &mut Vec<String>) {
    for (name, member) in value.as_object_mut().into_iter().flatten() {
        if *member == REDACTED {
            *member = "unknown".into();
            names.push(name.clone());
        } else {
            replace_hidden(member, names);
        }
    }
}
