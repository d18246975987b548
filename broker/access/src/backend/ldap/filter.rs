//! A parser for LDAP search filters (RFC 4515).

/// Maximum nesting depth.
const DEPTH_MAX: usize = 32;

/// An LDAP search filter with unescaped values (RFC 4511 section 4.5.1.7).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LdapFilter {
    /// `&` of one or more filters.
    All(Vec<Self>),
    /// `|` of one or more filters.
    Any(Vec<Self>),
    /// A comparison of an attribute with a value.
    Comparison(String, Comparison, String),
    /// An extensible match.
    Extensible {
        /// The attribute; `None` for all that support the matching rule.
        attribute: Option<String>,
        /// The matching rule; `None` for the attribute's equality rule.
        rule: Option<String>,
        /// The assertion value.
        value: String,
        /// Whether the attributes in the entry's DN are matched too.
        is_dn_included: bool,
    },
    /// `!` of a filter.
    Not(Box<Self>),
    /// A substring match.
    Substrings {
        /// The attribute.
        attribute: String,
        /// The required prefix.
        first: Option<String>,
        /// Non-empty substrings that must occur in this order.
        middle: Vec<String>,
        /// The required suffix.
        last: Option<String>,
    },
    /// The attribute is present.
    Present(String),
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `=`.
    Equal,
    /// `>=`.
    Greater,
    /// `<=`.
    Less,
    /// `~=`.
    Approximate,
}

impl LdapFilter {
    /// Parses a filter, ignoring spaces between subfilters. `None` if it is malformed or a value is
    /// not UTF-8.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut rest = text;
        let filter = filter(&mut rest, DEPTH_MAX)?;
        rest.trim().is_empty().then_some(filter)
    }
}

/// Consumes one parenthesized filter from `rest`.
fn filter(rest: &mut &str, depth: usize) -> Option<LdapFilter> {
    let depth = depth.checked_sub(1)?;
    *rest = rest.trim_start().strip_prefix('(')?.trim_start();
    let Some(operator) = rest
        .chars()
        .next()
        .filter(|operator| "&|!".contains(*operator))
    else {
        // A `)` inside a value is escaped, so the first one ends the item.
        let (text, after) = rest.split_once(')')?;
        *rest = after;
        return item(text);
    };
    *rest = &rest[1..];
    let mut filters = vec![filter(rest, depth)?];
    loop {
        *rest = rest.trim_start();
        if let Some(after) = rest.strip_prefix(')') {
            *rest = after;
            break;
        }
        filters.push(filter(rest, depth)?);
    }
    match operator {
        '&' => Some(LdapFilter::All(filters)),
        '|' => Some(LdapFilter::Any(filters)),
        _ if filters.len() == 1 => Some(LdapFilter::Not(Box::new(filters.remove(0)))),
        _ => None,
    }
}

/// Parses a filter without subfilters, given without its parentheses.
fn item(text: &str) -> Option<LdapFilter> {
    let (name, value) = text.split_once('=')?;
    if let Some(name) = name.strip_suffix(':') {
        return extensible(name, value);
    }
    for (operator, comparison) in [
        ('>', Comparison::Greater),
        ('<', Comparison::Less),
        ('~', Comparison::Approximate),
    ] {
        if let Some(name) = name.strip_suffix(operator) {
            return Some(LdapFilter::Comparison(
                attribute(name)?,
                comparison,
                unescape(value)?,
            ));
        }
    }
    let attribute = attribute(name)?;
    if value == "*" {
        return Some(LdapFilter::Present(attribute));
    }
    let mut parts: Vec<_> = value.split('*').map(unescape).collect::<Option<_>>()?;
    let last = parts.pop()?;
    if parts.is_empty() {
        return Some(LdapFilter::Comparison(attribute, Comparison::Equal, last));
    }
    let non_empty = |part: &String| !part.is_empty();
    let first = Some(parts.remove(0)).filter(non_empty);
    parts
        .iter()
        .all(non_empty)
        .then_some(LdapFilter::Substrings {
            attribute,
            first,
            middle: parts,
            last: Some(last).filter(non_empty),
        })
}

/// Parses `attribute:dn:rule`. `dn` is optional, as is either the attribute or the rule.
fn extensible(name: &str, value: &str) -> Option<LdapFilter> {
    let mut parts = name.split(':').peekable();
    let optional = |text: &str| match text {
        "" => Some(None),
        text => attribute(text).map(Some),
    };
    let attribute = optional(parts.next()?)?;
    let is_dn_included = parts.next_if_eq(&"dn").is_some();
    let rule = optional(parts.next().unwrap_or_default())?;
    let is_complete = parts.next().is_none() && (attribute.is_some() || rule.is_some());
    let value = unescape(value)?;
    is_complete.then_some(LdapFilter::Extensible {
        attribute,
        rule,
        value,
        is_dn_included,
    })
}

/// Validates an attribute description: a name or OID, with options after semicolons.
fn attribute(text: &str) -> Option<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.;".contains(&byte);
    let is_name = !text.is_empty() && text.bytes().all(is_allowed);
    is_name.then(|| text.to_owned())
}

