//! Tests of log export against a collector on loopback.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use broker_net::Trust;
use serde_json::Value;
use tracing_subscriber::layer::SubscriberExt as _;

use super::*;
use crate::Resource;

/// The path and body of the next request on a connection, which is answered with `status`.
fn serve(stream: &mut BufReader<TcpStream>, status: &str) -> (String, Value) {
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).expect("a request comes");
        if line == "\r\n" {
            break;
        }
        if let Some((name, value)) = line.split_once(": ")
            && name.eq_ignore_ascii_case("content-length")
        {
            length = value.trim().parse().expect("a number");
        }
        head += &line;
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).expect("as long as it says");
    let answer = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
    let sent = stream.get_mut().write_all(answer.as_bytes());
    sent.expect("the exporter reads");
    let json = serde_json::from_slice(&body).expect("it is JSON");
    (head, json)
}

#[test]
fn records_keep_their_fields_and_are_flushed_on_drop() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let address = listener.local_addr().expect("it is bound");
    let collector = Collector::new(
        &format!("http://{address}/"),
        [("x-key".to_owned(), "secret".to_owned())],
        &Trust::default(),
        &Resource {
            node: "here".to_owned(),
            version: "1.2.3",
        },
    );
    let (tap, guard) = collector.tap(LevelFilter::INFO).expect("a thread");
    let log = tracing_subscriber::registry().with(tap);
    tracing::subscriber::with_default(log, || {
        tracing::info!(port = 7_u64, name = "a", is_open = true, "Listener is open");
        tracing::debug!("Below the export level");
    });
    let served = thread::spawn(move || {
        let (stream, _) = listener.accept().expect("the exporter connects");
        serve(&mut BufReader::new(stream), "200 OK")
    });
    drop(guard);
    let (head, body) = served.join().expect("it was served");
    assert!(head.starts_with("POST /v1/logs HTTP/1.1\r\n"), "{head}");
    assert!(head.contains("x-key: secret\r\n"), "{head}");
    let resource = &body["resourceLogs"][0];
    let node = &resource["resource"]["attributes"][1]["value"]["stringValue"];
    assert_eq!(node, "here");
    let records = resource["scopeLogs"][0]["logRecords"].as_array();
    let records = records.expect("there are records");
    assert_eq!(records.len(), 1);
    assert_eq!(records[0]["body"]["stringValue"], "Listener is open");
    assert_eq!(records[0]["severityNumber"], 9);
    let fields = &records[0]["attributes"];
    assert_eq!(fields[0]["value"]["intValue"], "7");
    assert_eq!(fields[1]["value"]["stringValue"], "a");
    assert_eq!(fields[2]["value"]["boolValue"], true);
}

#[test]
fn records_that_the_collector_refuses_are_counted_and_do_not_hold_up_others() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
    let resource = Resource {
        node: "here".to_owned(),
        version: "1.2.3",
    };
    let collector = Collector::new(&endpoint, [], &Trust::default(), &resource);
    let (commands, queue) = sync_channel(9);
    let (flush, _sent) = sync_channel(2);
    for count in [1, 1, 1, 2] {
        for _ in 0..count {
            let record = Record::dropped(0, SystemTime::now());
            commands
                .try_send(Command::Record(record))
                .expect("the write succeeds");
        }
        let end = Command::Flush(flush.clone());
        commands.try_send(end).expect("the write succeeds");
    }
    drop(commands);
    let runtime = Builder::new_current_thread().enable_time().build().unwrap();
    let sender = thread::spawn(move || collector.send(&runtime, &queue, &AtomicU64::new(0)));
    let statuses = [
        "413 Payload Too Large",
        "400 Bad Request",
        "500 Internal Server Error",
        "200 OK",
    ];
    let mut body = statuses.map(|status| {
        let (stream, _) = listener.accept().expect("the exporter connects");
        let status = format!("{status}\r\nconnection: close");
        let (_, body) = serve(&mut BufReader::new(stream), &status);
        body["resourceLogs"][0]["scopeLogs"][0]["logRecords"].clone()
    });
    sender.join().expect("it has sent all");
    let counts = body
        .each_ref()
        .map(|records| records.as_array().map(Vec::len));
    assert_eq!(counts, [Some(1), Some(2), Some(2), Some(3)]);
    let result = body[3][2].take().to_string();
    assert!(result.contains("\"3\""), "{result}");
}

#[test]
fn queue_overflow_is_counted() {
    let (commands, _waiting) = sync_channel(2);
    let dropped = Arc::new(AtomicU64::new(0));
    let tap = LogTap {
        level: LevelFilter::INFO,
        commands,
        dropped: Arc::clone(&dropped),
    };
    let log = tracing_subscriber::registry().with(tap);
    tracing::subscriber::with_default(log, || {
        for _ in 0..5 {
            tracing::info!("Something happens");
        }
    });
    assert_eq!(dropped.load(Ordering::Relaxed), 3);
}
