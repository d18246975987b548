//! The Redis action: one command per message.

use core::time::Duration;
use std::collections::BTreeMap;

use async_trait::async_trait;
use broker_net::redis::{Link, message};
use futures_util::future::join_all;
use redis::aio::MultiplexedConnection;
use redis::{Cmd, ErrorKind, Pipeline, RedisError, Value, cmd};
use serde::{Deserialize, Serialize};
use shard_rules::Output;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::{Links, Redis};
use crate::contract::{Action, Batching, Failure, Settings};
use crate::setting::Templated;
use crate::skeleton::is_constant;
use crate::{Entry, Error};

/// Commands that change the state of the connection, or do not have exactly one reply.
const STATEFUL: [&str; 13] = [
    "AUTH",
    "CLIENT",
    "HELLO",
    "MONITOR",
    "MULTI",
    "PSUBSCRIBE",
    "PSYNC",
    "QUIT",
    "RESET",
    "SELECT",
    "SSUBSCRIBE",
    "SUBSCRIBE",
    "SYNC",
];

/// Parts of `ERR` replies that no message causes. Scripts report other errors with that code too.
const RETRIED_TEXTS: [&str; 11] = [
    "ACL failure in script",
    "ERR Error compiling script",
    "ERR Function not found",
    "ERR max number of clients",
    "ERR unknown command",
    "ERR unknown subcommand",
    "ERR wrong number of arguments",
    "MISCONF ",
    "OOM command not allowed",
    READ_ONLY,
    "The user executing the script can't",
];

/// Codes of the replies that describe a node of a cluster, or its slots.
const NODE_CODES: [&str; 11] = [
    "ASK",
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "MOVED",
    "NOREPLICAS",
    "OOM",
    "READONLY",
    "TRYAGAIN",
];

/// A node of a cluster is down if it does not reply in this time. Redis itself reports `BUSY` after 5 seconds.
const NODE_REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Part of a replica's reply to a write.
const READ_ONLY: &str = "READONLY You can't write";

/// How long `WAIT` waits for replicas, in milliseconds.
const WAIT_MS: u32 = 2000;

/// The command that runs for each message.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RedisParameters {
    /// The command name and its arguments. Each element stays one argument, except for the result of
    /// `map_to_redis_hset_args` in `HSET` and `HMSET`.
    command_template: Vec<Templated>,
    /// Replicas that must confirm a batch (`WAIT`), so that a failover keeps it. Not in a cluster.
    #[serde(default)]
    min_replicas: u8,
}

impl Settings for RedisParameters {
    const EXAMPLE: &'static str = r#"{"command_template": ["RPUSH", "messages", "${payload}"]}"#;
}

/// The action.
#[derive(Debug)]
pub(crate) struct RedisAction {
    /// The command name and its arguments.
    words: Vec<Templated>,
    /// Whether it is an `HSET` or `HMSET` with an unpaired argument, which must expand to
    /// field-value pairs.
    takes_pairs: bool,
    inflight: usize,
    min_replicas: u8,
}

#[async_trait]
impl Action for RedisAction {
    type Connector = Redis;
    type Parameters = RedisParameters;
    /// The key of the client, and the command.
    type Item = (u64, Cmd);

    fn new(parameters: RedisParameters, connector: &Redis) -> Result<Self, Error> {
        let (words, min_replicas) = (parameters.command_template, parameters.min_replicas);
        if min_replicas > 0 && connector.is_cluster {
            return Err(Error::new("min_replicas", "must be 0 in a cluster"));
        }
        let name = words.first().map(|it| it.source().to_ascii_uppercase());
        let problem = match name.as_deref() {
            None | Some("") => "expected a command",
            Some(name) if STATEFUL.contains(&name) => "this command changes the connection's state",
            Some(_) if !is_constant(&words[0]) => "the command name must not have placeholders",
            Some("EVAL") if !words.get(1).is_some_and(is_constant) => {
                "expected a script without placeholders: pass values as its arguments"
            }
            Some(name) => {
                return Ok(Self {
                    takes_pairs: matches!(name, "HSET" | "HMSET") && words.len() % 2 == 1,
                    words,
                    inflight: connector.inflight,
                    min_replicas,
                });
            }
        };
        Err(Error::new("command_template", problem))
    }

    fn batching(&self) -> Batching {
        Batching::new(500, self.inflight)
    }

    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<(u64, Cmd), String> {
        let mut command = Cmd::new();
        let mut count = 0_usize;
        for word in &self.words {
            let is_field = self.takes_pairs && count >= 2 && count.is_multiple_of(2);
            let pairs = is_field.then(|| pairs(word, output)).transpose()?.flatten();
            if let Some(pairs) = pairs {
                count += pairs.len();
                command.arg(pairs);
            } else {
                count += 1;
                command.arg(word.bytes(output)?.as_slice());
            }
        }
        if self.takes_pairs && (count == 2 || count % 2 == 1) {
            return Err(
                "expected fields with values, as `map_to_redis_hset_args` gives them".to_owned(),
            );
        }
        Ok((entry.key, command))
    }

