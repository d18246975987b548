//! The list of all kinds of bridges.

use std::sync::LazyLock;

#[cfg(feature = "kafka")]
use crate::kafka;
use crate::kind::Kind;
#[cfg(feature = "s3")]
use crate::s3;
use crate::{clickhouse, http, influxdb, mongodb, mqtt, mysql, postgresql, redis};

/// One line per `type`: `Kind::of::<C>("type", "Title").action::<A>().source::<S>().done()`.
pub(crate) static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    vec![
        Kind::of::<http::Http>("http", "HTTP")
            .action::<http::Webhook>()
            .done(),
        Kind::of::<mqtt::Mqtt>("mqtt", "MQTT broker")
            .action::<mqtt::Publisher>()
            .source::<mqtt::Subscriber>()
            .done(),
        #[cfg(feature = "kafka")]
        Kind::of::<kafka::Kafka>("kafka_producer", "Kafka producer")
            .action::<kafka::KafkaAction>()
            .done(),
        #[cfg(feature = "kafka")]
        Kind::of::<kafka::Kafka>("kafka_consumer", "Kafka consumer")
            .source::<kafka::KafkaSource>()
            .done(),
        Kind::of::<postgresql::PostgreSql>("pgsql", "PostgreSQL")
            .action::<postgresql::PostgreSqlAction>()
            .done(),
        Kind::of::<postgresql::PostgreSql>("timescale", "TimescaleDB")
            .action::<postgresql::PostgreSqlAction>()
            .done(),
        Kind::of::<mysql::MySql>("mysql", "MySQL")
            .action::<mysql::MySqlAction>()
            .done(),
        Kind::of::<redis::Redis>("redis", "Redis")
            .action::<redis::RedisAction>()
            .source::<redis::RedisSource>()
            .done(),
        Kind::of::<mongodb::MongoDb>("mongodb", "MongoDB")
            .action::<mongodb::MongoDbAction>()
            .done(),
        Kind::of::<influxdb::InfluxDb>("influxdb", "InfluxDB")
            .action::<influxdb::InfluxDbAction>()
            .done(),
        Kind::of::<clickhouse::ClickHouse>("clickhouse", "ClickHouse")
            .action::<clickhouse::ClickHouseAction>()
            .done(),
        #[cfg(feature = "s3")]
        Kind::of::<s3::S3>("s3", "Amazon S3")
            .action::<s3::S3Action>()
            .done(),
    ]
});