/// Decodes the hex escapes in a value, such as `\2a` for `*`.
fn unescape(text: &str) -> Option<String> {
    let mut parts = text.split('\\');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        let is_number = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        bytes.push(u8::from_str_radix(digits, 16).ok().filter(|_| is_number)?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    let has_unescaped = text.contains(['(', '*', '\0']);
    String::from_utf8(bytes).ok().filter(|_| !has_unescaped)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn equal(name: &str, value: &str) -> LdapFilter {
        LdapFilter::Comparison(name.to_owned(), Comparison::Equal, value.to_owned())
    }

    fn parts(first: Option<&str>, middle: &[&str], last: Option<&str>) -> LdapFilter {
        LdapFilter::Substrings {
            attribute: "cn".to_owned(),
            first: first.map(ToOwned::to_owned),
            middle: middle.iter().map(|part| (*part).to_owned()).collect(),
            last: last.map(ToOwned::to_owned),
        }
    }

    fn matches(attribute: Option<&str>, rule: Option<&str>, is_dn_included: bool) -> LdapFilter {
        LdapFilter::Extensible {
            attribute: attribute.map(ToOwned::to_owned),
            rule: rule.map(ToOwned::to_owned),
            value: "a=b".to_owned(),
            is_dn_included,
        }
    }

    /// The examples of RFC 4515 section 4, and an Active Directory query.
    #[test]
    fn filters_mean_what_the_standard_says() {
        let not = |filter| LdapFilter::Not(Box::new(filter));
        for (text, expected) in [
            ("(cn=Babs Jensen)", equal("cn", "Babs Jensen")),
            ("(!(cn=Tim Howes))", not(equal("cn", "Tim Howes"))),
            (
                " ( & (objectClass=Person) (|(sn=a)(!(sn=b)) ) ) ",
                LdapFilter::All(vec![
                    equal("objectClass", "Person"),
                    LdapFilter::Any(vec![equal("sn", "a"), not(equal("sn", "b"))]),
                ]),
            ),
            (
                "(cn=univ*of*mich*)",
                parts(Some("univ"), &["of", "mich"], None),
            ),
            ("(cn=*\\2a*)", parts(None, &["*"], None)),
            ("(cn=*x)", parts(None, &[], Some("x"))),
            ("(seeAlso=)", equal("seeAlso", "")),
            ("(seeAlso=*)", LdapFilter::Present("seeAlso".to_owned())),
            (
                "(o=Parens R Us \\28for all\\29)",
                equal("o", "Parens R Us (for all)"),
            ),
            ("(sn=Lu\\c4\\8di\\C4\\87)", equal("sn", "Lu\u{10d}i\u{107}")),
            ("(cn;lang-de=x=y)", equal("cn;lang-de", "x=y")),
            (
                "(age>=7)",
                LdapFilter::Comparison("age".to_owned(), Comparison::Greater, "7".to_owned()),
            ),
            (
                "(age<=7)",
                LdapFilter::Comparison("age".to_owned(), Comparison::Less, "7".to_owned()),
            ),
            (
                "(cn~=x)",
                LdapFilter::Comparison("cn".to_owned(), Comparison::Approximate, "x".to_owned()),
            ),
            (
                "(cn:caseExactMatch:=a=b)",
                matches(Some("cn"), Some("caseExactMatch"), false),
            ),
            (
                "(memberOf:1.2.840.113556.1.4.1941:=a=b)",
                matches(Some("memberOf"), Some("1.2.840.113556.1.4.1941"), false),
            ),
            ("(cn:=a=b)", matches(Some("cn"), None, false)),
            ("(o:dn:=a=b)", matches(Some("o"), None, true)),
            ("(:dn:2.4.6:=a=b)", matches(None, Some("2.4.6"), true)),
        ] {
            assert_eq!(LdapFilter::parse(text), Some(expected), "{text}");
        }
    }

    #[test]
    fn malformed_filters_are_rejected() {
        let deep = [
            "(!".repeat(DEPTH_MAX),
            "(a=b)".to_owned(),
            ")".repeat(DEPTH_MAX),
        ]
        .concat();
        for text in [
            "",
            "()",
            "(",
            "a=b",
            "(a=b",
            "(a=b))",
            "(a=b)(c=d)",
            "(=b)",
            "(a)",
            "(a b=c)",
            "(&)",
            "(!(a=b)(c=d))",
            "(a=(b)",
            "(a=b\\)",
            "(a=\\2)",
            "(a=\\2x)",
            "(a=\\+2)",
            "(a=\\ff)",
            "(a=x**y)",
            "(a=**)",
            "(a>=*)",
            "(:=b)",
            "(a:b:c:=d)",
            "(a:dn:b:c:=d)",
            "(\\2a=b)",
            &deep,
        ] {
            assert_eq!(LdapFilter::parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn an_escaped_name_parses_as_one_value(name in any::<String>()) {
            let mut text = "(&(uid=".to_owned();
            super::super::escape(&name, &mut text);
            text.push_str(")(a=b))");
            let expected = LdapFilter::All(vec![equal("uid", &name), equal("a", "b")]);
            prop_assert_eq!(LdapFilter::parse(&text), Some(expected));
        }

        #[test]
        fn parsing_never_panics(text in "[(&|!)a=*:~<>\\\\2\u{fc} ]{0,40}") {
            _ = LdapFilter::parse(&text);
        }
    }
}
