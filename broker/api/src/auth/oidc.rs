//! The `OpenID` Connect client: the authorization code flow with PKCE.
//!
//! The browser keeps the `state` and the code verifier, and the nonce is derived from the verifier. So a node stores nothing about
//! a login in progress, and any node can finish it.

use core::pin::Pin;
use core::time::Duration;

use broker_access::{ExpectedLogin, IdToken, KeySet};
use broker_config::SsoConfig;
use broker_net::http::{client_builder, read_body};
use broker_net::{Trust, describe};
use broker_values::{Pem, Tls};
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::url::{Host, Url};
use oauth2::{
    AsyncHttpClient, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    ExtraTokenFields, HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RequestTokenError, Scope, StandardRevocableToken, StandardTokenResponse, TokenResponse as _,
    TokenUrl,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{OnceCell, Semaphore};
use utoipa::ToSchema;

use super::keys::hash;
use crate::request::{ErrorCode, Problem, run_blocking, time};

/// The time for each request to the provider.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Size limit of a response of the provider. A larger one is cut off, and so is invalid.
const RESPONSE_BYTES_MAX: usize = 256 << 10;

/// Limits concurrent requests to the provider, which anybody can cause. Full: the login fails with 503.
static REQUESTS: Semaphore = Semaphore::const_new(32);

type Client = oauth2::Client<
    BasicErrorResponse,
    StandardTokenResponse<IdTokenField, BasicTokenType>,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

/// The configured identity provider. Its metadata and keys are fetched for each login, so they are never stale.
pub(crate) struct Provider {
    pub(crate) settings: SsoConfig,
    redirect: RedirectUrl,
    /// Made at the first login, so that an unreadable file can't delay a change of accounts.
    http: OnceCell<Http>,
}

/// A login in progress, which the browser keeps
#[derive(Serialize, ToSchema)]
pub(crate) struct SsoRequest {
    /// The provider's page, to which the browser goes next
    url: String,
    /// The browser must refuse a redirect back that has another `state`
    state: String,
    /// The PKCE code verifier, for `/sso/callback`
    verifier: String,
}

/// The provider's discovery document.
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Debug, Deserialize, Serialize)]
struct IdTokenField {
    id_token: String,
}

impl ExtraTokenFields for IdTokenField {}

struct Http(reqwest::Client);

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct HttpError(String);

impl Provider {
    /// Validates `dashboard.sso`; `None` if it names no issuer. An error has the field and the cause.
    pub(crate) fn new(settings: &SsoConfig) -> Result<Option<Self>, (&'static str, String)> {
        if settings.issuer.is_empty() {
            return Ok(None);
        }
        secure_url(&settings.issuer).map_err(|cause| ("issuer", cause))?;
        if settings.clientid.is_empty() {
            return Err(("clientid", "is required with `issuer`".to_owned()));
        }
        let redirect = RedirectUrl::new(format!(
            "{}/sso",
            settings.dashboard_url.trim_end_matches('/')
        ));
        let is_page = |url: &Url| url.scheme().starts_with("http") && url.path().ends_with("/sso");
        let redirect = redirect.ok().filter(|it| is_page(it.url()));
        let expected = "must be the dashboard's address, such as `https://mqtt.example.org`";
        Ok(Some(Self {
            redirect: redirect.ok_or_else(|| ("dashboard_url", expected.to_owned()))?,
            settings: settings.clone(),
            http: OnceCell::new(),
        }))
    }

    /// Builds an authorization request.
    pub(crate) async fn begin(&self) -> Result<SsoRequest, Problem> {
        let (_, metadata) = self.discover().await?;
        let endpoint = secure_url(&metadata.authorization_endpoint).map_err(unusable)?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let client = self.client().set_auth_uri(AuthUrl::from_url(endpoint));
        let scopes = self.settings.scopes.0.iter().filter(|it| *it != "openid");
        let (url, state) = client
            .authorize_url(CsrfToken::new_random)
            .add_scope(Scope::new("openid".to_owned()))
            .add_scopes(scopes.cloned().map(Scope::new))
            .add_extra_param("nonce", nonce(verifier.secret()))
            .set_pkce_challenge(challenge)
            .url();
        Ok(SsoRequest {
            url: url.into(),
            state: state.into_secret(),
            verifier: verifier.into_secret(),
        })
    }

