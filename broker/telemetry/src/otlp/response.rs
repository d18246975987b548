//! What a collector's response means, and whether the request is sent again (OTLP/HTTP, "Failures").

use core::time::Duration;
use std::time::SystemTime;

use serde_json::Value;
use ureq::Body;
use ureq::http::{Response, header};

/// Retries of one request. Then its records are dropped, and counted.
const RETRIES_MAX: u32 = 14;

/// Longest pause of the exponential backoff, which starts at one second.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// Longest `Retry-After` that is honoured. Longer: capped.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(5);

/// Bytes of a response body that are read. More: the body is ignored.
const BODY_BYTES_MAX: u64 = 64 << 10;

/// Why an export failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    /// An HTTP error that must not be retried.
    #[error("the collector responded with status {0}")]
    Status(u16),
    /// The collector is overloaded or unavailable, and may have said for how long.
    #[error("the collector responded with status {0}")]
    Busy(u16, Option<Duration>),
    /// The collector accepted the request, but rejected `count` items.
    #[error("the collector rejected {count} items: {message:?}")]
    Rejected { count: u64, message: String },
    /// There was no response.
    #[error(transparent)]
    Transport(#[from] ureq::Error),
}

impl ExportError {
    /// The pause that the collector asked for.
    const fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Busy(_, pause) => *pause,
            Self::Status(_) | Self::Rejected { .. } | Self::Transport(_) => None,
        }
    }

    /// The pause before the next attempt, after so many `retries`; `None` if there is to be none.
    pub(super) fn retry_delay(&self, retries: u32) -> Option<Duration> {
        let is_retryable = matches!(self, Self::Busy(..) | Self::Transport(_));
        (is_retryable && retries < RETRIES_MAX).then(|| {
            let backoff = Duration::from_secs(1 << retries).min(BACKOFF_MAX);
            backoff.max(self.retry_after().unwrap_or_default())
        })
    }
}

/// Whether the collector accepted everything.
pub(super) fn check(mut response: Response<Body>, now: SystemTime) -> Result<(), ExportError> {
    match response.status().as_u16() {
        200..=299 => {}
        status @ (429 | 502..=504) => {
            return Err(ExportError::Busy(status, retry_after(&response, now)));
        }
        status => return Err(ExportError::Status(status)),
    }
    let body = response.body_mut().with_config().limit(BODY_BYTES_MAX);
    let body = body.read_to_vec().unwrap_or_default();
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let partial = &body["partialSuccess"];
    let count = ["rejectedLogRecords", "rejectedDataPoints", "rejectedSpans"]
        .map(|name| &partial[name])
        .into_iter()
        // A 64-bit integer is a string or a number in protobuf's JSON.
        .find_map(|count| count.as_u64().or_else(|| count.as_str()?.parse().ok()));
    match count {
        None | Some(0) => Ok(()),
        Some(count) => {
            let message = partial["errorMessage"].as_str().unwrap_or_default().into();
            Err(ExportError::Rejected { count, message })
        }
    }
}

/// `Retry-After` holds seconds or a date.
fn retry_after(response: &Response<Body>, now: SystemTime) -> Option<Duration> {
    let text = response.headers().get(header::RETRY_AFTER)?.to_str().ok()?;
    let pause = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => httpdate::parse_http_date(text)
            .ok()?
            .duration_since(now)
            .ok()?,
    };
    Some(pause.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(status: u16, retry_after: &str, body: &str) -> Result<(), ExportError> {
        let response = Response::builder().status(status);
        let response = response.header(header::RETRY_AFTER, retry_after);
        let response = response.body(Body::builder().data(body)).unwrap();
        check(response, SystemTime::UNIX_EPOCH)
    }

    fn delay_s(status: u16, retry_after: &str, retries: u32) -> Option<u64> {
        let error = outcome(status, retry_after, "").unwrap_err();
        error.retry_delay(retries).map(|delay| delay.as_secs())
    }

    #[test]
    fn only_four_statuses_are_retried_and_not_forever() {
        let retried = (300..600).filter(|status| delay_s(*status, "", 0).is_some());
        assert_eq!(retried.collect::<Vec<_>>(), [429, 502, 503, 504]);
        let delays: Vec<_> = (0..99).map_while(|done| delay_s(503, "", done)).collect();
        assert_eq!(delays[..7], [1, 2, 4, 8, 16, 30, 30]);
        assert_eq!(delays.len(), 14);
    }

    #[test]
    fn retry_after_is_honoured_up_to_a_limit() {
        assert_eq!(delay_s(429, "60", 0), Some(60));
        assert_eq!(delay_s(503, "Thu, 01 Jan 1970 00:02:00 GMT", 0), Some(120));
        assert_eq!(delay_s(503, "86400", 0), Some(300));
        assert_eq!(delay_s(503, "0", 0), Some(1));
    }

    #[test]
    fn a_partial_success_is_reported_and_not_retried() {
        for body in ["", "{}", r#"{"partialSuccess":{"rejectedSpans":"0"}}"#] {
            assert!(outcome(200, "", body).is_ok(), "{body}");
        }
        let body = r#"{"partialSuccess":{"rejectedLogRecords":"3","errorMessage":"too old"}}"#;
        let error = outcome(200, "", body).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the collector rejected 3 items: \"too old\""
        );
        assert_eq!(error.retry_delay(0), None);
    }
}