    async fn send(&self, links: &Links, commands: &[(u64, Cmd)]) -> Result<(), Failure> {
        let link = links.take().await.map_err(Failure::Unavailable)?;
        let (result, is_usable) = match &link {
            Link::Server { connection, .. } => {
                let result = self
                    .run_on_server(&link, connection.clone(), commands)
                    .await;
                let is_usable = result.is_ok() || link.check().await.is_ok();
                (result, is_usable)
            }
            Link::Cluster(_) => {
                let (results, has_timed_out) = run_in_cluster(&link, commands).await;
                (Ok(results), !has_timed_out)
            }
        };
        if let Err(reason) = link.check_master() {
            links.health.demote(&reason);
        }
        if is_usable {
            links.idle().push(link);
        } else {
            // The others have probably failed too.
            links.idle().clear();
        }
        let results = result.map_err(Failure::Retry)?;
        if results.iter().all(Result::is_ok) {
            Ok(())
        } else {
            Err(Failure::Each(results))
        }
    }
}

/// The result of each command, and whether one has timed out.
///
/// A pipeline cannot span slots. Each client's commands run in turn, and the clients concurrently.
async fn run_in_cluster(link: &Link, commands: &[(u64, Cmd)]) -> (Vec<Result<(), Failure>>, bool) {
    let mut clients = BTreeMap::<u64, Vec<usize>>::new();
    for (index, (key, _)) in commands.iter().enumerate() {
        clients.entry(*key).or_default().push(index);
    }
    let mut runs = Vec::with_capacity(clients.len());
    for indexes in clients.values() {
        runs.push(run_in_turn(link, commands, indexes));
    }
    let runs = join_all(runs).await;
    let (mut results, mut has_timed_out) = (vec![Ok(()); commands.len()], false);
    for (indexes, (own, is_late)) in clients.values().zip(runs) {
        has_timed_out |= is_late;
        for (&index, result) in indexes.iter().zip(own) {
            results[index] = result;
        }
    }
    (results, has_timed_out)
}

/// Runs the commands at `indexes` until one must be repeated. Returns their results, and whether one has timed out.
async fn run_in_turn(
    link: &Link,
    commands: &[(u64, Cmd)],
    indexes: &[usize],
) -> (Vec<Result<(), Failure>>, bool) {
    let mut results = Vec::with_capacity(indexes.len());
    for &index in indexes {
        let reply = timeout(NODE_REPLY_TIMEOUT, link.query::<()>(&commands[index].1)).await;
        let has_timed_out = reply.is_err();
        let result = match reply {
            Ok(reply) => reply.map_err(|error| cluster_failure(&error)),
            Err(_) => Err(Failure::Delayed("a node does not reply".to_owned())),
        };
        if matches!(result, Err(Failure::Retry(_) | Failure::Delayed(_))) {
            results.resize(indexes.len(), result);
            return (results, has_timed_out);
        }
        results.push(result);
    }
    (results, false)
}

impl RedisAction {
    /// Runs the commands in one pipeline, and returns the result of each.
    async fn run_on_server(
        &self,
        link: &Link,
        mut connection: MultiplexedConnection,
        commands: &[(u64, Cmd)],
    ) -> Result<Vec<Result<(), Failure>>, String> {
        // Without this, each retry would run the commands again while a replica is missing.
        self.check_replication(link).await?;
        let mut pipeline = Pipeline::with_capacity(commands.len());
        for (_, command) in commands {
            pipeline.add_command(command.clone());
        }
        let replies = pipeline.ignore_errors().query_async(&mut connection).await;
        let replies: Vec<Value> = replies.map_err(|error| message(&error))?;
        let result = |reply: Value| reply.extract_error().map(drop).map_err(|it| failure(&it));
        let results: Vec<_> = replies.into_iter().map(result).collect();
        for result in &results {
            if let Err(Failure::Retry(reply)) = result
                && reply.contains(READ_ONLY)
            {
                link.demote(reply);
            }
        }
        self.check_replication(link).await?;
        Ok(results)
    }

