//! The `LwM2M` gateway, from its configuration and its object definitions.

use std::fs;
use std::sync::Arc;

use broker_config::value::UpdateCondition;
use broker_config::{BootstrapConfig, Lwm2mConfig, Lwm2mReportsConfig};
use shard_gateway::Gateway;
use shard_gateway::lwm2m::{Bootstrap, Lwm2m, Objects, Topic};
use wire_message::{FilterRef, Qos, TopicRef};

use super::mqtt_sn::validation;

pub(super) fn gateway(config: &Lwm2mConfig) -> Result<Arc<dyn Gateway>, String> {
    if config.lifetime_min.0 > config.lifetime_max.0 {
        return Err("lifetime_min is greater than lifetime_max".to_owned());
    }
    let topics = &config.translators;
    let reports = |name, it: &Lwm2mReportsConfig, default| topic(name, &it.topic, it.qos, default);
    Ok(Arc::new(Lwm2m {
        objects: objects(&config.xml_dir).map_err(|cause| format!("xml_dir: {cause}"))?,
        lifetime_min: config.lifetime_min.0,
        lifetime_max: config.lifetime_max.0,
        queue_window: config.qmode_time_window.0,
        auto_observe: config.auto_observe,
        publish_every_update: config.update_msg_publish_condition == UpdateCondition::Always,
        bind_endpoint_name: config.bind_endpoint_name,
        block_size_max: config.blockwise.max_block_size.into(),
        command: topic("command", &topics.command.topic, topics.command.qos, "dn/#")?,
        response: reports("response", &topics.response, "up/resp")?,
        notify: reports("notify", &topics.notify, "up/notify")?,
        register: reports("register", &topics.register, "up/resp")?,
        update: reports("update", &topics.update, "up/resp")?,
        bootstrap: bootstrap(&config.bootstrap)?,
        validation: validation(config.validate_address),
    }))
}

fn topic(name: &str, written: &str, qos: u8, default: &str) -> Result<Topic, String> {
    let text = if written.is_empty() { default } else { written };
    let invalid = |cause: &dyn std::fmt::Display| format!("translators.{name}.topic: {cause}");
    wire_message::check_text(text.as_bytes()).map_err(|cause| invalid(&cause))?;
    if name == "command" {
        FilterRef::new(text).map_err(|cause| invalid(&cause))?;
    } else {
        TopicRef::new(text).map_err(|cause| invalid(&cause))?;
    }
    Ok(Topic {
        topic: text.to_owned(),
        qos: Qos::from_bits(qos).unwrap_or_default(),
    })
}

fn bootstrap(config: &BootstrapConfig) -> Result<Option<Bootstrap>, String> {
    let uri = config.server_uri.clone();
    if !config.enable {
        Ok(None)
    } else if uri.is_empty() {
        Ok(Some(Bootstrap::Commands))
    } else if uri.starts_with("coap://") {
        Ok(Some(Bootstrap::Server {
            uri,
            lifetime_s: config.lifetime.0.as_secs(),
        }))
    } else {
        Err("bootstrap.server_uri must begin with coap://; provision keys by commands".to_owned())
    }
}

/// Loads the XML object definitions in `folder`. Files are read in the order of their names, so a
/// later one overrides an earlier one.
fn objects(folder: &str) -> Result<Objects, String> {
    let mut objects = Objects::default();
    if folder.is_empty() {
        return Ok(objects);
    }
    let entries = fs::read_dir(folder).and_then(|entries| {
        entries
            .map(|entry| Ok(entry?.path()))
            .collect::<Result<Vec<_>, _>>()
    });
    let mut paths = entries.map_err(|error| format!("cannot read {folder}: {error}"))?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "xml"));
    paths.sort();
    for path in paths {
        let added = broker_config::read_regular_text(&path)
            .map_err(|error| error.to_string())
            .and_then(|xml| objects.add_xml(&xml).map_err(|error| error.to_string()));
        added.map_err(|cause| format!("{}: {cause}", path.display()))?;
    }
    Ok(objects)
}
