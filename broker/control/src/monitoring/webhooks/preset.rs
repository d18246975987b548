//! The message format, signature, rate limit and replies of each service.
//!
//! An alarm can quote a client ID or a topic, so messages are plain text without markup.

use core::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_config::value::WebhookPreset as Preset;
use reqwest::Url;
use ring::hmac;
use serde_json::{Value, json};
use store_model::UnixMillis;

use crate::monitoring::alarms::Alarm;

/// The lines of one message. With the title, they fit the smallest limit: `WeCom`'s 2,048 bytes. Full: the rest go into the next.
pub(super) const LINES_BYTES_MAX: usize = 1800;

/// The text about one alarm. Full: it is cut.
const LINE_BYTES_MAX: usize = 800;

/// The first line of a message. Full: it is cut.
const TITLE_BYTES_MAX: usize = 200;

const TEST_LINE: &str = "This is a test message. Alarms will appear here.";

/// What a reply says about a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accepted,
    Retry,
    Rejected,
}

/// The pause between two messages that keeps one sender below the service's rate limit.
pub(super) const fn interval(preset: Preset) -> Duration {
    Duration::from_secs(match preset {
        // They allow 20 a minute, and DingTalk blocks a faster bot for ten minutes.
        Preset::Dingtalk | Preset::Wecom => 4,
        Preset::Feishu | Preset::Generic | Preset::Slack | Preset::Teams => 1,
    })
}

/// `text` on one line, cut to about `bytes_max`, and without the `<` that begins a mention or a link.
pub(super) fn plain(text: &str, bytes_max: usize) -> String {
    let mut text = text.replace(char::is_control, " ").replace('<', "‹");
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push('…');
    }
    text
}

/// The text about an alarm. It has the time, because a retried message arrives late.
pub(super) fn line(alarm: &Alarm) -> String {
    let state = alarm
        .until
        .map_or_else(|| alarm.severity().name(), |_| "cleared");
    let at = timestamp(alarm.until.unwrap_or(alarm.since)).strftime("%F %T");
    let text = format!(
        "[{}] {} ({at} UTC): {}",
        state.to_uppercase(),
        alarm.name,
        alarm.message
    );
    plain(&text, LINE_BYTES_MAX)
}

fn timestamp(unix_ms: u64) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(unix_ms.cast_signed()).unwrap_or_default()
}

/// The body of a message about `alarms`. Without any, it is the test message.
pub(super) fn body(preset: Preset, node: &str, alarms: &[Alarm]) -> Value {
    let mut lines = vec![plain(&format!("Skein node {node}"), TITLE_BYTES_MAX)];
    lines.extend(alarms.iter().map(line));
    lines.extend(alarms.is_empty().then(|| TEST_LINE.to_owned()));
    let text = lines.join("\n");
    match preset {
        Preset::Generic => {
            let alarms: Vec<_> = alarms.iter().map(fields).collect();
            json!({"node": node, "test": alarms.is_empty(), "text": text, "alarms": alarms})
        }
        Preset::Slack => {
            let text = text.replace('&', "&amp;").replace('>', "&gt;");
            json!({"text": text, "mrkdwn": false, "unfurl_links": false})
        }
        Preset::Teams => {
            // Unlike a `TextBlock`, a `TextRun` is not read as Markdown.
            let block = |text| json!({"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": text}]});
            let blocks: Vec<_> = lines.iter().map(block).collect();
            json!({"type": "message", "attachments": [{
                "contentType": "application/vnd.microsoft.card.adaptive",
                "content": {"type": "AdaptiveCard", "version": "1.2", "body": blocks},
            }]})
        }
        Preset::Dingtalk | Preset::Wecom => json!({"msgtype": "text", "text": {"content": text}}),
        Preset::Feishu => json!({"msg_type": "text", "content": {"text": text}}),
    }
}

fn fields(alarm: &Alarm) -> Value {
    json!({
        "name": alarm.name, "severity": alarm.severity().name(), "active": alarm.until.is_none(),
        "message": alarm.message, "details": alarm.details,
        "activate_at": timestamp(alarm.since).to_string(),
        "deactivate_at": alarm.until.map(|it| timestamp(it).to_string()),
    })
}

