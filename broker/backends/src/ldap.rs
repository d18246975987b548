//! Questions to directories.

mod talk;

use core::time::Duration;
use std::io;

use broker_access::{Answer, Comparison, LdapFilter, LdapRequest, Request, Row};
use ldap3_proto::proto::{
    LdapDerefAliases, LdapFilter as Filter, LdapMatchingRuleAssertion, LdapOp, LdapResult,
    LdapResultCode, LdapSearchRequest, LdapSearchResultEntry, LdapSearchScope, LdapSubstringFilter,
};
use tokio_rustls::TlsConnector;

use crate::failure::Failure;
use crate::line::{Driver, unfit};
use crate::service::{LdapServer, Secrecy};
use crate::stream::strange;
use talk::Talk;

/// Answers to one search, entries and other places to look. More: nobody is meant.
const ANSWERS_MAX: usize = 64;

pub(crate) struct Ldap {
    server: LdapServer,
    /// None: it is spoken with without.
    tls: Option<TlsConnector>,
}

/// A connection, and whether it speaks for us and not for a client.
pub(crate) struct Connection {
    talk: Talk,
    is_ours: bool,
}

impl Ldap {
    pub(crate) fn new(server: &LdapServer) -> io::Result<Self> {
        let config = match &server.secrecy {
            Secrecy::Plain => None,
            Secrecy::StartTls(trust) | Secrecy::Tls(trust) => Some(trust.client()),
        };
        Ok(Self {
            tls: config
                .transpose()
                .map_err(io::Error::other)?
                .map(Into::into),
            server: server.clone(),
        })
    }

    /// Logs in as ourselves, which a client's password may have undone.
    async fn log_in(&self, connection: &mut Connection) -> Result<(), Failure> {
        if connection.is_ours {
            return Ok(());
        }
        let login = &self.server.login;
        let said = connection.talk.bind(&login.name, &login.password).await?;
        if said.code != LdapResultCode::Success {
            let why = format!("bind failed: {}", refusal(&said));
            return Err(Failure::Transport(why));
        }
        connection.is_ours = true;
        Ok(())
    }
}

impl Driver for Ldap {
    type Connection = Connection;

    async fn connect(&self, _timeout: Duration) -> Result<Connection, Failure> {
        let talk = Talk::open(&self.server, self.tls.as_ref()).await?;
        // Who has not logged in is nobody.
        let is_ours = self.server.login.name.is_empty();
        Ok(Connection { talk, is_ours })
    }

    async fn greet(&self, connection: &mut Connection, _timeout: Duration) -> Result<(), Failure> {
        let login = &self.server.login;
        if !login.name.is_empty() {
            connection.is_ours = false;
            return self.log_in(connection).await;
        }
        // Whatever is said to nobody, somebody says it.
        connection.talk.bind("", "").await.map(drop)
    }

    async fn ask(
        &self,
        connection: &mut Connection,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        let Request::Ldap(request) = request else {
            return Err(unfit());
        };
        self.log_in(connection).await?;
        let Some(entry) = search(&mut connection.talk, request, timeout).await? else {
            return Ok(Answer::Ignore);
        };
        if let Some(password) = &request.password {
            // To that some say yes, whatever the password, and mean nobody: RFC 4513 section 5.1.1.
            if entry.dn.is_empty() {
                return Err(Failure::Refused(
                    "the search returned an entry without a DN".to_owned(),
                ));
            }
            connection.is_ours = false;
            let said = connection.talk.bind(&entry.dn, password).await?;
            if said.code == LdapResultCode::InvalidCredentials {
                return Ok(Answer::Deny);
            }
            if said.code != LdapResultCode::Success {
                return Err(refused(&said));
            }
        }
        Ok(request.read(&row(entry))?)
    }
}

