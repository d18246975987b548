//! The subjects and validity periods of configured or pasted certificates.

use std::path::Path;

use axum::Json;
use broker_config::value::is_pem;
use broker_config::{Effective, REDACTED, scrubbed};
use broker_control::{BrokerHandle, CertificateSummary};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::request::{Audited, Body, Problem, run_blocking};

/// Settings per response. Further ones are only counted.
const SETTINGS_MAX: usize = 1000;

/// Certificates per setting. Further ones are only counted.
const CERTIFICATES_MAX: usize = 16;

/// The names and validity period of a certificate
#[derive(Serialize, ToSchema)]
pub(crate) struct CertificateInfo {
    subject: String,
    issuer: String,
    /// Start of the validity period (RFC 3339)
    not_before: String,
    /// End of the validity period (RFC 3339)
    not_after: String,
}

/// The certificates of one setting
#[derive(Serialize, ToSchema)]
struct CertificateSetting {
    /// Such as `listeners.ssl.default.ssl_options.certfile`
    key: String,
    /// The first 16 certificates
    certificates: Vec<CertificateInfo>,
    /// Number of all its certificates
    count: usize,
    /// Why they can't be read
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// The settings that hold certificates
#[derive(Serialize, ToSchema)]
pub(crate) struct ConfiguredCertificates {
    /// The first 1,000 settings
    data: Vec<CertificateSetting>,
    /// Number of all such settings
    count: usize,
}

/// Certificates to inspect
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CertificateText {
    /// PEM text, not a path
    pem: String,
}

impl Audited for CertificateText {}

/// Reads a PEM file or inline PEM text.
fn read(source: &str) -> Result<Vec<CertificateInfo>, String> {
    if source == REDACTED {
        return Err("it is hidden, because it includes a private key".to_owned());
    }
    let all = CertificateSummary::read(Path::new(source));
    let all = all.map_err(|error| scrubbed(&error.to_string()))?;
    let info = |summary: CertificateSummary| CertificateInfo {
        subject: summary.subject,
        issuer: summary.issuer,
        not_before: summary.not_before,
        not_after: summary.not_after,
    };
    Ok(all.into_iter().map(info).collect())
}

/// The key and the path or PEM text of each setting that holds certificates.
fn sources(config: &[Effective]) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for Effective { path, text, .. } in config {
        if path.starts_with("connectors.") {
            let connector: Value = serde_json::from_str(text).unwrap_or_default();
            for name in ["cacertfile", "certfile"] {
                let source = connector["ssl"][name].as_str().unwrap_or_default();
                found.push((format!("{path}.ssl.{name}"), source.to_owned()));
            }
        } else if path.ends_with("certfile") && !text.starts_with('{') {
            let source = serde_json::from_str::<String>(text).unwrap_or_else(|_| text.clone());
            found.push((path.clone(), source));
        }
    }
    found.retain(|(_, source)| !source.is_empty());
    found
}

declare!(list_certificates: access = Viewer, scope = System, cluster = Local);
/// List the certificates of listeners, backends and connectors
///
/// Files are read as they are now, which may differ from what was loaded.
#[utoipa::path(get, path = "/config/certificates", tag = "Configuration", responses((status = 200, body = ConfiguredCertificates)))]
pub(crate) async fn list_certificates(
    broker: BrokerHandle,
) -> Result<Json<ConfiguredCertificates>, Problem> {
    run_blocking(move || {
        let all = sources(&broker.config());
        let count = all.len();
        let data = all.into_iter().take(SETTINGS_MAX).map(|(key, source)| {
            let (mut certificates, error) = match read(&source) {
                Ok(certificates) => (certificates, None),
                Err(error) => (Vec::new(), Some(error)),
            };
            let count = certificates.len();
            certificates.truncate(CERTIFICATES_MAX);
            CertificateSetting {
                key,
                certificates,
                count,
                error,
            }
        });
        let data = data.collect();
        Ok(Json(ConfiguredCertificates { data, count }))
    })
    .await
}

declare!(inspect_certificates: access = Administrator, scope = System, cluster = Local);
/// Show the subject and validity period of each certificate in PEM text
#[utoipa::path(post, path = "/config/certificates/inspect", tag = "Configuration", request_body = CertificateText, responses((status = 200, body = [CertificateInfo])))]
pub(crate) async fn inspect_certificates(
    Body(text): Body<CertificateText>,
) -> Result<Json<Vec<CertificateInfo>>, Problem> {
    if !is_pem(&text.pem) {
        return Err(Problem::bad_request("`pem` is not PEM text"));
    }
    run_blocking(move || read(&text.pem).map(Json).map_err(Problem::bad_request)).await
}
