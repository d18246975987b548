//! The API reference as an HTML page. It is rendered on the server and needs no scripts.

use core::fmt::Write as _;
use std::collections::BTreeMap;

use serde_json::Value;

/// The response headers of the page.
pub(crate) const HEADERS: [(&str, &str); 2] = [
    ("content-type", "text/html; charset=utf-8"),
    (
        "content-security-policy",
        "default-src 'none'; style-src 'unsafe-inline'",
    ),
];

const STYLE: &str = include_str!("reference.css");

/// The prefix of a reference to a named schema.
const SCHEMA_PREFIX: &str = "#/components/schemas/";

/// Renders an `OpenAPI` document as HTML. The page is public, so it omits the version.
pub(crate) fn page(document: &Value) -> String {
    let mut sections = BTreeMap::<&str, String>::new();
    for (path, methods) in fields(&document["paths"]) {
        for (method, operation) in fields(methods) {
            let tag = operation["tags"][0].as_str().unwrap_or("Others");
            let text = sections.entry(tag).or_default();
            render_operation(text, method, path, operation);
        }
    }
    let (title, base) = (&document["info"]["title"], &document["servers"][0]["url"]);
    let (title, base) = (escaped(title), escaped(base));
    let mut page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n<title>{title} API</title>\n\
         <style>\n{STYLE}</style>\n</head>\n<body>\n<h1>{title} API</h1>\n<p>{} All paths are below \
         <code>{base}</code>; for programs there is <a href=\"{base}/openapi.json\">the same as OpenAPI</a>, which needs an API key.</p>\n<nav>",
        escaped(&document["info"]["description"]),
    );
    for tag in sections.keys().chain([&"Forms"]) {
        let anchor = tag.replace(' ', "-");
        add(&mut page, format_args!("<a href=\"#{anchor}\">{tag}</a>"));
    }
    page += "</nav>\n";
    for (tag, text) in &sections {
        let anchor = tag.replace(' ', "-");
        add(
            &mut page,
            format_args!("<h2 id=\"{anchor}\">{tag}</h2>\n{text}"),
        );
    }
    page += "<h2 id=\"Forms\">Forms</h2>\n";
    for (name, schema) in fields(&document["components"]["schemas"]) {
        add(
            &mut page,
            format_args!("<h3 id=\"form-{name}\">{name}</h3>\n"),
        );
        render_schema(&mut page, schema);
    }
    page + "</body>\n</html>\n"
}

