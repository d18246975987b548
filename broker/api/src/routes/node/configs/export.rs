//! The whole configuration as one file.

use std::collections::BTreeMap;

use axum::Json;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::auth::KeyLine;
use crate::cluster;
use crate::request::{ErrorCode, Parameters, Problem, time};
use crate::routes::context::Context;

/// What an export does with secrets
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Secrets {
    #[default]
    Hidden,
    Inline,
    Separate,
}

/// The options of an export.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ExportQuery {
    /// `inline` returns the secrets in `config`, and `separate` in `variables`. Both need the key in the node's file `api.key`
    #[serde(default)]
    #[param(inline)]
    secrets: Secrets,
}

/// An exported configuration
#[derive(Serialize, ToSchema)]
pub(crate) struct ConfigExport {
    /// The text of a configuration file
    config: String,
    /// The environment variables from which that file takes its secrets
    variables: BTreeMap<String, Option<String>>,
}

declare!(export_config: access = Administrator, scope = System, cluster = Local, audited = Exports);
/// Export the configuration as one file
///
/// It combines the configuration file, the run-time changes and the environment, and leaves out the defaults. The settings
/// of one node, such as its name and addresses, are included only with `node`.
#[utoipa::path(post, path = "/config/export", tag = "Configuration", params(ExportQuery), responses((status = 200, body = ConfigExport)))]
pub(crate) async fn export_config(
    Context {
        broker,
        auth,
        caller,
        ..
    }: Context,
    Parameters(ExportQuery { secrets }): Parameters<ExportQuery>,
) -> Result<Json<ConfigExport>, Problem> {
    // The holder of this key can read the broker's files, so it learns nothing new.
    let is_local = &*caller.name == KeyLine::LOCAL_NAME
        && auth.keys.revalidate(&caller, time::now()).is_some();
    if secrets != Secrets::Hidden && !is_local {
        let message = "only the key in this node's file `api.key` may export secrets";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    let export = broker.export_config(cluster::is_node_only()).await;
    let export = export.map_err(|why| {
        Problem::bad_request(format!(
            "the configuration can't be exported as one file: {why}"
        ))
    })?;
    let values = export.secrets.into_iter();
    let (config, variables) = match secrets {
        Secrets::Hidden => (export.text, values.map(|(name, _)| (name, None)).collect()),
        Secrets::Inline => (export.text_with_secrets, BTreeMap::new()),
        Secrets::Separate => (
            export.text,
            values.map(|(name, it)| (name, Some(it))).collect(),
        ),
    };
    Ok(Json(ConfigExport { config, variables }))
}
