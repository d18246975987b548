//! Compares the placeholders of a rule's actions with what the rule selects, and previews their values.

use std::collections::BTreeSet;

use broker_connectors::Role;
use broker_connectors::setting::{Piece, Templated};
use serde_json::{Map, Value, json};
use shard_rules::{Output, RepublishSettings, Rule};

use crate::definition::{Action, compile_actions};
use crate::warnings::unselected_warning;
use crate::{Catalog, ManagedRule, TestError};

/// Settings for which a missing field has a meaning: the default value, or no property.
const OPTIONAL: [&str; 5] = [
    "mqtt_properties",
    "qos",
    "retain",
    "timestamp",
    "user_properties",
];

/// What the placeholders of one action yield for an output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionPreview {
    /// `type:name`, or the name of a built-in action.
    pub action: String,
    /// The fields that it reads and the statement never selects.
    pub unselected: BTreeSet<String>,
    /// Each placeholder with its value as text; `None` if the output lacks it.
    pub values: Vec<(String, Option<String>)>,
    /// Its SQL statement, with literals in place of the bound parameters.
    pub row: Option<String>,
}

impl ActionPreview {
    /// The warning about [`Self::unselected`], if there are any.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        unselected_warning(&self.action, &self.unselected)
    }
}

/// The templates of one action, each with the name of its setting.
struct Templates {
    action: String,
    settings: Vec<(String, Templated)>,
}

impl Catalog {
    /// Each action of `rule` with the fields that it reads and the rule never selects.
    pub(crate) fn unselected_fields(
        &self,
        rule: &ManagedRule,
    ) -> impl Iterator<Item = (String, BTreeSet<String>)> {
        let actions = rule.actions.iter().zip(&rule.definition.actions);
        let all = actions.filter_map(|(action, written)| self.templates(action, written).ok());
        all.map(|it| (it.action.clone(), it.unselected(&rule.rule)))
    }

    /// Like [`Self::test`], and previews `actions` for the first output. Nothing is sent. It blocks.
    ///
    /// # Errors
    ///
    /// [`TestError`].
    pub fn preview(
        &self,
        sql: &str,
        context: Map<String, Value>,
        actions: &[Value],
    ) -> Result<Vec<ActionPreview>, TestError> {
        let compiled = compile_actions(actions).map_err(TestError::Invalid)?;
        self.with_sample(sql, context, |evaluation, rule| {
            let mut outputs = evaluation
                .run(rule)
                .map_err(|error| TestError::Invalid(error.to_string()))?;
            let output = outputs.next().ok_or(TestError::NoMatch)?;
            let preview =
                |(action, written)| self.templates(action, written)?.preview(rule, &output);
            let previews = compiled.iter().zip(actions).map(preview);
            previews
                .collect::<Result<_, _>>()
                .map_err(TestError::Invalid)
        })
    }

    fn templates(&self, action: &Action, written: &Value) -> Result<Templates, String> {
        let (action, settings) = match action {
            Action::Bridge(id) => (id.as_str(), self.bridge_settings(id)?),
            Action::BuiltIn(_) => {
                let mut arguments = written["args"].clone();
                if written["function"] == "republish" && arguments["payload"].is_null() {
                    arguments["payload"] = RepublishSettings::default().payload.into();
                }
                (written["function"].as_str().unwrap_or_default(), arguments)
            }
        };
        let mut templates = Templates {
            action: action.to_owned(),
            settings: Vec::new(),
        };
        templates.collect("", &settings);
        Ok(templates)
    }

    /// The settings of the action `id` that can have placeholders, without secrets.
    pub(crate) fn bridge_settings(&self, id: &str) -> Result<Value, String> {
        let written = self
            .plan
            .written(Role::Action, id)
            .ok_or_else(|| format!("there is no action `{id}`"))?;
        let mut settings = vec![written["parameters"].clone()];
        if id.starts_with("s3:") && written["parameters"]["mode"] == "aggregated" {
            // The key of an aggregated object has placeholders of its own.
            settings.clear();
        } else if id.starts_with("http:") {
            let connector = format!("http:{}", written["connector"].as_str().unwrap_or_default());
            let connector = self.plan.written(Role::Connector, &connector);
            settings
                .extend(connector.map(|it| json!({"url": it["url"], "headers": it["headers"]})));
        }
        Ok(broker_config::redacted(&settings.into()))
    }
}

impl Templates {
    fn collect(&mut self, name: &str, value: &Value) {
        match value {
            _ if OPTIONAL.contains(&name) => {}
            Value::Object(fields) => {
                for (name, value) in fields {
                    self.collect(name, value);
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.collect(name, item);
                }
            }
            Value::String(_) => {
                let template = Templated::try_from(value.clone());
                self.settings
                    .extend(template.map(|it| (name.to_owned(), it)));
            }
            Value::Bool(_) | Value::Null | Value::Number(_) => {}
        }
    }

    fn unselected(&self, rule: &Rule) -> BTreeSet<String> {
        let fields = self.settings.iter().flat_map(|it| it.1.template().fields());
        fields
            .filter(|it| !rule.selects(it))
            .map(str::to_owned)
            .collect()
    }

    fn preview(&self, rule: &Rule, output: &Output<'_>) -> Result<ActionPreview, String> {
        let (mut values, mut row) = (Vec::new(), None);
        let mut seen = BTreeSet::new();
        for (name, template) in &self.settings {
            // The statement with a NUL for each placeholder.
            let (mut skeleton, mut literals) = (String::new(), Vec::new());
            for piece in template.pieces() {
                match piece {
                    Piece::Text(text) => skeleton.push_str(&text),
                    Piece::Placeholder(placeholder) => {
                        let (text, literal) = evaluate(&placeholder, output)?;
                        skeleton.push('\0');
                        literals.push(literal);
                        if seen.insert(placeholder.source()) {
                            values.push((placeholder.source(), text));
                        }
                    }
                }
            }
            if name == "sql" {
                // A placeholder in quotes is bound like one without.
                let skeleton = skeleton.replace("'\0'", "\0");
                let literals = literals.iter().map(String::as_str).chain([""]);
                row = Some(
                    skeleton
                        .split('\0')
                        .zip(literals)
                        .flat_map(<[&str; 2]>::from)
                        .collect(),
                );
            }
        }
        Ok(ActionPreview {
            action: self.action.clone(),
            unselected: self.unselected(rule),
            values,
            row,
        })
    }
}

/// The value of a placeholder as text, unless it is missing, and as an SQL literal.
fn evaluate(
    placeholder: &Templated,
    output: &Output<'_>,
) -> Result<(Option<String>, String), String> {
    use shard_rules::Value as Field;
    let value = placeholder
        .template()
        .value(output)
        .map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&placeholder.bytes(output)?).into_owned();
    let literal = match value {
        Field::Undefined | Field::Null => "NULL".to_owned(),
        Field::Bool(_) | Field::Integer(_) | Field::Float(_) => text.clone(),
        Field::String(_) | Field::Array(_) | Field::Map(_) => {
            format!("'{}'", text.replace('\'', "''"))
        }
    };
    Ok((
        (!matches!(value, Field::Undefined)).then_some(text),
        literal,
    ))
}
