//! `/banned`: banned clients.

pub(crate) mod file;

use axum::Json;
use axum::http::{StatusCode, Uri};
use broker_access::BannedBy;
use broker_control::{Ban, BanError, BanStore, BrokerHandle};
use serde::{Deserialize, Serialize};
use store_model::UnixMillis;
use utoipa::{IntoParams, ToSchema};

use crate::request::{
    AuditNames, Audited, Body, ErrorCode, PageMeta, PageSpec, Parameters, PathParams, Problem,
    run_blocking, time,
};
use crate::routes::context::Context;

/// Size limit of a bulk request. A larger one is refused.
pub(crate) const LIST_BYTES_MAX: usize = 8 << 20;

/// The page size of a request without `page` and `limit`.
const UNPAGED_LIMIT: usize = 10_000;

/// A ban
#[derive(Debug, Deserialize, Serialize, ToSchema)]
pub(crate) struct BanView {
    /// `clientid`, `username`, `peerhost` (an address), `peerhost_net` (a network such as `198.51.100.0/24`), or
    /// `clientid_re` and `username_re`, regular expressions that match whole names
    #[serde(rename = "as")]
    by: String,
    /// The banned value, of the type in `as`
    who: String,
    /// Expiry time, such as `2027-01-31T12:00:00Z`, Unix seconds or milliseconds, or a duration such as `2h`; missing or `infinity`: never
    #[serde(
        default,
        deserialize_with = "time::text_or_number",
        skip_serializing_if = "Option::is_none"
    )]
    until: Option<String>,
    /// Start time; default: now
    #[serde(
        default,
        deserialize_with = "time::text_or_number",
        skip_serializing_if = "Option::is_none"
    )]
    at: Option<String>,
    /// Author of the ban
    #[serde(default, rename = "by")]
    author: String,
    /// Reason for the ban
    #[serde(default)]
    reason: String,
}

/// Filters, all of which must match.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct BansQuery {
    /// Page number, from 1. Without this and `limit`, the page has up to 10000 bans
    #[param(minimum = 1)]
    page: Option<u32>,
    /// Rows per page
    #[param(minimum = 1, maximum = 10_000)]
    limit: Option<usize>,
    /// The ban of this client ID
    clientid: Option<String>,
    /// The ban of this user name
    username: Option<String>,
    /// The ban of this address
    peerhost: Option<String>,
    /// Bans of client IDs, or of patterns for them, that contain this text
    like_clientid: Option<String>,
    /// Bans of user names, or of patterns for them, that contain this text
    like_username: Option<String>,
    /// Bans of addresses that contain this text
    like_peerhost: Option<String>,
    /// Bans of networks that contain this text
    like_peerhost_net: Option<String>,
    /// Bans of any kind whose value contains this text
    like_who: Option<String>,
    /// Bans of any kind with exactly this value
    who: Option<String>,
}

impl BansQuery {
    /// The matching bans after the first `skip`, and the number of all.
    fn read(&self, bans: &BanStore, skip: usize, limit: usize) -> (Vec<Ban>, usize) {
        let now = time::now();
        let exact = [&self.clientid, &self.username, &self.peerhost, &self.who];
        let parts = [
            &self.like_clientid,
            &self.like_username,
            &self.like_peerhost,
            &self.like_peerhost_net,
            &self.like_who,
        ];
        if let Some(who) = exact.into_iter().flatten().next() {
            let kinds = BannedBy::ALL
                .into_iter()
                .filter(|by| self.matches(*by, who));
            let found = kinds.filter_map(|by| bans.find(by, who, now));
            (
                found.clone().skip(skip).take(limit).collect(),
                found.count(),
            )
        } else if parts.into_iter().any(Option::is_some) {
            bans.search(|by, who| self.matches(by, who), skip, limit, now)
        } else {
            bans.page(skip, limit, now)
        }
    }

    fn matches(&self, by: BannedBy, who: &str) -> bool {
        let kind = by.name();
        let exact = [
            ("clientid", &self.clientid),
            ("username", &self.username),
            ("peerhost", &self.peerhost),
            (kind, &self.who),
        ];
        let parts = [
            ("clientid", &self.like_clientid),
            ("username", &self.like_username),
            ("peerhost", &self.like_peerhost),
            ("peerhost_net", &self.like_peerhost_net),
            (kind.trim_end_matches("_re"), &self.like_who),
        ];
        let has_part = |of, part: &str| kind.trim_end_matches("_re") == of && who.contains(part);
        exact
            .into_iter()
            .all(|(of, text)| text.as_ref().is_none_or(|text| kind == of && who == text))
            && parts
                .into_iter()
                .all(|(of, part)| part.as_ref().is_none_or(|part| has_part(of, part)))
    }
}

impl Audited for BanView {
    fn audit(&self, names: &mut AuditNames) {
        names.add(&format!("{}:{}", self.by, self.who));
        if let Some(until) = &self.until {
            names.add(&format!("until {until}"));
        }
        if !self.reason.is_empty() {
            names.add(&format!("because: {}", self.reason));
        }
    }
}

/// A page of bans
#[derive(Serialize, ToSchema)]
pub(crate) struct Bans {
    data: Vec<BanView>,
    meta: PageMeta,
}

/// The result of adding several bans
#[derive(Serialize, ToSchema)]
pub(crate) struct ManyBans {
    /// Number of bans added; the others had already expired
    added: usize,
}

impl From<Ban> for BanView {
    fn from(ban: Ban) -> Self {
        Self {
            by: ban.by.name().to_owned(),
            who: ban.who.into(),
            until: ban.until.map(time::seconds_text),
            at: Some(time::seconds_text(ban.since)),
            author: ban.author.into(),
            reason: ban.reason.into(),
        }
    }
}

