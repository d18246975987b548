//! The S3 action: one object per message, or one per batch.

use core::num::NonZeroU32;
use std::collections::BTreeMap;

use async_trait::async_trait;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use shard_rules::Output;
use utoipa::ToSchema;

use super::container::{Container, Parts};
use super::key::{KeyTemplate, Origin, check_bucket, check_key};
use super::{Refusal, S3, Session};
use crate::contract::{Action, Batching, Failure, Settings};
use crate::setting::{ByteCount, Interval, Templated};
use crate::skeleton::is_constant;
use crate::{Entry, Error};

/// The largest `max_bytes`. An object is built in memory and uploaded in one request.
const OBJECT_BYTES_MAX: u64 = 128 << 20;

/// Error codes that the key or the content of one object causes. The last ones are `MinIO`'s.
const REJECTED_CODES: [&str; 7] = [
    "EntityTooLarge",
    "InvalidURI",
    "KeyTooLongError",
    "XMinioInvalidObjectName",
    "XMinioInvalidResourceName",
    "XMinioObjectExistsAsDirectory",
    "XMinioParentIsObject",
];

/// The objects to upload.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct S3Parameters {
    #[serde(default)]
    mode: Mode,
    /// Bucket name. It may have placeholders in the mode `direct`.
    bucket: Templated,
    /// Object key. In the mode `aggregated`, the placeholders are `${action}`, `${node}`,
    /// `${sequence}` and `${datetime.rfc3339utc}`, and those that it lacks are appended.
    key: Templated,
    /// Content of an object in the mode `direct`.
    #[serde(default = "whole_output")]
    content: Templated,
    #[serde(default)]
    container: Container,
    #[serde(default)]
    aggregation: Aggregation,
    /// Canned ACL, such as `private` or `bucket_owner_full_control`.
    acl: Option<String>,
    /// Further request headers, such as `x-amz-storage-class`.
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

/// One object per message (`direct`), or one for many (`aggregated`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Mode {
    #[default]
    Direct,
    Aggregated,
}

/// An aggregated object is uploaded when it reaches the first of these limits.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct Aggregation {
    /// Age of its first record.
    time_interval: Interval,
    /// Number of records.
    #[schema(value_type = u32, minimum = 1)]
    max_records: NonZeroU32,
    /// Size of the outputs, at most 128MB. Keep it well below `max_buffer_bytes`.
    max_bytes: ByteCount,
}

impl Default for Aggregation {
    fn default() -> Self {
        Self {
            time_interval: Interval::seconds(30 * 60),
            max_records: NonZeroU32::MIN.saturating_add(99_999),
            max_bytes: ByteCount(16 << 20),
        }
    }
}

fn whole_output() -> Templated {
    Templated::literal("${.}")
}

impl Settings for S3Parameters {
    const IGNORED: &'static [&'static str] = &["max_part_size", "min_part_size"];
    const EXAMPLE: &'static str = r#"{"bucket": "messages", "key": "${clientid}/${id}.json"}"#;
}

/// The action.
#[derive(Debug)]
pub(crate) struct S3Action {
    parameters: S3Parameters,
    headers: HeaderMap,
    /// In the mode `aggregated`.
    key: Option<KeyTemplate>,
    name: String,
}

/// A rendered output.
#[derive(Debug)]
pub(crate) enum Upload {
    Object {
        bucket: String,
        key: String,
        content: bytes::Bytes,
    },
    Record {
        parts: Parts,
        created_ms: u64,
        position: u64,
    },
}

#[async_trait]
impl Action for S3Action {
    type Connector = S3;
    type Parameters = S3Parameters;
    type Item = Upload;

    fn new(parameters: S3Parameters, _: &S3) -> Result<Self, Error> {
        let is_aggregated = parameters.mode == Mode::Aggregated;
        if is_aggregated || is_constant(&parameters.bucket) {
            check_bucket(&parameters.bucket.source()).map_err(|it| Error::new("bucket", it))?;
        }
        if !(1..=OBJECT_BYTES_MAX).contains(&parameters.aggregation.max_bytes.0) {
            return Err(Error::new("aggregation.max_bytes", "expected 1B to 128MB"));
        }
        let interval = parameters.aggregation.time_interval.0;
        let key = is_aggregated.then(|| KeyTemplate::new(parameters.key.source(), interval));
        Ok(Self {
            key: key.transpose().map_err(|error| Error::new("key", error))?,
            headers: headers(&parameters)?,
            parameters,
            name: String::new(),
        })
    }

    fn named(&mut self, name: &str) {
        name.clone_into(&mut self.name);
    }

