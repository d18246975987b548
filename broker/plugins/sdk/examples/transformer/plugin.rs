//! Turns a bare number into a JSON reading, and drops everything else.

use skein_plugin::{Message, Publish, count, hooks, setting};

fn on_publish(message: &Message) -> Publish {
    let payload = Some(message.payload()).filter(|it| it.len() <= 64);
    let text = String::from_utf8(payload.unwrap_or_default()).unwrap_or_default();
    let Some(value) = text.trim().parse::<f64>().ok().filter(|it| it.is_finite()) else {
        count("dropped", 1);
        return Publish::Drop;
    };
    let unit = setting("unit").unwrap_or_default();
    Publish::Payload(format!(r#"{{"value":{value},"unit":"{unit}"}}"#).into())
}

hooks! { publish: on_publish }
