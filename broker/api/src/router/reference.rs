//! The description of the API as a page for people. It is made whole here, so a browser runs nothing for it.

use core::fmt::Write as _;
use std::collections::BTreeMap;

use serde_json::Value;

/// What a browser is told of the page.
pub(crate) const HEADERS: [(&str, &str); 2] = [
    ("content-type", "text/html; charset=utf-8"),
    (
        "content-security-policy",
        "default-src 'none'; style-src 'unsafe-inline'",
    ),
];

const STYLE: &str = include_str!("reference.css");

/// What stands before the name of a form that the document describes once.
const FORMS: &str = "#/components/schemas/";

/// Everything that an `OpenAPI` document says, as HTML.
pub(crate) fn page(document: &Value) -> String {
    let mut subjects = BTreeMap::<&str, String>::new();
    for (path, methods) in fields(&document["paths"]) {
        for (method, operation) in fields(methods) {
            let subject = operation["tags"][0].as_str().unwrap_or("Others");
            let text = subjects.entry(subject).or_default();
            describe(text, method, path, operation);
        }
    }
    let (title, base) = (&document["info"]["title"], &document["servers"][0]["url"]);
    let (title, base) = (escaped(title), escaped(base));
    let mut page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n<title>{title} API</title>\n\
         <style>\n{STYLE}</style>\n</head>\n<body>\n<h1>{title} API</h1>\n<p>{} Version {}. All paths are below \
         <code>{base}</code>; for programs there is <a href=\"{base}/openapi.json\">the same as OpenAPI</a>.</p>\n<nav>",
        escaped(&document["info"]["description"]),
        escaped(&document["info"]["version"]),
    );
    for subject in subjects.keys().chain([&"Forms"]) {
        let place = subject.replace(' ', "-");
        add(
            &mut page,
            format_args!("<a href=\"#{place}\">{subject}</a>"),
        );
    }
    page += "</nav>\n";
    for (subject, text) in &subjects {
        let place = subject.replace(' ', "-");
        add(
            &mut page,
            format_args!("<h2 id=\"{place}\">{subject}</h2>\n{text}"),
        );
    }
    page += "<h2 id=\"Forms\">Forms</h2>\n";
    for (name, form) in fields(&document["components"]["schemas"]) {
        add(
            &mut page,
            format_args!("<h3 id=\"form-{name}\">{name}</h3>\n"),
        );
        shape(&mut page, form);
    }
    page + "</body>\n</html>\n"
}

/// Adds to a text, which takes everything.
fn add(text: &mut String, more: core::fmt::Arguments<'_>) {
    _ = text.write_fmt(more);
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// A text of the document as HTML: what stands between backticks is code.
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

fn describe(text: &mut String, method: &str, path: &str, operation: &Value) {
    let method = method.to_uppercase();
    let heading = format_args!("<h3><b>{method}</b> {path}</h3>\n");
    add(text, heading);
    for about in ["summary", "description"] {
        if !operation[about].is_null() {
            add(
                text,
                format_args!(
                    "<p>{}.</p>\n",
                    escaped(&operation[about]).trim_end_matches('.')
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
        add(text, format_args!("<p>Body: {}</p>\n", kind(body)));
    }
    for (status, answer) in fields(&operation["responses"]).filter(|it| it.0 != "default") {
        let about = content(answer).map_or_else(|| escaped(&answer["description"]), kind);
        add(text, format_args!("<p>Response {status}: {about}</p>\n"));
    }
}

/// The form of a body, whatever its media type.
fn content(body: &Value) -> Option<&Value> {
    fields(&body["content"])
        .next()
        .map(|(_, content)| &content["schema"])
}

fn row(text: &mut String, name: &Value, form: &Value, about: &Value) {
    let (name, about) = (escaped(name), escaped(about));
    let line = format_args!(
        "<tr><td><code>{name}</code></td><td>{}</td><td>{about}</td></tr>\n",
        kind(form)
    );
    add(text, line);
}

/// What a form has in it.
fn shape(text: &mut String, form: &Value) {
    if !form["description"].is_null() {
        add(
            text,
            format_args!("<p>{}</p>\n", escaped(&form["description"])),
        );
    }
    let parts: Vec<_> = items(&form["allOf"]).chain(items(&form["oneOf"])).collect();
    if form["properties"].is_object() {
        *text += "<table>\n";
        for (name, field) in fields(&form["properties"]) {
            row(text, &name.as_str().into(), field, &field["description"]);
        }
        *text += "</table>\n";
    } else if parts.iter().any(|part| part["properties"].is_object()) {
        for part in parts {
            shape(text, part);
        }
    } else {
        add(text, format_args!("<p>{}</p>\n", kind(form)));
    }
}

/// A form in a few words.
fn kind(form: &Value) -> String {
    if let Some(name) = form["$ref"].as_str().and_then(|it| it.strip_prefix(FORMS)) {
        return format!("<a href=\"#form-{name}\">{name}</a>");
    }
    if form["enum"].is_array() {
        let words = items(&form["enum"]).map(|word| format!("<code>{}</code>", escaped(word)));
        return words.collect::<Vec<_>>().join(" or ");
    }
    for (choice, between) in [("oneOf", " or "), ("allOf", " with ")] {
        if form[choice].is_array() {
            let parts = items(&form[choice]).filter(|part| part["type"] != "null");
            return parts.map(kind).collect::<Vec<_>>().join(between);
        }
    }
    let types = items(&form["type"]).chain([&form["type"]]);
    let word = types.filter_map(Value::as_str).find(|word| *word != "null");
    let mut text = match word {
        Some("array") => format!("list of {}", kind(&form["items"])),
        Some("object") if form["additionalProperties"].is_object() => {
            format!("object of {}", kind(&form["additionalProperties"]))
        }
        word => word.unwrap_or("anything").to_owned(),
    };
    for (bound, words) in [
        ("minimum", "from"),
        ("maximum", "to"),
        ("default", "usually"),
    ] {
        // A number that can't be negative needs no word for that.
        if !form[bound].is_null() && form[bound] != 0 {
            add(&mut text, format_args!(" {words} {}", form[bound]));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_names_everything_that_the_document_describes() {
        let document = serde_json::to_value(crate::document()).expect("it is JSON");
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
    fn what_the_document_says_is_text() {
        assert_eq!(
            escaped(&"`a<b>` & \"c\"".into()),
            "<code>a&lt;b></code> &amp; &quot;c&quot;"
        );
        let form = serde_json::json!({"type": ["integer", "null"], "minimum": 0, "maximum": 9, "default": 3});
        assert_eq!(kind(&form), "integer to 9 usually 3");
    }
}