    fn batching(&self) -> Batching {
        let aggregation = &self.parameters.aggregation;
        let records = aggregation.max_records.get().try_into();
        match self.parameters.mode {
            Mode::Direct => Batching {
                size_max: 1,
                ..Batching::new(1, 16)
            },
            Mode::Aggregated => Batching {
                bytes: aggregation.max_bytes.as_usize(),
                time: aggregation.time_interval.0,
                ..Batching::new(records.unwrap_or(usize::MAX), 1)
            },
        }
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<Upload, String> {
        let it = &self.parameters;
        if it.mode == Mode::Aggregated {
            return Ok(Upload::Record {
                parts: it.container.render(output)?,
                created_ms: entry.created_ms,
                position: entry.sequence,
            });
        }
        let (bucket, key) = (it.bucket.text(output)?, it.key.text(output)?);
        check_bucket(&bucket).and(check_key(&key))?;
        let content = it.content.bytes(output)?.into();
        Ok(Upload::Object {
            bucket,
            key,
            content,
        })
    }

    async fn send(&self, session: &Session, uploads: &[Upload]) -> Result<(), Failure> {
        let (bucket, key, content) = match &uploads[0] {
            Upload::Object {
                bucket,
                key,
                content,
            } => (bucket.clone(), key.clone(), content.clone()),
            &Upload::Record {
                created_ms,
                position,
                ..
            } => {
                let key = self.key.as_ref().expect("only aggregation gives records");
                let (action, node) = (&*self.name, &*session.node);
                let key = key.render(Origin {
                    action,
                    node,
                    created_ms,
                    position,
                });
                (
                    self.parameters.bucket.source(),
                    key,
                    self.aggregate(uploads)?.into(),
                )
            }
        };
        let url = session.s3.url(&bucket, &key).map_err(Failure::Rejected)?;
        let put = session.request(Method::PUT, url, self.headers.clone(), content);
        match put.await.map_err(|refusal| self.failure(refusal)) {
            // Halving helps if an object is too large. In an outage it would only leave many small ones.
            Err(Failure::Retry(message))
                if self.key.is_some() && self.check(session).await.is_err() =>
            {
                Err(Failure::Unavailable(message))
            }
            result => result,
        }
    }

    async fn check(&self, session: &Session) -> Result<(), String> {
        if !is_constant(&self.parameters.bucket) {
            return Ok(());
        }
        let mut url = session.s3.url(&self.parameters.bucket.source(), "")?;
        url.set_query(Some("max-keys=1"));
        session.list(url).await
    }
}

impl S3Action {
    fn aggregate(&self, uploads: &[Upload]) -> Result<Vec<u8>, Failure> {
        let records = uploads.iter().filter_map(|upload| match upload {
            Upload::Record { parts, .. } => Some(parts),
            Upload::Object { .. } => None,
        });
        let object = self
            .parameters
            .container
            .write(&records.collect::<Vec<_>>());
        object.map_err(|error| Failure::Rejected(error.to_string()))
    }

    /// Classifies an error. A bad bucket or key rejects the object only if it is rendered from the message.
    fn failure(&self, Refusal { code, message }: Refusal) -> Failure {
        let is_about_bucket = ["NoSuchBucket", "InvalidBucketName"].contains(&code.as_str());
        if (self.key.is_none() && REJECTED_CODES.contains(&code.as_str()))
            || (is_about_bucket && !is_constant(&self.parameters.bucket))
        {
            Failure::Rejected(message)
        } else {
            Failure::Retry(message)
        }
    }
}

fn headers(parameters: &S3Parameters) -> Result<HeaderMap, Error> {
    let mut headers = HeaderMap::new();
    if parameters.mode == Mode::Aggregated {
        let content_type = parameters.container.content_type();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    }
    let acl = parameters.acl.iter();
    let acl = acl.map(|acl| ("acl", "x-amz-acl", acl.replace('_', "-")));
    let given = parameters.headers.iter();
    let given = given.map(|(name, value)| ("headers", name.as_str(), value.clone()));
    for (key, name, value) in acl.chain(given) {
        let value = HeaderValue::try_from(value)
            .ok()
            .filter(|it| it.to_str().is_ok());
        let name = HeaderName::try_from(name).map_err(|error| Error::new(key, error))?;
        if ["authorization", "content-length", "host"].contains(&name.as_str()) {
            return Err(Error::new(key, format!("`{name}` cannot be set")));
        }
        headers.insert(
            name,
            value.ok_or_else(|| Error::new(key, "expected printable ASCII"))?,
        );
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{S3Settings, refusal};
    use super::*;
    use crate::harness::action;

    #[test]
    fn only_errors_that_a_message_causes_reject_it() {
        let settings = serde_json::from_str(S3Settings::EXAMPLE).unwrap();
        for (mode, bucket, code, is_rejected) in [
            ("direct", "abc", "KeyTooLongError", true),
            ("direct", "${b}", "NoSuchBucket", true),
            ("direct", "abc", "NoSuchBucket", false),
            ("direct", "abc", "SlowDown", false),
            ("direct", "abc", "SignatureDoesNotMatch", false),
            ("aggregated", "abc", "KeyTooLongError", false),
        ] {
            let parameters = json!({"mode": mode, "bucket": bucket, "key": "k"});
            let action: S3Action = action(&settings, &parameters).unwrap();
            let body = format!("<Error><Code>{code}</Code><Message>Why</Message></Error>");
            let expected = if is_rejected {
                Failure::Rejected
            } else {
                Failure::Retry
            };
            assert_eq!(
                action.failure(refusal(400, &body)),
                expected(format!("{code}: Why"))
            );
        }
    }
}
