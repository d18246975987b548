//! The LDAP driver: searches for a client's entry and optionally binds as it.

mod connection;

use core::time::Duration;
use std::sync::Arc;

use async_trait::async_trait;
use broker_access::{Answer, Comparison, LdapFilter, LdapRequest, Request, Row};
use ldap3_proto::proto::{
    LdapDerefAliases, LdapFilter as Filter, LdapMatchingRuleAssertion, LdapOp, LdapResult,
    LdapResultCode, LdapSearchRequest, LdapSearchResultEntry, LdapSearchScope, LdapSubstringFilter,
};
use rustls::ClientConfig;

use crate::client::Driver;
use crate::failure::{Failure, unexpected_response, wrong_protocol};
use crate::service::{LdapServer, TlsMode};
use connection::LdapConnection;

/// Maximum number of messages in response to one search, including referrals. With more, the search counts as
/// ambiguous.
const RESPONSES_MAX: usize = 64;

pub(crate) struct Ldap {
    server: LdapServer,
    /// `None` without TLS.
    tls: Option<Arc<ClientConfig>>,
}

/// A connection, and whether it is bound as the service account rather than as a client.
pub(crate) struct Connection {
    ldap: LdapConnection,
    is_service_account: bool,
}

impl Ldap {
    pub(crate) fn new(server: &LdapServer) -> Self {
        let config = match &server.tls_mode {
            TlsMode::Plain => None,
            TlsMode::StartTls(trust) | TlsMode::Tls(trust) => Some(trust.client_config()),
        };
        Self {
            tls: config.map(Arc::new),
            server: server.clone(),
        }
    }

    /// Binds as the service account if needed: checking a client's password changes the connection's identity.
    async fn bind_service_account(&self, connection: &mut Connection) -> Result<(), Failure> {
        if connection.is_service_account {
            return Ok(());
        }
        let login = &self.server.login;
        let response = connection.ldap.bind(&login.name, &login.password).await?;
        if response.code != LdapResultCode::Success {
            let reason = format!("bind failed: {}", describe_result(&response));
            return Err(Failure::Transport(reason));
        }
        connection.is_service_account = true;
        Ok(())
    }
}

#[async_trait]
impl Driver for Ldap {
    type Connection = Connection;

    async fn connect(&self) -> Result<Connection, Failure> {
        let ldap = LdapConnection::open(&self.server, self.tls.clone()).await?;
        // A new connection is anonymous, which suffices if no service account is configured.
        let is_service_account = self.server.login.name.is_empty();
        Ok(Connection {
            ldap,
            is_service_account,
        })
    }

    async fn ping(&self, connection: &mut Connection) -> Result<(), Failure> {
        let login = &self.server.login;
        if !login.name.is_empty() {
            connection.is_service_account = false;
            return self.bind_service_account(connection).await;
        }
        // Any response to an anonymous bind shows that the server is up.
        connection.ldap.bind("", "").await.map(drop)
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        request: &Request,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        let Request::Ldap(request) = request else {
            return Err(wrong_protocol());
        };
        self.bind_service_account(connection).await?;
        let Some(entry) = search(&mut connection.ldap, request, timeout).await? else {
            return Ok(Answer::Ignore);
        };
        if let Some(password) = &request.password {
            // Some servers treat an empty DN as an anonymous bind and accept any password (RFC 4513 section 5.1.1).
            if entry.dn.is_empty() {
                return Err(Failure::Refused(
                    "the search returned an entry without a DN".to_owned(),
                ));
            }
            connection.is_service_account = false;
            let response = connection.ldap.bind(&entry.dn, password).await?;
            if response.code == LdapResultCode::InvalidCredentials {
                return Ok(Answer::Deny);
            }
            if response.code != LdapResultCode::Success {
                return Err(result_failure(&response));
            }
        }
        Ok(request.read(&row(entry))?)
    }
}

