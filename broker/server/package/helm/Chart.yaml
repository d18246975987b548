apiVersion: v2
name: skein
description: A cluster of the Skein MQTT broker
type: application
version: 0.7.0
appVersion: "0.7.0"
