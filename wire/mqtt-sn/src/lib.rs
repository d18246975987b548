//! MQTT-SN 1.2 codec.