    /// Checks that the server is still the master, and that enough replicas have all earlier writes.
    async fn check_replication(&self, link: &Link) -> Result<(), String> {
        link.check_master()?;
        let needed = self.min_replicas;
        if needed == 0 {
            return Ok(());
        }
        let count = link
            .query::<u32>(cmd("WAIT").arg(needed).arg(WAIT_MS))
            .await;
        // A replica refuses `WAIT`.
        let count = count
            .map_err(|it| message(&it))
            .inspect_err(|it| link.demote(it))?;
        if count < u32::from(needed) {
            return Err(format!("only {count} of {needed} replicas have confirmed"));
        }
        Ok(())
    }
}

/// Alternating hash fields and values, if `word` evaluates to an array of strings.
fn pairs<'a>(word: &'a Templated, output: &Output<'a>) -> Result<Option<Vec<&'a [u8]>>, String> {
    let value = word.template().value(output).map_err(|it| it.to_string())?;
    let shard_rules::Value::Array(items) = value else {
        return Ok(None);
    };
    let bytes = |item: &shard_rules::Value<'a>| {
        let shard_rules::Value::String(bytes) = *item else {
            return None;
        };
        Some(bytes)
    };
    Ok(items.iter().map(bytes).collect())
}

fn failure(error: &RedisError) -> Failure {
    let message = message(error);
    match error.code() {
        Some("WRONGTYPE" | "CROSSSLOT") => Failure::Rejected(message),
        Some("ERR") if !RETRIED_TEXTS.iter().any(|text| message.contains(text)) => {
            Failure::Rejected(message)
        }
        _ => Failure::Retry(message),
    }
}

/// An error of one node delays only the clients whose keys it has.
fn cluster_failure(error: &RedisError) -> Failure {
    let is_unreachable = matches!(
        error.kind(),
        ErrorKind::Io | ErrorKind::ClusterConnectionNotFound
    );
    if is_unreachable || error.code().is_some_and(|code| NODE_CODES.contains(&code)) {
        Failure::Delayed(message(error))
    } else {
        failure(error)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::harness::{action, render};

    fn command(words: &[&str]) -> Result<RedisAction, Error> {
        let settings = json!({"parameters": {"server": "127.0.0.1"}});
        action(&settings, &json!({"command_template": words}))
    }

    #[test]
    fn a_value_stays_one_argument() {
        let action = command(&["SET", "k:${a}", "${a}"]).unwrap();
        let packed = render(&action, &json!({"a": "x\r\nDEL y"})).unwrap();
        let expected = "*3\r\n$3\r\nSET\r\n$10\r\nk:x\r\nDEL y\r\n$8\r\nx\r\nDEL y\r\n";
        assert_eq!(packed.1.get_packed_command(), expected.as_bytes());
    }

    #[test]
    fn an_array_gives_the_fields_of_a_hash_only_where_a_word_is_lacking() {
        let packed = |words: &[&str], fields| {
            let command = render(&command(words).unwrap(), &json!({"f": fields}));
            command.map(|it| it.1.get_packed_command())
        };
        let pairs = || json!(["a", "1 2"]);
        assert_eq!(
            packed(&["hset", "k", "${f}", "t", "${f}"], pairs()),
            packed(&["hset", "k", "a", "1 2", "t", r#"["a","1 2"]"#], pairs())
        );
        assert_eq!(
            packed(&["RPUSH", "k", "${f}"], pairs()),
            packed(&["RPUSH", "k", r#"["a","1 2"]"#], pairs())
        );
        for fields in [json!([]), json!(["a"]), json!("a"), json!(["a", {}])] {
            assert!(packed(&["HSET", "k", "${f}"], fields).is_err());
        }
    }

    #[test]
    fn a_message_cannot_choose_the_command_or_the_script() {
        for words in [
            &[][..],
            &["${a}", "k"],
            &["eval", "return ${a}", "0"],
            &["multi"],
        ] {
            assert_eq!(command(words).unwrap_err().key, "command_template");
        }
        assert!(command(&["EVAL", "return ARGV[1]", "0", "${a}"]).is_ok());
    }

    #[test]
    fn only_errors_that_a_message_causes_reject_it() {
        for (reply, is_rejected) in [
            ("WRONGTYPE Operation against a key", true),
            ("ERR value is not an integer or out of range", true),
            ("ERR unknown command 'PUSH'", false),
            ("ERR The user executing the script can't run this", false),
            ("ERR ACL failure in script: No permissions", false),
            ("LOADING Redis is loading the dataset in memory", false),
            ("NOPERM this user has no permissions", false),
            ("OOM command not allowed", false),
            (
                "READONLY You can't write against a read only replica.",
                false,
            ),
        ] {
            let value = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes());
            let error = value.and_then(Value::extract_error).unwrap_err();
            let expected = if is_rejected {
                Failure::Rejected
            } else {
                Failure::Retry
            };
            assert_eq!(failure(&error), expected(reply.to_owned()));
        }
    }
}