/// The only entry that is found; `None`: none is.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "whatever else is said is no answer to a search"
)]
async fn search(
    talk: &mut Talk,
    request: &LdapRequest,
    timeout: Duration,
) -> Result<Option<LdapSearchResultEntry>, Failure> {
    let several =
        || Failure::Refused("the search returned more than one entry for a client".to_owned());
    let filter = LdapFilter::parse(&request.filter);
    let filter = filter.ok_or_else(|| Failure::Refused("the filter is invalid".to_owned()))?;
    let attributes = request.attributes().into_iter();
    let question = LdapSearchRequest {
        base: request.base.clone(),
        scope: LdapSearchScope::Subtree,
        aliases: LdapDerefAliases::Never,
        // A second one is enough to see that it is not clear who is meant.
        sizelimit: 2,
        // Zero would mean none.
        timelimit: i32::try_from(timeout.as_secs()).map_or(i32::MAX, |limit| limit.max(1)),
        typesonly: false,
        filter: spoken(filter),
        attrs: attributes.map(ToOwned::to_owned).collect(),
    };
    talk.say(LdapOp::SearchRequest(question)).await?;
    let mut found = None;
    for _ in 0..ANSWERS_MAX {
        match talk.hear().await? {
            LdapOp::SearchResultEntry(entry) if found.is_none() => found = Some(entry),
            LdapOp::SearchResultEntry(_) => return Err(several()),
            LdapOp::SearchResultReference(_) | LdapOp::IntermediateResponse(_) => {}
            LdapOp::SearchResultDone(said) => {
                return match said.code {
                    LdapResultCode::Success => Ok(found),
                    LdapResultCode::NoSuchObject if found.is_none() => Ok(None),
                    LdapResultCode::SizeLimitExceeded => Err(several()),
                    _ => Err(refused(&said)),
                };
            }
            _ => return Err(strange()),
        }
    }
    Err(several())
}

/// The filter in the words of the protocol.
fn spoken(filter: LdapFilter) -> Filter {
    let all = |filters: Vec<LdapFilter>| filters.into_iter().map(spoken).collect();
    match filter {
        LdapFilter::All(filters) => Filter::And(all(filters)),
        LdapFilter::Any(filters) => Filter::Or(all(filters)),
        LdapFilter::Compares(name, Comparison::Equal, value) => Filter::Equality(name, value),
        LdapFilter::Compares(name, Comparison::Greater, value) => {
            Filter::GreaterOrEqual(name, value)
        }
        LdapFilter::Compares(name, Comparison::Less, value) => Filter::LessOrEqual(name, value),
        LdapFilter::Compares(name, Comparison::Like, value) => Filter::Approx(name, value),
        LdapFilter::Matches {
            attribute,
            rule,
            value,
            is_in_name,
        } => Filter::Extensible(LdapMatchingRuleAssertion {
            matching_rule: rule,
            type_: attribute,
            match_value: value,
            dn_attributes: is_in_name,
        }),
        LdapFilter::Not(filter) => Filter::Not(Box::new(spoken(*filter))),
        LdapFilter::Parts {
            attribute,
            first,
            middle,
            last,
        } => {
            let parts = LdapSubstringFilter {
                initial: first,
                any: middle,
                final_: last,
            };
            Filter::Substring(attribute, parts)
        }
        LdapFilter::Present(name) => Filter::Present(name),
    }
}

/// The attributes of an entry; values that are no text are left out.
fn row(entry: LdapSearchResultEntry) -> Row {
    let mut row = Row::new();
    for attribute in entry.attributes {
        let name: Box<str> = attribute.atype.into();
        let values = attribute.vals.into_iter();
        let values = values.filter_map(|value| String::from_utf8(value).ok());
        row.extend(values.map(|value| (name.clone(), value)));
    }
    row
}

/// Why there is no answer: the server has no time, or the question may be one that it can't bear.
fn refused(said: &LdapResult) -> Failure {
    let has_no_time = matches!(
        said.code,
        LdapResultCode::Busy | LdapResultCode::Unavailable
    );
    if has_no_time {
        Failure::Transport(refusal(said))
    } else {
        Failure::Refused(refusal(said))
    }
}

/// What a server says that does not do what it is asked.
fn refusal(said: &LdapResult) -> String {
    let (code, text) = (said.code.clone() as i64, &said.message);
    format!("result code {code} {text}").trim_end().to_owned()
}
