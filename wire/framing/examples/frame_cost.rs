//! Receives or sends one frame repeatedly, for an external profiler.
//!
//! Prints how many came out right: `frame_cost receive|send|nothing PAYLOAD_BYTES COUNT`.
#![expect(clippy::print_stdout, reason = "a program, not a library")]

use std::hint::black_box;

use wire_framing::{Subprotocol, UpgradeRequest, WebSocket, WebSocketClient, WebSocketSettings};

/// Both ends of a connection after the upgrade.
fn connect(settings: &WebSocketSettings) -> (WebSocketClient, WebSocket) {
    let request = UpgradeRequest {
        host: "a",
        path: "/mqtt",
        subprotocol: Subprotocol::Mqtt,
        headers: &[],
    };
    let (mut sent, mut answer, mut plain) = (Vec::new(), Vec::new(), Vec::new());
    let mut client = WebSocketClient::connect(&request, 7, &mut sent);
    let mut server = WebSocket::new();
    let received = server.receive(&sent, settings, &mut plain, &mut answer);
    received.expect("the request is right");
    let result = client.receive(&answer, &mut plain, &mut sent);
    result.expect("the answer is right");
    (client, server)
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let what = arguments.next().unwrap_or_default();
    let mut number = || arguments.next().and_then(|text| text.parse().ok());
    let (size, count) = (number().unwrap_or(278), number().unwrap_or(1000));
    let settings = WebSocketSettings::default();
    let (mut client, mut server) = connect(&settings);
    let payload = vec![0x55; size];
    let (mut frame, mut out, mut reply) = (Vec::new(), Vec::new(), Vec::new());
    client.send(&payload, &mut frame);
    let right = (0..count).filter(|_| {
        out.clear();
        match what.as_str() {
            "receive" => {
                let frame = black_box(&frame);
                let received = server.receive(frame, &settings, &mut out, &mut reply);
                black_box(received).is_ok() && black_box(&out).len() == size
            }
            "send" => {
                server.send(black_box(&payload), &mut out);
                black_box(&out).len() > size
            }
            _ => false,
        }
    });
    println!("{} frames", right.count());
}
