//! Uploading a package, and handing it to the other nodes.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::http::{HeaderMap, StatusCode, header};
use broker_control::FromNode;
use broker_integration::Integration;
use broker_plugins::limits::PACKAGE_BYTES_MAX;
use broker_plugins::{Folder, Package, PluginEntry, checksum};
use tokio::task::spawn_blocking;
use utoipa::ToSchema;

use crate::operation::Declaration;
use crate::request::{ErrorCode, PathParams, Problem, Subjects, body_error};
use crate::routes::access::users::upload::first_part;
use crate::routes::documents::Documents;

/// Size limit of the multipart upload. A larger one gets 413.
pub(super) const FORM_BYTES_MAX: usize = PACKAGE_BYTES_MAX + (64 << 10);

/// A form with a package
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the body")]
pub(crate) struct PluginUpload {
    /// `name-version.tar.gz`
    #[schema(format = Binary)]
    plugin: String,
}

declare!(install_plugin: access = Administrator, scope = System, cluster = Local);
/// Install or upgrade a plugin on all nodes
///
/// The package must have been allowed by `skein plugins allow` on the node that is asked. A new plugin is stopped. An
/// upgrade keeps the state, the configuration and the place of the former version.
#[utoipa::path(post, path = "/plugins/install", tag = "Plugins", request_body(content = PluginUpload, content_type = "multipart/form-data"), responses((status = 204, description = "Installed")))]
pub(crate) async fn install_plugin(
    documents: Documents,
    subjects: Option<Extension<Subjects>>,
    headers: HeaderMap,
    form: Result<Bytes, BytesRejection>,
) -> Result<StatusCode, Problem> {
    let form = form.map_err(|error| match error.status() {
        StatusCode::PAYLOAD_TOO_LARGE => {
            let why = format!("the package has more than {PACKAGE_BYTES_MAX} bytes");
            Problem::new(ErrorCode::ExceedLimit, why)
        }
        status => body_error(status, error.body_text()),
    })?;
    let _editing = documents.integration.edit().await;
    let folder = documents.integration.plugins().folder().clone();
    let package = spawn_blocking(move || receive(&folder, &headers, &form)).await;
    let package = package.map_err(|error| unavailable(&error))??;
    if let Some(Extension(subjects)) = subjects {
        subjects.record(&vec![package.manifest.id(), package.sha256.clone()]);
    }
    let mut entries = super::entries(&documents.integration);
    let (name, sha256) = (package.manifest.name, package.sha256);
    let is_new = entries.iter().all(|entry| entry.sha256 != sha256);
    match entries.iter_mut().find(|entry| entry.name == name) {
        Some(entry) => entry.sha256.clone_from(&sha256),
        None => entries.push(PluginEntry {
            name,
            sha256: sha256.clone(),
            ..PluginEntry::default()
        }),
    }
    let stored = super::store(&documents, &entries).await;
    // A change that is only unconfirmed may still take effect, and then needs the package.
    if is_new
        && stored
            .as_ref()
            .is_err_and(|it| it.code == ErrorCode::BadRequest)
    {
        let folder = documents.integration.plugins().folder().clone();
        _ = spawn_blocking(move || folder.discard(&sha256)).await;
    }
    stored
}

/// Validates and stores the package in a multipart form. It is parsed only if `skein plugins allow`
/// has approved its checksum.
fn receive(folder: &Folder, headers: &HeaderMap, form: &[u8]) -> Result<Package, Problem> {
    let kind = headers
        .get(header::CONTENT_TYPE)
        .and_then(|it| it.to_str().ok());
    let archive = first_part(kind.unwrap_or_default(), form, b"name=\"plugin\"");
    let missing = || Problem::bad_request("send multipart/form-data with the field `plugin`");
    let archive = archive.ok_or_else(missing)?;
    if !folder.take_allowance(archive) {
        let why = format!(
            "the package is not allowed: run `skein plugins allow {}` on this node, and upload it within 5 minutes",
            checksum(archive)
        );
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, why));
    }
    let package = Package::read(archive).map_err(|it| Problem::bad_request(it.to_string()))?;
    folder.store(archive).map_err(|error| unavailable(&error))?;
    Ok(package)
}

fn unavailable(error: &impl core::fmt::Display) -> Problem {
    let why = format!("the package can't be stored: {error}");
    Problem::unavailable(why)
}

pub(super) const DOWNLOAD: Declaration =
    declaration!(access = Node, scope = Unrestricted, cluster = Local);

/// Serves a package to another node. This is not part of the public API.
pub(super) async fn download(
    Extension(integration): Extension<Integration>,
    peer: Option<Extension<FromNode>>,
    PathParams(sha256): PathParams,
) -> Result<Vec<u8>, Problem> {
    let unknown = || Problem::not_found("there is no such path");
    let folder = peer.map(|_| integration.plugins().folder().clone());
    let folder = folder.ok_or_else(unknown)?;
    let archive = spawn_blocking(move || folder.archive(&sha256)).await;
    archive.ok().and_then(Result::ok).ok_or_else(unknown)
}
