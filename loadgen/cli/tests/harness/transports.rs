//! The program through TLS, WebSocket and QUIC, against small servers.

use std::fs;

use wire_framing::WebSocketSettings;

use super::harness::{
    Identity, SHORT, Server, ServerTransport, assert_throughput, has_io_uring, loadgen, scratch,
    stage,
};

tests! {
    certificate_errors_are_explained,
    the_report_warns_about_insecure_tls,
    a_file_may_name_the_transport;
    timed:
    messages_pass_through_every_transport,
    in_a_storm_clients_resume_unless_told_otherwise,
    over_a_bad_link_quic_loses_nothing,
    quic_connections_survive_rebinding
}

/// Starts a TLS broker, and returns the arguments that trust its certificate.
fn secure(web_socket: bool) -> (Server, String) {
    let folder = scratch("transports");
    let identity = Identity::new(&folder, "127.0.0.1");
    let server = Server::through(ServerTransport {
        tls: Some(identity.serve(None)),
        web_socket: web_socket.then(WebSocketSettings::default),
    });
    let arguments = format!("--cafile {}", identity.certificate.display());
    (server, arguments)
}

/// The same over QUIC.
fn quic() -> (Server, String) {
    let folder = scratch("quic");
    let identity = Identity::new(&folder, "127.0.0.1");
    let arguments = format!("--cafile {}", identity.certificate.display());
    (Server::quic(identity.serve(None)), arguments)
}

fn messages_pass_through_every_transport(is_timed: bool) {
    // One after the other: unoptimised TLS at this rate needs most of a processor.
    if has_io_uring() {
        through_every_transport("io_uring", is_timed);
    } else {
        scripts_testkit::skip("io_uring is not available");
    }
    through_every_transport("epoll", is_timed);
}

/// The options of a short run. Unless it is timed, its drain only detects a hang.
fn short(is_timed: bool) -> String {
    let drain = if is_timed { "5s" } else { "60s" };
    SHORT.replace("--drain 60s", &format!("--drain {drain}"))
}

fn through_every_transport(io: &str, is_timed: bool) {
    let short = short(is_timed);
    let (tls, trust) = secure(false);
    let (both, trust_both) = secure(true);
    let web_socket = Server::through(ServerTransport {
        tls: None,
        web_socket: Some(WebSocketSettings::default()),
    });
    let (quic, trust_quic) = quic();
    for (server, arguments, transport) in [
        (tls, trust, "TLS"),
        (quic, format!("--quic {trust_quic}"), "QUIC"),
        (web_socket, "--ws".to_owned(), "WebSocket at /mqtt"),
        (
            both,
            format!("--ws {trust_both}"),
            "WebSocket at /mqtt over TLS",
        ),
    ] {
        let arguments =
            format!("p2p --pairs 5 -r 500 -q 1 -s 16..20000 --io {io} {short} {arguments}");
        let report = loadgen(&arguments, server.address()).report(0);
        assert_eq!(report["run"]["transport"], transport);
        let checks = &report["checks"];
        assert_throughput(&checks["delivered"], 400, is_timed);
        assert_eq!(checks["expected"], checks["delivered"], "{checks}");
        let connecting = &report["stages"][0]["connections"];
        assert_eq!(connecting["handshake"]["count"], 5, "{connecting}");
    }
}

fn in_a_storm_clients_resume_unless_told_otherwise(is_timed: bool) {
    for (server, trust) in [secure(false), quic()] {
        storm(&server, &trust, is_timed);
    }
}

fn storm(server: &Server, trust: &str, is_timed: bool) {
    let quic = matches!(server, Server::Quic(_));
    let trust = format!("{trust} {}", if quic { "--quic" } else { "" });
    // The first handshakes are full ones, and must end within the warm-up.
    let short = short(is_timed).replace("200ms", if is_timed { "200ms" } else { "2s" });
    let storm = format!("tls-storm --pairs 2 -r 200 -c 20 --handshakes 100 {short} {trust}");
    for (arguments, kind, other) in [
        ("", "tls_resumed", "tls_full"),
        ("--tls-resumption false", "tls_full", "tls_resumed"),
    ] {
        let report = loadgen(&format!("{storm} {arguments}"), server.address()).report(0);
        let stage = stage(&report, "measure");
        let of = &stage["connections"];
        // Fewer than the scheduled 100 may complete on a busy machine.
        assert_throughput(&of[kind], 10, is_timed);
        assert_eq!(of[other], 0, "{of}");
        assert_throughput(&stage["latency"]["intended"]["count"], 100, is_timed);
    }
}

fn certificate_errors_are_explained() {
    let (server, _) = secure(false);
    let finished = loadgen("p2p --pairs 1 --ssl --cafile /nowhere", server.address());
    assert_eq!(finished.code, 1);
    assert!(
        finished
            .errors
            .starts_with("loadgen: read CA file /nowhere: "),
        "{}",
        finished.errors
    );
    let (_, other) = secure(false);
    let finished = loadgen(&format!("p2p --pairs 1 {other}"), server.address());
    let reason = "the broker's certificate is not trusted: specify its CA with --cafile\n";
    assert_eq!(finished.code, 1);
    assert!(finished.errors.ends_with(reason), "{}", finished.errors);
}

fn the_report_warns_about_insecure_tls() {
    let (server, _) = secure(false);
    let arguments = "idle -c 3 --hold 100ms --insecure --tls-version tlsv1.2";
    let finished = loadgen(arguments, server.address());
    assert_eq!(finished.code, 0, "{}", finished.errors);
    let warning = "over TLS 1.2; INSECURE: certificate not verified";
    assert!(finished.output.contains(warning), "{}", finished.output);
}

fn a_file_may_name_the_transport() {
    let server = Server::through(ServerTransport {
        tls: None,
        web_socket: Some(WebSocketSettings::default()),
    });
    let file = scratch("transport-file").join("fleet.toml");
    let text = "name = \"fleet\"\n[transport]\nws = true\n[[group]]\nname = \"one\"\nclients = 2\n";
    fs::write(&file, text).unwrap();
    let arguments = format!("run {} {SHORT}", file.display());
    let report = loadgen(&arguments, server.address()).report(0);
    assert_eq!(report["run"]["transport"], "WebSocket at /mqtt");
}

fn over_a_bad_link_quic_loses_nothing(is_timed: bool) {
    let (server, trust) = quic();
    let link = "--link-loss 3% --link-delay 2ms --link-jitter 1ms";
    let short = short(is_timed);
    let arguments = format!("p2p --pairs 5 -r 500 {short} --quic {trust} {link}");
    let report = loadgen(&arguments, server.address()).report(0);
    let checks = &report["checks"];
    assert_throughput(&checks["delivered"], 400, is_timed);
    assert_eq!(checks["expected"], checks["delivered"], "{checks}");
    // The link delays both the publish and the delivery.
    let sent = &stage(&report, "measure")["latency"]["sent"];
    assert!(sent["min_ns"].as_u64() >= Some(4_000_000), "{sent}");
}

fn quic_connections_survive_rebinding(is_timed: bool) {
    let (server, trust) = quic();
    let short = short(is_timed);
    let arguments = format!("quic-rebind --pairs 5 --moves 50 -r 500 {short} --quic {trust}");
    let report = loadgen(&arguments, server.address()).report(0);
    let checks = &report["checks"];
    assert_eq!(checks["expected"], checks["delivered"], "{checks}");
    assert_eq!(checks["disconnected"], 0, "{checks}");
    let recovery = &stage(&report, "measure")["connections"]["recovery"];
    assert_throughput(&recovery["count"], 20, is_timed);
}
