//! Line protocol that a message already contains.
//!
//! Messages share a request, so each is parsed strictly: an open quote would swallow the next one's points.

/// A point as it was written.
pub(super) struct Point<'a> {
    /// The measurement, tags and fields.
    pub(super) body: &'a str,
    pub(super) timestamp: Option<i128>,
}

/// The points in `text`, without blank lines and comments.
pub(super) fn points(text: &str) -> Result<Vec<Point<'_>>, String> {
    let (mut points, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let after = if rest.starts_with('#') {
            rest.split_once('\n').map_or("", |(_, after)| after)
        } else {
            let number = points.len() + 1;
            let (point, after) = point(rest)
                .map_err(|part| format!("point {number} is not line protocol: invalid {part}"))?;
            points.push(point);
            after
        };
        rest = after.trim_start();
    }
    Ok(points)
}

/// Whether a field value is a number or a boolean.
pub(super) fn is_constant(value: &str) -> bool {
    let number = value.strip_suffix(['i', 'u']).unwrap_or(value);
    number.parse().is_ok_and(f64::is_finite)
        || ["t", "f", "true", "false"].contains(&value.to_lowercase().as_str())
}

/// The first point and the text after its line, or the part that is invalid.
fn point(text: &str) -> Result<(Point<'_>, &str), &'static str> {
    let mut rest = after_name(text, ' ', "")
        .ok_or("measurement or tags")?
        .trim_start_matches(' ');
    loop {
        rest = after_name(rest, '=', ", \"").ok_or("field key")?;
        rest = after_value(rest).ok_or("field value")?;
        match rest.strip_prefix(',') {
            Some(next) => rest = next,
            None => break,
        }
    }
    let body = &text[..text.len() - rest.len()];
    let (time, rest) = rest.split_once('\n').unwrap_or((rest, ""));
    let timestamp = match time.trim() {
        "" => None,
        digits if time.starts_with(' ') => Some(digits.parse().map_err(|_| "timestamp")?),
        _ => return Err("field value"),
    };
    Ok((Point { body, timestamp }, rest))
}

/// The text after a name and the unescaped `end` that follows it.
fn after_name<'a>(text: &'a str, end: char, forbidden: &str) -> Option<&'a str> {
    let mut backslashes = 0_usize;
    for (at, c) in text.char_indices() {
        // The versions of the server disagree on what several backslashes escape.
        if c.is_control() || backslashes > 1 && ",= \"".contains(c) {
            return None;
        }
        if backslashes == 0 && (c == end || forbidden.contains(c)) {
            return (c == end && at > 0).then(|| &text[at + 1..]);
        }
        backslashes = if c == '\\' { backslashes + 1 } else { 0 };
    }
    None
}

fn after_value(text: &str) -> Option<&str> {
    let Some(string) = text.strip_prefix('"') else {
        let end = text.find([',', ' ', '\r', '\n']).unwrap_or(text.len());
        return is_constant(&text[..end]).then(|| &text[end..]);
    };
    let mut chars = string.chars();
    loop {
        match chars.next()? {
            '"' => return Some(chars.as_str()),
            '\\' => _ = chars.next(),
            _ => {}
        }
    }
}
