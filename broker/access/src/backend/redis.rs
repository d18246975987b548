//! Redis commands. Client input always stays within one argument.

use super::QueryError;
use super::record::{ExactMatch, PatternSize, ReplyError, Row, RowKind, deny_first, topic_rule};
use super::reply::Answer;
use super::template::{Purpose, Template, TemplateValues, Variable};
use crate::credentials::HashSettings;

/// The layout of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Shape {
    /// Values of these fields.
    Fields(Vec<Box<str>>),
    /// Alternating field names and values.
    Pairs,
}

/// A Redis command with placeholders.
#[derive(Clone, Debug)]
pub struct RedisTemplate {
    words: Vec<Template>,
    shape: Shape,
    purpose: Purpose,
    hash: HashSettings,
}

/// A command and how its reply is read.
#[derive(Clone, PartialEq, Eq)]
pub struct RedisRequest {
    /// The command and its arguments.
    pub words: Vec<String>,
    shape: Shape,
    purpose: Purpose,
    hash: HashSettings,
}

/// Fields of a user.
const FIELDS: [&str; 3] = ["password_hash", "salt", "is_superuser"];

impl RedisTemplate {
    /// Parses a command.
    ///
    /// Authentication uses `HMGET user:${username} password_hash salt is_superuser`, `HGET`,
    /// `HGETALL`, or `GET` for the password hash alone. Authorization uses
    /// `HGETALL acl:${username}`, which maps topics to actions.
    ///
    /// # Errors
    ///
    /// [`QueryError::Template`] and [`QueryError::Command`].
    pub fn new(text: &str, purpose: Purpose, hash: HashSettings) -> Result<Self, QueryError> {
        let words: Vec<_> = text.split_whitespace().collect();
        let wrong = || QueryError::Command(text.to_owned());
        let (command, key, fields) = match words[..] {
            [command, key, ref fields @ ..] => (command.to_ascii_uppercase(), key, fields),
            _ => return Err(wrong()),
        };
        let shape = match (purpose, &*command, fields.len()) {
            (_, "HGETALL", 0) => Shape::Pairs,
            (Purpose::Authentication, "GET", 0) => Shape::Fields(vec![FIELDS[0].into()]),
            (Purpose::Authentication, "HGET", 1) | (Purpose::Authentication, "HMGET", 1..) => {
                if !fields.iter().all(|field| FIELDS.contains(field)) {
                    return Err(wrong());
                }
                Shape::Fields(fields.iter().map(|field| (*field).into()).collect())
            }
            _ => return Err(wrong()),
        };
        let words = [&*command, key].into_iter().chain(fields.iter().copied());
        let words = words.map(|word| Template::parse(word, purpose));
        Ok(Self {
            words: words.collect::<Result<_, _>>()?,
            shape,
            purpose,
            hash,
        })
    }

    /// Whether any placeholder satisfies `predicate`.
    pub(super) fn has(&self, predicate: impl Fn(&Variable) -> bool + Copy) -> bool {
        self.words.iter().any(|word| word.has(predicate))
    }

    /// Builds the command; `None` if a placeholder has no value.
    pub(super) fn fill(&self, inputs: &TemplateValues<'_>) -> Option<RedisRequest> {
        let verbatim = |value: &str, text: &mut String| text.push_str(value);
        let words = self.words.iter();
        Some(RedisRequest {
            words: words
                .map(|word| word.fill_required(inputs, verbatim))
                .collect::<Option<_>>()?,
            shape: self.shape.clone(),
            purpose: self.purpose,
            hash: self.hash,
        })
    }
}

