//! Translators between other protocols and MQTT 5.
