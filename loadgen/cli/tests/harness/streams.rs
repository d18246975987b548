//! Multi-stream QUIC against the real broker.

use super::harness::{Identity, Server, assert_throughput, loadgen, scratch};

tests! {
    ; timed:
    multi_stream_clients_receive_every_message
}

fn multi_stream_clients_receive_every_message(is_timed: bool) {
    let identity = Identity::new(&scratch("streams"), "127.0.0.1");
    let server = Server::real_quic(&identity);
    let trust = identity.certificate.display();
    for arguments in [
        "p2p --pairs 5 -q 0 -r 2000",
        "p2p --pairs 5 -q 1 -r 2000 --quic-own-streams",
        "p2p --pairs 5 -q 2 --window 20",
        "head-of-line -q 1 -r 500 --link-loss 2% --link-delay 2ms",
    ] {
        let drain = if is_timed { "5s" } else { "60s" };
        let arguments = format!(
            "{arguments} --quic --quic-streams 4 --cafile {trust} \
             --json - --warm-up 200ms --duration 1s --drain {drain}"
        );
        let report = loadgen(&arguments, server.address()).report(0);
        assert_eq!(
            report["run"]["transport"],
            "QUIC with 4 streams for messages"
        );
        let checks = &report["checks"];
        assert_throughput(&checks["delivered"], 400, is_timed);
        assert_eq!(checks["expected"], checks["delivered"], "{checks}");
    }
}
