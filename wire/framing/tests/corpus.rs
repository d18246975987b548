//! Runs the fuzz targets over their corpora.

#[path = "../fuzz/client.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod client;
#[path = "../fuzz/proxy.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod proxy;
#[path = "../fuzz/server.rs"]
#[expect(unreachable_pub, reason = "it belongs to the fuzz target, too")]
mod server;

use std::path::Path;

/// Runs `target` over each file in its corpus; how many there were.
#[expect(clippy::disallowed_methods, reason = "the corpus is files")]
fn replay(name: &str, target: fn(&[u8])) -> usize {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fuzz/corpus")
        .join(name);
    let entries = std::fs::read_dir(&folder).expect("the corpus is committed");
    let paths = entries.map(|entry| entry.expect("the folder can be read").path());
    let inputs = paths.map(|path| std::fs::read(path).expect("the corpus can be read"));
    inputs.map(|input| target(&input)).count()
}

#[test]
fn the_corpus_of_client_holds() {
    assert!(replay("client", client::client) > 20);
}

#[test]
fn the_corpus_of_proxy_holds() {
    assert!(replay("proxy", proxy::proxy) > 20);
}

#[test]
fn the_corpus_of_server_holds() {
    assert!(replay("server", server::server) > 20);
}
