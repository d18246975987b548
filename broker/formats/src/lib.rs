//! Payload formats for rules: the schema registry, Sparkplug B and jq.
