//! Random requests derived from the `OpenAPI` document. `FUZZ_SECONDS=60` extends the run.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use broker_api::document;
use scripts_golden::Random;
use serde_json::{Value, json};

use super::harness::start_with_clients;

/// Valid and invalid names, numbers and times.
const TEXTS: [&str; 20] = [
    "c%2F3",
    "default",
    "tcp:default",
    "a%2F%2B",
    "%23",
    "0",
    "-1",
    "99999999999999999999",
    "1e9",
    "true",
    "",
    "%00",
    "%FF",
    "%F0%9F%98%80",
    "2026-02-28T23:59:59Z",
    "1-2-3",
    "..",
    "password_based:built_in_database",
    "clientid",
    "skein@here",
];

/// A deterministic random number generator.
struct Rng(Random);

impl Rng {
    fn below(&mut self, limit: usize) -> usize {
        self.0.below(limit.max(1))
    }

    fn text(&mut self) -> &'static str {
        TEXTS[self.below(TEXTS.len())]
    }

    /// A value that usually conforms to `schema`.
    fn value(&mut self, document: &Value, schema: &Value, depth: usize) -> Value {
        if depth > 5 || self.below(12) == 0 {
            let others = [
                json!(null),
                json!(-1),
                json!(1e300),
                json!([]),
                json!({}),
                json!("x"),
            ];
            return others[self.below(others.len())].clone();
        }
        if let Some(name) = schema["$ref"].as_str() {
            let name = name.rsplit('/').next().unwrap();
            return self.value(
                document,
                &document["components"]["schemas"][name],
                depth + 1,
            );
        }
        for choice in ["oneOf", "enum", "allOf"] {
            if let Some(parts) = schema[choice].as_array() {
                let part = &parts[self.below(parts.len())];
                let is_word = choice == "enum";
                return if is_word {
                    part.clone()
                } else {
                    self.value(document, part, depth + 1)
                };
            }
        }
        let kind = schema["type"]
            .as_str()
            .or_else(|| schema["type"][0].as_str());
        match kind {
            Some("array") => {
                let items = 0..self.below(4);
                items
                    .map(|_| self.value(document, &schema["items"], depth + 1))
                    .collect()
            }
            Some("boolean") => json!(self.below(2) == 0),
            Some("integer" | "number") => json!([0, 1, 2, 255, 65_536, u64::MAX][self.below(6)]),
            Some("object") => {
                let mut fields = serde_json::Map::new();
                for (name, field) in schema["properties"].as_object().into_iter().flatten() {
                    if self.below(6) > 0 {
                        fields.insert(name.clone(), self.value(document, field, depth + 1));
                    }
                }
                if schema["additionalProperties"].is_object() {
                    let value = self.value(document, &schema["additionalProperties"], depth + 1);
                    fields.insert(self.text().to_owned(), value);
                }
                Value::Object(fields)
            }
            _ => json!(self.text().replace("%2F", "/").replace("%23", "#")),
        }
    }

    /// Fills in random path and query parameters.
    fn path(&mut self, path: &str, operation: &Value) -> String {
        let parts = path.split('/').map(|part| {
            if part.starts_with('{') {
                self.text()
            } else {
                part
            }
        });
        let mut path = parts.collect::<Vec<_>>().join("/");
        let mut separator = '?';
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            if parameter["in"] == "query" && self.below(3) == 0 {
                let name = parameter["name"].as_str().unwrap();
                write!(path, "{separator}{name}={}", self.text()).unwrap();
                separator = '&';
            }
        }
        path
    }
}

#[tokio::test]
#[ignore = "slow: runs in scripts/test --ci"]
async fn random_requests_get_well_formed_responses() {
    let broker = start_with_clients().await;
    let document = serde_json::to_value(document()).unwrap();
    let mut operations = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            // These responses stream until the client disconnects.
            if !path.starts_with("/watch") && path != "/subscribe" {
                operations.push((method.to_uppercase(), path, operation));
            }
        }
    }
    let seconds = std::env::var("FUZZ_SECONDS")
        .ok()
        .and_then(|text| text.parse().ok());
    let (start, duration) = (Instant::now(), Duration::from_secs(seconds.unwrap_or(0)));
    let (mut random, mut sent, mut succeeded) = (Rng(Random::new(1)), 0, 0);
    while sent < operations.len() * 12 || start.elapsed() < duration {
        let (method, path, operation) = &operations[sent % operations.len()];
        let path = random.path(path, operation);
        let content = operation["requestBody"]["content"].as_object();
        let schema = content.and_then(|content| content.values().next());
        let mut body = schema.map_or_else(String::new, |schema| {
            random.value(&document, &schema["schema"], 0).to_string()
        });
        if random.below(10) == 0 {
            body.truncate(body.floor_char_boundary(random.below(body.len())));
        }
        let (status, response) = broker.json(method, &path, &body).await;
        let exchange = format!("{method} {path} {body}: {status} {response}");
        assert!((200..500).contains(&status) || status == 503, "{exchange}");
        if status >= 400 && response != "" {
            assert!(
                response["code"].is_string() && response["message"].is_string(),
                "{exchange}"
            );
        }
        sent += 1;
        succeeded += usize::from(status < 400);
    }
    assert!(succeeded * 10 > sent, "{succeeded} of {sent} had an effect");
    println!("{sent} requests, {succeeded} of them served");
}
