//! The text of a file to import.

use axum::RequestExt as _;
use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use serde::Deserialize;
use utoipa::IntoParams;
use wire_text::Encoding;

use super::error::Problem;
use super::extract::{Parameters, body_error};

/// The encoding of an uploaded file.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct EncodingQuery {
    /// Character encoding of a file without a byte order mark, such as `gbk`; default: `utf-8`
    encoding: Option<String>,
}

/// A request body that is or contains a file, and the request's [`EncodingQuery`].
pub(crate) struct FileBody {
    pub(crate) bytes: Bytes,
    pub(crate) encoding: Option<String>,
}

impl<S: Send + Sync> FromRequest<S> for FileBody {
    type Rejection = Problem;

    async fn from_request(mut request: Request, state: &S) -> Result<Self, Problem> {
        let Parameters(EncodingQuery { encoding }) = request.extract_parts().await?;
        let bytes = Bytes::from_request(request, state).await;
        let bytes = bytes.map_err(|error| body_error(error.status(), error.body_text()))?;
        Ok(Self { bytes, encoding })
    }
}

/// Decodes a file to import in the encoding that the request names.
pub(crate) fn import_text(bytes: &[u8], encoding: Option<&str>) -> Result<String, String> {
    let encoding = encoding.map_or_else(|| Ok(Encoding::default()), str::parse)?;
    let text = encoding.decode(bytes);
    text.map_err(|error| format!("{error}, or name its `encoding`, such as gbk"))
}