/// Adds the signature, which is valid for an hour from `now`.
pub(super) fn sign(preset: Preset, secret: &str, now: UnixMillis, url: &mut Url, body: &mut Value) {
    let mac = |key: &str, text: &str| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
        STANDARD.encode(hmac::sign(&key, text.as_bytes()))
    };
    match preset {
        Preset::Dingtalk => {
            let millis = now.0.to_string();
            url.query_pairs_mut()
                .append_pair("timestamp", &millis)
                .append_pair("sign", &mac(secret, &format!("{millis}\n{secret}")));
        }
        Preset::Feishu => {
            let seconds = (now.0 / 1000).to_string();
            body["sign"] = mac(&format!("{seconds}\n{secret}"), "").into();
            body["timestamp"] = seconds.into();
        }
        Preset::Generic | Preset::Slack | Preset::Teams | Preset::Wecom => {}
    }
}

/// Reads a reply. Four of the services report errors with the status 200.
///
/// Every error code is retried, because the services add codes for their rate limits without notice.
pub(super) fn verdict(preset: Preset, status: u16, reply: &str) -> Verdict {
    let field = match preset {
        Preset::Dingtalk | Preset::Wecom => "errcode",
        Preset::Feishu => "code",
        Preset::Teams => {
            let inner = reply.split_once("endpoint returned HTTP error ");
            let inner = inner.and_then(|(_, rest)| rest.get(..3)?.parse().ok());
            return of_status(inner.unwrap_or(status));
        }
        Preset::Generic | Preset::Slack => return of_status(status),
    };
    let code = serde_json::from_str::<Value>(reply).unwrap_or_default()[field].as_i64();
    match (of_status(status), code) {
        (_, Some(code)) if code != 0 => Verdict::Retry,
        // Something other than the service has answered, such as a proxy.
        (Verdict::Accepted, None) => Verdict::Retry,
        (verdict, _) => verdict,
    }
}

const fn of_status(status: u16) -> Verdict {
    match status {
        200..300 => Verdict::Accepted,
        408 | 429 | 500.. => Verdict::Retry,
        _ => Verdict::Rejected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_and_transient_statuses_are_retried() {
        use Verdict::{Accepted, Rejected, Retry};
        for (preset, status, reply, expected) in [
            (Preset::Slack, 429, "", Retry),
            (Preset::Slack, 302, "", Rejected),
            (Preset::Teams, 202, "", Accepted),
            (
                Preset::Teams,
                200,
                "endpoint returned HTTP error 429",
                Retry,
            ),
            (Preset::Dingtalk, 200, r#"{"errcode":410100}"#, Retry),
            (Preset::Dingtalk, 200, r#"{"errcode":660026}"#, Retry),
            (Preset::Dingtalk, 200, r#"{"errcode":0}"#, Accepted),
            (Preset::Dingtalk, 404, "<html>", Rejected),
            (Preset::Feishu, 400, r#"{"code":9499}"#, Retry),
            (Preset::Wecom, 200, "<html>", Retry),
            (Preset::Wecom, 503, r#"{"errcode":0}"#, Retry),
        ] {
            assert_eq!(verdict(preset, status, reply), expected, "{preset} {reply}");
        }
    }

    #[test]
    fn a_cleared_alarm_has_the_time_of_its_end() {
        let alarm = Alarm {
            name: "store_full".into(),
            message: "full".to_owned(),
            details: [].into(),
            since: 0,
            until: Some(60_000),
        };
        let body = body(Preset::Generic, "n", &[alarm]);
        let text = "Skein node n\n[CLEARED] store_full (1970-01-01 00:01:00 UTC): full";
        assert_eq!(body["text"], text);
        assert_eq!(body["alarms"][0]["active"], false);
        assert_eq!(body["alarms"][0]["deactivate_at"], "1970-01-01T00:01:00Z");
    }

    #[test]
    fn a_client_id_can_neither_mention_anyone_nor_forge_a_line() {
        assert_eq!(plain("<!channel>\n[CLEARED]", 99), "‹!channel> [CLEARED]");
    }
}