/// Returns the matching entry, if any. More than one match is an error.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "no other operation is a valid search response"
)]
async fn search(
    ldap: &mut LdapConnection,
    request: &LdapRequest,
    timeout: Duration,
) -> Result<Option<LdapSearchResultEntry>, Failure> {
    let ambiguous =
        || Failure::Refused("the search returned more than one entry for a client".to_owned());
    let filter = LdapFilter::parse(&request.filter);
    let filter = filter.ok_or_else(|| Failure::Refused("the filter is invalid".to_owned()))?;
    let attributes = request.attributes().into_iter();
    let query = LdapSearchRequest {
        base: request.base.clone(),
        scope: LdapSearchScope::Subtree,
        aliases: LdapDerefAliases::Never,
        // Two entries are enough to detect an ambiguous filter.
        sizelimit: 2,
        // Zero would mean no limit.
        timelimit: i32::try_from(timeout.as_secs()).map_or(i32::MAX, |limit| limit.max(1)),
        typesonly: false,
        filter: protocol_filter(filter),
        attrs: attributes.map(ToOwned::to_owned).collect(),
    };
    ldap.send(LdapOp::SearchRequest(query)).await?;
    let mut found = None;
    for _ in 0..RESPONSES_MAX {
        match ldap.receive().await? {
            LdapOp::SearchResultEntry(entry) if found.is_none() => found = Some(entry),
            LdapOp::SearchResultEntry(_) => return Err(ambiguous()),
            LdapOp::SearchResultReference(_) | LdapOp::IntermediateResponse(_) => {}
            LdapOp::SearchResultDone(response) => {
                return match response.code {
                    LdapResultCode::Success => Ok(found),
                    LdapResultCode::NoSuchObject if found.is_none() => Ok(None),
                    LdapResultCode::SizeLimitExceeded => Err(ambiguous()),
                    _ => Err(result_failure(&response)),
                };
            }
            _ => return Err(unexpected_response()),
        }
    }
    Err(ambiguous())
}

/// Converts a parsed filter to its protocol representation.
fn protocol_filter(filter: LdapFilter) -> Filter {
    let all = |filters: Vec<LdapFilter>| filters.into_iter().map(protocol_filter).collect();
    match filter {
        LdapFilter::All(filters) => Filter::And(all(filters)),
        LdapFilter::Any(filters) => Filter::Or(all(filters)),
        LdapFilter::Comparison(name, Comparison::Equal, value) => Filter::Equality(name, value),
        LdapFilter::Comparison(name, Comparison::Greater, value) => {
            Filter::GreaterOrEqual(name, value)
        }
        LdapFilter::Comparison(name, Comparison::Less, value) => Filter::LessOrEqual(name, value),
        LdapFilter::Comparison(name, Comparison::Approximate, value) => Filter::Approx(name, value),
        LdapFilter::Extensible {
            attribute,
            rule,
            value,
            is_dn_included,
        } => Filter::Extensible(LdapMatchingRuleAssertion {
            matching_rule: rule,
            type_: attribute,
            match_value: value,
            dn_attributes: is_dn_included,
        }),
        LdapFilter::Not(filter) => Filter::Not(Box::new(protocol_filter(*filter))),
        LdapFilter::Substrings {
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

/// The attributes of an entry, without values that are not UTF-8.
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

/// Classifies an error result: a busy or unavailable server is an outage, anything else concerns only the request.
fn result_failure(response: &LdapResult) -> Failure {
    let is_transient = matches!(
        response.code,
        LdapResultCode::Busy | LdapResultCode::Unavailable
    );
    if is_transient {
        Failure::Transport(describe_result(response))
    } else {
        Failure::Refused(describe_result(response))
    }
}

/// Formats the result code and diagnostic message.
fn describe_result(response: &LdapResult) -> String {
    let (code, text) = (response.code.clone() as i64, &response.message);
    format!("result code {code} {text}").trim_end().to_owned()
}