impl BanView {
    fn read(self, now: UnixMillis) -> Result<Ban, Problem> {
        let until = self.until.as_deref().filter(|until| *until != "infinity");
        if self.who.is_empty() {
            return Err(Problem::bad_request("`who` is empty"));
        }
        Ok(Ban {
            by: banned_by(&self.by)?,
            who: self.who.into(),
            until: time::parse_deadline("until", until)?,
            since: time::parse_parameter("at", self.at.as_deref())?.unwrap_or(now),
            author: self.author.into(),
            reason: self.reason.into(),
        })
    }
}

fn banned_by(name: &str) -> Result<BannedBy, Problem> {
    BannedBy::named(name).ok_or_else(|| {
        let known = BannedBy::ALL.map(BannedBy::name).join(", ");
        Problem::bad_request(format!("`as` must be one of {known}"))
    })
}

impl From<BanError> for Problem {
    fn from(error: BanError) -> Self {
        let code = match error {
            BanError::TooManyPatterns | BanError::Invalid(_) => ErrorCode::BadRequest,
            BanError::Io(_) => ErrorCode::ServiceUnavailable,
        };
        Self::new(code, error.to_string())
    }
}

declare!(list_bans: access = Viewer, scope = Connections, cluster = Local);
/// List bans
///
/// Those in `banned.file` are not included.
#[utoipa::path(get, path = "/banned", tag = "Bans", params(BansQuery), responses((status = 200, body = Bans)))]
pub(crate) async fn list_bans(
    broker: BrokerHandle,
    Parameters(query): Parameters<BansQuery>,
) -> Result<Json<Bans>, Problem> {
    let is_paged = query.page.is_some() || query.limit.is_some();
    let limit = if is_paged {
        query.limit
    } else {
        Some(UNPAGED_LIMIT)
    };
    let mut paging: PageSpec = PageSpec::new(None, query.page, limit)?;
    let (skip, limit) = (paging.skip as usize, paging.limit);
    let (bans, count) = run_blocking(move || Ok(query.read(&broker.bans(), skip, limit))).await?;
    if !is_paged {
        (paging.page, paging.limit) = (Some(1), bans.len().max(1));
    }
    let meta = paging.counted(count);
    let data = bans.into_iter().map(BanView::from).collect();
    Ok(Json(Bans { data, meta }))
}

declare!(unban_all: access = Administrator, scope = Connections, cluster = Local, changes_database = true);
/// Delete all bans, except those in `banned.file`
#[utoipa::path(delete, path = "/banned", tag = "Bans", responses((status = 204, description = "Lifted")))]
pub(crate) async fn unban_all(broker: BrokerHandle, uri: Uri) -> Result<StatusCode, Problem> {
    // A caller that adds a filter does not intend to lift all bans.
    if uri.query().is_some() {
        return Err(Problem::bad_request(
            "this lifts all bans and takes no filter",
        ));
    }
    broker.unban_all().await?;
    Ok(StatusCode::NO_CONTENT)
}

declare!(ban: access = Administrator, scope = Connections, cluster = Local, changes_database = true);
/// Add a ban, and disconnect the clients that match it
///
/// It replaces an earlier one for the same value. An expired ban is refused.
#[utoipa::path(post, path = "/banned", tag = "Bans", request_body = BanView, responses((status = 200, body = BanView)))]
pub(crate) async fn ban(
    context: Context,
    Body(mut request): Body<BanView>,
) -> Result<Json<BanView>, Problem> {
    if request.author.is_empty() {
        request.author = context.caller.name.to_string();
    }
    let now = time::now();
    let ban = request.read(now)?;
    if let Some(until) = ban.until.filter(|until| *until <= now) {
        let until = time::seconds_text(until);
        return Err(Problem::bad_request(format!(
            "`until` is in the past: {until}"
        )));
    }
    context.broker.ban(vec![ban.clone()], now).await?;
    Ok(Json(ban.into()))
}

declare!(ban_many: access = Administrator, scope = Connections, cluster = Local, changes_database = true);
/// Add several bans atomically
///
/// A ban replaces an earlier one for the same value. Expired bans are skipped.
#[utoipa::path(post, path = "/banned/bulk", tag = "Bans", request_body = Vec<BanView>, responses((status = 200, body = ManyBans)))]
pub(crate) async fn ban_many(
    broker: BrokerHandle,
    Body(request): Body<Vec<BanView>>,
) -> Result<Json<ManyBans>, Problem> {
    let now = time::now();
    let bans = (1..).zip(request).map(|(number, ban)| {
        let read = ban.read(now);
        read.map_err(|Problem { message, .. }| {
            Problem::bad_request(format!("ban {number}: {message}"))
        })
    });
    let mut bans = bans.collect::<Result<Vec<_>, _>>()?;
    bans.retain(|ban| ban.until.is_none_or(|until| until > now));
    let added = bans.len();
    broker.ban(bans, now).await?;
    Ok(Json(ManyBans { added }))
}

declare!(unban: access = Administrator, scope = Connections, cluster = Local, changes_database = true);
/// Delete a ban
#[utoipa::path(delete, path = "/banned/{as}/{who}", tag = "Bans", params(("as" = String, Path,), ("who" = String, Path,)), responses((status = 204, description = "Deleted")))]
pub(crate) async fn unban(
    broker: BrokerHandle,
    PathParams((by, who)): PathParams<(String, String)>,
) -> Result<StatusCode, Problem> {
    let existed = broker.unban(vec![(banned_by(&by)?, who.into())]).await?;
    let missing = || Problem::not_found("there is no such ban");
    existed
        .then_some(StatusCode::NO_CONTENT)
        .ok_or_else(missing)
}