impl RedisRequest {
    /// Interprets a reply, flattened to a list of values.
    ///
    /// # Errors
    ///
    /// [`ReplyError`].
    pub fn read(&self, values: Vec<Option<String>>) -> Result<Answer, ReplyError> {
        let row: Row = match &self.shape {
            Shape::Fields(fields) => {
                let pairs = fields.iter().cloned().zip(values);
                pairs
                    .filter_map(|(name, value)| Some((name, value?)))
                    .collect()
            }
            Shape::Pairs => {
                let mut values = values.into_iter().flatten();
                let mut pairs = Vec::new();
                while let (Some(name), Some(value)) = (values.next(), values.next()) {
                    pairs.push((name.into(), value));
                }
                pairs
            }
        };
        match self.purpose {
            Purpose::Authentication => {
                // Redis compares keys exactly, so the names need no further check.
                RowKind::User(self.hash, false).read(&[row], &ExactMatch::default())
            }
            Purpose::Authorization => {
                let mut size = PatternSize::default();
                let all = row.iter().map(|(topic, text)| {
                    let rule = topic_rule(topic, text)?;
                    size.add(&rule).map(|()| vec![rule])
                });
                deny_first(all.collect::<Result<_, _>>()?)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::template::tests::inputs;
    use super::*;
    use crate::acl::Effect;

    fn request(text: &str, purpose: Purpose) -> RedisRequest {
        let template = RedisTemplate::new(text, purpose, HashSettings::default());
        let template = template.expect("valid");
        template.fill(&inputs(Some("a"))).expect("a request")
    }

    #[test]
    fn a_name_stays_within_one_argument() {
        let text = "hmget user:${username}  password_hash is_superuser";
        let purpose = Purpose::Authentication;
        let template = RedisTemplate::new(text, purpose, HashSettings::default()).expect("valid");
        for name in ["alice", "a b\r\nFLUSHALL\r\n", "${clientid}", "\"x", ""] {
            let request = template.fill(&inputs(Some(name))).expect("present");
            let key = format!("user:{name}");
            assert_eq!(
                request.words,
                ["HMGET", &key, "password_hash", "is_superuser"]
            );
        }
        assert!(template.fill(&inputs(None)).is_none(), "no user name");
    }

    #[test]
    fn unsupported_commands_are_rejected() {
        for (purpose, text) in [
            (Purpose::Authentication, "DEL user:${username}"),
            (Purpose::Authentication, "${username} x"),
            (
                Purpose::Authentication,
                "HMGET user:${username} ${password}",
            ),
            (Purpose::Authentication, "HMGET user:${username} email"),
            (Purpose::Authentication, "HMGET user:${username}"),
            (Purpose::Authentication, "GET"),
            (Purpose::Authorization, "HMGET acl:${username} topic"),
            (Purpose::Authorization, ""),
        ] {
            let template = RedisTemplate::new(text, purpose, HashSettings::default());
            assert!(template.is_err(), "{text}");
        }
    }

    #[test]
    fn deny_rules_come_first_in_any_hash_order() {
        let allow = ["#", "all"];
        let deny = ["secret/#", r#"{"permission": "deny", "action": "all"}"#];
        for pairs in [[allow, deny], [deny, allow]] {
            let values = pairs.as_flattened().iter();
            let values = values.map(|text| Some((*text).to_owned())).collect();
            let read = request("HGETALL acl:${username}", Purpose::Authorization).read(values);
            let Ok(Answer::Rules(rules)) = read else {
                panic!("expected rules");
            };
            let effects: Vec<_> = rules.rules().iter().map(|rule| rule.effect).collect();
            assert_eq!(effects, [Effect::Deny, Effect::Allow]);
        }
    }

    #[test]
    fn replies_are_users_or_rules() {
        let user = |text: &str, values: &[Option<&str>]| {
            let values = values.iter().map(|value| value.map(ToOwned::to_owned));
            match request(text, Purpose::Authentication).read(values.collect()) {
                Ok(Answer::User(user)) => Ok(user.password.verify(b"x") && user.superuser),
                Ok(Answer::Ignore) => Ok(false),
                other => Err(format!("{other:?}")),
            }
        };
        let (hash, yes) = (Some("$plain$x"), Some("1"));
        let fields = "HMGET u:${username} password_hash is_superuser";
        assert_eq!(user(fields, &[hash, yes]), Ok(true));
        assert_eq!(
            user(fields, &[None, None]),
            Ok(false),
            "there is no such key"
        );
        assert!(user(fields, &[None, yes]).is_err());
        let names = ["is_superuser", "password_hash"].map(Some);
        assert_eq!(
            user("HGETALL u:${username}", &[names[0], yes, names[1], hash]),
            Ok(true)
        );
        assert_eq!(user("HGETALL u:${username}", &[]), Ok(false));

        let texts = [
            "up/#",
            "publish",
            "down",
            r#"{"action": "subscribe", "qos": 0}"#,
        ];
        let values = texts.map(|text| Some(text.to_owned())).to_vec();
        let read = request("HGETALL acl:${username}", Purpose::Authorization).read(values);
        let Ok(Answer::Rules(rules)) = read else {
            panic!("expected rules");
        };
        assert_eq!(rules.rules().len(), 2);
        assert!(
            rules
                .rules()
                .iter()
                .all(|rule| rule.effect == Effect::Allow)
        );
        let wrong = vec![Some("t".to_owned()), Some("everything".to_owned())];
        let read = request("HGETALL acl:${username}", Purpose::Authorization).read(wrong);
        assert!(read.is_err());
    }
}