/// Appends formatted text. Writing to a `String` can't fail.
fn add(text: &mut String, more: core::fmt::Arguments<'_>) {
    _ = text.write_fmt(more);
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Escapes a string for HTML, and turns backticks into `<code>` elements.
fn escaped(text: &Value) -> String {
    let text = text.as_str().unwrap_or_default();
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    let mut parts = text.replace('"', "&quot;");
    while let Some(at) = parts.find('`') {
        let is_open = parts.matches("<code>").count() > parts.matches("</code>").count();
        parts.replace_range(at..=at, if is_open { "</code>" } else { "<code>" });
    }
    parts
}

fn render_operation(text: &mut String, method: &str, path: &str, operation: &Value) {
    let method = method.to_uppercase();
    let heading = format_args!("<h3><b>{method}</b> {path}</h3>\n");
    add(text, heading);
    for description in ["summary", "description"] {
        if !operation[description].is_null() {
            add(
                text,
                format_args!(
                    "<p>{}.</p>\n",
                    escaped(&operation[description]).trim_end_matches('.')
                ),
            );
        }
    }
    let scope = &operation["security"][0]["api_key"][0];
    if !scope.is_null() {
        add(text, format_args!("<p>Scope: {}</p>\n", escaped(scope)));
    }
    let parameters: Vec<_> = items(&operation["parameters"]).collect();
    if !parameters.is_empty() {
        *text += "<table>\n";
        for parameter in parameters {
            row(
                text,
                &parameter["name"],
                &parameter["schema"],
                &parameter["description"],
            );
        }
        *text += "</table>\n";
    }
    let body = content(&operation["requestBody"]);
    if let Some(body) = body {
        add(text, format_args!("<p>Body: {}</p>\n", type_summary(body)));
    }
    for (status, response) in fields(&operation["responses"]).filter(|it| it.0 != "default") {
        let description =
            content(response).map_or_else(|| escaped(&response["description"]), type_summary);
        add(
            text,
            format_args!("<p>Response {status}: {description}</p>\n"),
        );
    }
}

/// The schema of a body's first media type.
fn content(body: &Value) -> Option<&Value> {
    fields(&body["content"])
        .next()
        .map(|(_, content)| &content["schema"])
}

fn row(text: &mut String, name: &Value, schema: &Value, description: &Value) {
    let (name, description) = (escaped(name), escaped(description));
    let line = format_args!(
        "<tr><td><code>{name}</code></td><td>{}</td><td>{description}</td></tr>\n",
        type_summary(schema)
    );
    add(text, line);
}

/// Renders the description and fields of a schema.
fn render_schema(text: &mut String, schema: &Value) {
    if !schema["description"].is_null() {
        add(
            text,
            format_args!("<p>{}</p>\n", escaped(&schema["description"])),
        );
    }
    let parts: Vec<_> = items(&schema["allOf"])
        .chain(items(&schema["oneOf"]))
        .collect();
    if schema["properties"].is_object() {
        *text += "<table>\n";
        for (name, field) in fields(&schema["properties"]) {
            row(text, &name.as_str().into(), field, &field["description"]);
        }
        *text += "</table>\n";
    } else if parts.iter().any(|part| part["properties"].is_object()) {
        for part in parts {
            render_schema(text, part);
        }
    } else {
        add(text, format_args!("<p>{}</p>\n", type_summary(schema)));
    }
}

/// A short description of a schema's type.
fn type_summary(schema: &Value) -> String {
    if let Some(name) = schema["$ref"]
        .as_str()
        .and_then(|it| it.strip_prefix(SCHEMA_PREFIX))
    {
        return format!("<a href=\"#form-{name}\">{name}</a>");
    }
    if schema["enum"].is_array() {
        let words = items(&schema["enum"]).map(|word| format!("<code>{}</code>", escaped(word)));
        return words.collect::<Vec<_>>().join(" or ");
    }
    for (choice, separator) in [("oneOf", " or "), ("allOf", " with ")] {
        if schema[choice].is_array() {
            let parts = items(&schema[choice]).filter(|part| part["type"] != "null");
            return parts.map(type_summary).collect::<Vec<_>>().join(separator);
        }
    }
    let types = items(&schema["type"]).chain([&schema["type"]]);
    let word = types.filter_map(Value::as_str).find(|word| *word != "null");
    let mut text = match word {
        Some("array") => format!("list of {}", type_summary(&schema["items"])),
        Some("object") if schema["additionalProperties"].is_object() => {
            format!(
                "object of {}",
                type_summary(&schema["additionalProperties"])
            )
        }
        word => word.unwrap_or("anything").to_owned(),
    };
    for (bound, words) in [
        ("minimum", "from"),
        ("maximum", "to"),
        ("default", "usually"),
    ] {
        // Omit the minimum of unsigned numbers.
        if !schema[bound].is_null() && schema[bound] != 0 {
            add(&mut text, format_args!(" {words} {}", schema[bound]));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_names_everything_that_the_document_describes() {
        // Another test compares this file with the code. Calling that code would compile every handler again.
        let document: Value = serde_json::from_str(include_str!("../../openapi.json")).unwrap();
        let page = page(&document);
        for (path, methods) in fields(&document["paths"]) {
            for (method, _) in fields(methods) {
                let heading = format!("<b>{}</b> {path}</h3>", method.to_uppercase());
                assert!(page.contains(&heading), "{heading}");
            }
        }
        for (name, _) in fields(&document["components"]["schemas"]) {
            assert!(page.contains(&format!("id=\"form-{name}\"")), "{name}");
        }
        let links = page
            .split("href=\"#")
            .skip(1)
            .filter_map(|it| it.split('"').next());
        for link in links {
            assert!(
                page.contains(&format!("id=\"{link}\"")),
                "{link} leads nowhere"
            );
        }
        assert!(!page.contains('`') && page.contains("<td><code>like_clientid</code></td>"));
    }

    #[test]
    fn descriptions_are_escaped_and_schemas_summarized() {
        assert_eq!(
            escaped(&"`a<b>` & \"c\"".into()),
            "<code>a&lt;b></code> &amp; &quot;c&quot;"
        );
        let schema = serde_json::json!({"type": ["integer", "null"], "minimum": 0, "maximum": 9, "default": 3});
        assert_eq!(type_summary(&schema), "integer to 9 usually 3");
    }
}