    /// Exchanges an authorization code for the claims about its user.
    pub(crate) async fn finish(&self, code: String, verifier: String) -> Result<IdToken, Problem> {
        let ((http, metadata), nonce) = (self.discover().await?, nonce(&verifier));
        let endpoint = secure_url(&metadata.token_endpoint).map_err(unusable)?;
        let mut client = self.client().set_token_uri(TokenUrl::from_url(endpoint));
        let secret = self.settings.secret.clone();
        let secret = run_blocking(move || secret.resolve().map_err(unusable)).await?;
        if !secret.expose().is_empty() {
            client = client.set_client_secret(ClientSecret::new(secret.expose().to_owned()));
        }
        let methods = metadata.token_endpoint_auth_methods_supported.as_deref();
        if methods.is_some_and(|all| all.iter().all(|it| it != "client_secret_basic")) {
            client = client.set_auth_type(AuthType::RequestBody);
        }
        let request = client.exchange_code(AuthorizationCode::new(code));
        let request = request.set_pkce_verifier(PkceCodeVerifier::new(verifier));
        let tokens = request
            .request_async(http)
            .await
            .map_err(|error| match error {
                RequestTokenError::ServerResponse(response) => refused(format!(
                    "the identity provider refuses the code: {response}"
                )),
                RequestTokenError::Request(HttpError(cause)) | RequestTokenError::Other(cause) => {
                    unusable(cause)
                }
                RequestTokenError::Parse(..) => {
                    unusable("the response of the token endpoint has no ID token")
                }
            })?;
        let keys = KeySet::parse(&http.get(&metadata.jwks_uri, None).await?);
        let keys = keys.ok_or_else(|| unusable("the provider's key set is invalid"))?;
        let expected = ExpectedLogin {
            issuer: &self.settings.issuer,
            client_id: &self.settings.clientid,
            nonce: &nonce,
        };
        let token = IdToken::verify(
            &tokens.extra_fields().id_token,
            &keys,
            expected,
            time::now(),
        );
        let mut token = token.map_err(refused)?;
        let lacks_roles = token
            .values(&self.settings.role_claim)
            .is_ok_and(|it| it.is_empty());
        if lacks_roles && let Some(url) = &metadata.userinfo_endpoint {
            let info = http
                .get(url, Some(tokens.access_token().secret().as_str()))
                .await?;
            token.add_user_info(parse(url, &info)?);
        }
        Ok(token)
    }

    fn client(&self) -> Client {
        Client::new(ClientId::new(self.settings.clientid.clone()))
            .set_redirect_uri(self.redirect.clone())
    }

    async fn discover(&self) -> Result<(&Http, Metadata), Problem> {
        let (issuer, cacertfile) = (&self.settings.issuer, self.settings.cacertfile.clone());
        let make = move || run_blocking(move || Http::new(cacertfile).map_err(unusable));
        let http = self.http.get_or_try_init(make).await?;
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let metadata: Metadata = parse(&url, &http.get(&url, None).await?)?;
        if metadata.issuer != *issuer {
            let named = metadata.issuer;
            return Err(unusable(format!(
                "`dashboard.sso.issuer` must be `{named}`, as the provider names itself"
            )));
        }
        Ok((http, metadata))
    }
}

impl Http {
    /// It blocks.
    fn new(cacertfile: String) -> Result<Self, String> {
        let cacertfile = Some(cacertfile).filter(|it| !it.is_empty());
        let ssl = Tls {
            cacertfile: cacertfile.map(Pem::try_from).transpose()?,
            ..Tls::default()
        };
        let trust = Trust::from_settings(&ssl).map_err(|error| error.to_string())?;
        // Logins are rare, and the provider may close an idle connection just as it is reused.
        let builder = client_builder(trust.client_config()).pool_max_idle_per_host(0);
        let client = builder.timeout(TIMEOUT).user_agent("skein").build();
        client.map(Self).map_err(|error| describe(&error))
    }

    async fn get(&self, url: &str, token: Option<&str>) -> Result<Vec<u8>, Problem> {
        let mut request = self.0.get(secure_url(url).map_err(unusable)?);
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        let response = send(request).await.map_err(unusable)?;
        if !response.status().is_success() {
            return Err(unusable(format!(
                "{url} answers with status {}",
                response.status()
            )));
        }
        Ok(response.into_body())
    }
}

impl<'c> AsyncHttpClient<'c> for Http {
    type Error = HttpError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        let (parts, body) = request.into_parts();
        let request = self.0.request(parts.method, parts.uri.to_string());
        Box::pin(send(request.headers(parts.headers).body(body)))
    }
}

async fn send(request: reqwest::RequestBuilder) -> Result<HttpResponse, HttpError> {
    let Ok(_permit) = REQUESTS.try_acquire() else {
        return Err(HttpError(
            "too many logins are waiting for the provider".to_owned(),
        ));
    };
    let failed = |error: reqwest::Error| HttpError(describe(&error));
    let (mut response, mut body) = (request.send().await.map_err(failed)?, Vec::new());
    read_body(&mut response, &mut body, RESPONSE_BYTES_MAX)
        .await
        .map_err(failed)?;
    let mut received = HttpResponse::new(body);
    *received.status_mut() = response.status();
    *received.headers_mut() = core::mem::take(response.headers_mut());
    Ok(received)
}

fn parse<T: DeserializeOwned>(url: &str, body: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(body)
        .map_err(|error| unusable(format!("the response of {url} is invalid: {error}")))
}

/// Parses a URL of the provider. Whoever could alter its responses could log in as anybody, so it needs TLS unless it is on loopback.
fn secure_url(text: &str) -> Result<Url, String> {
    let is_loopback = |url: &Url| match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    let is_secure =
        |url: &Url| url.scheme() == "https" || url.scheme() == "http" && is_loopback(url);
    let url = Url::parse(text).ok().filter(is_secure);
    url.ok_or_else(|| format!("`{text}` must be an https:// URL, or an http:// URL on loopback"))
}

/// Binds the ID token to the browser that began the login, also with a provider that ignores PKCE.
fn nonce(verifier: &str) -> String {
    hex::encode(hash(format!("nonce:{verifier}").as_bytes()))
}

fn unusable(cause: impl core::fmt::Display) -> Problem {
    Problem::unavailable(format!("single sign-on is not available: {cause}"))
}

fn refused(cause: String) -> Problem {
    Problem::new(ErrorCode::BadUsernameOrPwd, cause)
}
