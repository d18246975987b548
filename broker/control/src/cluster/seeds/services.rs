//! DNS lookup of SRV records.

use core::str::FromStr as _;
use std::io;

use domain::base::Name;
use domain::base::iana::{Class, Rtype};
use domain::rdata::Srv;
use domain::resolv::StubResolver;
use domain::resolv::stub::conf::ResolvOptions;

/// Resolves a service name to a list of `host:port`.
pub(in crate::cluster) async fn look_up(service: &str) -> io::Result<Vec<String>> {
    // A new resolver each time, because the system's name servers may have changed.
    look_up_with(&StubResolver::new(), service).await
}

/// Tries the names of the search list in turn. It is an error if none has SRV records.
async fn look_up_with(resolver: &StubResolver, service: &str) -> io::Result<Vec<String>> {
    let mut failure = io::Error::other("the name has no SRV records");
    for name in candidates(resolver.options(), service) {
        match query(resolver, &name).await {
            Ok(hosts) if hosts.is_empty() => {}
            Ok(hosts) => return Ok(hosts),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// The names to try, in the order of resolv.conf(5).
fn candidates(options: &ResolvOptions, service: &str) -> Vec<String> {
    if service.ends_with('.') {
        return vec![service.to_owned()];
    }
    let suffixes = options.search.as_slice().iter().filter(|it| !it.is_root());
    let mut names: Vec<_> = suffixes.map(|it| format!("{service}.{it}")).collect();
    let is_qualified = service.matches('.').count() >= options.ndots;
    let index = if is_qualified { 0 } else { names.len() };
    names.insert(index, service.to_owned());
    names
}

async fn query(resolver: &StubResolver, name: &str) -> io::Result<Vec<String>> {
    let name = Name::<Vec<u8>>::from_str(name).map_err(io::Error::other)?;
    let answer = resolver.query((name, Rtype::SRV, Class::IN)).await?;
    let records = answer.answer().map_err(io::Error::other)?;
    let records = records.limit_to_in::<Srv<_>>();
    let hosts = records.map(|record| {
        let record = record.map_err(io::Error::other)?;
        let (host, port) = (record.data().target(), record.data().port());
        Ok(format!("{host}:{port}"))
    });
    hosts.collect()
}

#[cfg(test)]
mod tests {
    use domain::base::iana::Rcode;
    use domain::base::{Message, MessageBuilder};
    use domain::resolv::stub::conf::{ResolvConf, ServerConf, Transport};
    use tokio::net::UdpSocket;

    use super::*;

    /// Answers one DNS query with these records.
    async fn answer(server: &UdpSocket, hosts: &[(&str, u16)]) {
        let mut buffer = [0; 512];
        let (bytes, from) = server.recv_from(&mut buffer).await.expect("asked");
        let question = Message::from_octets(&buffer[..bytes]).expect("a question");
        let answer = MessageBuilder::new_vec();
        let answer = answer.start_answer(&question, Rcode::NOERROR);
        let mut answer = answer.expect("within the limit");
        let asked = question.sole_question().expect("one question");
        assert_eq!(asked.qtype(), Rtype::SRV);
        for (host, port) in hosts {
            let host = Name::<Vec<u8>>::from_str(host).expect("a name");
            let record = (asked.qname(), Class::IN, 60, Srv::new(0, 0, *port, host));
            answer.push(record).expect("within the limit");
        }
        let answer = answer.finish();
        server.send_to(&answer, from).await.expect("sent");
    }

    #[test]
    fn the_search_list_applies_as_in_resolv_conf() {
        let mut options = ResolvOptions::default();
        options.search.push("svc.local".parse().expect("a name"));
        options.search.push_root();
        options.ndots = 3;
        let names = |service| candidates(&options, service);
        assert_eq!(names("_a._tcp.b"), ["_a._tcp.b.svc.local", "_a._tcp.b"]);
        assert_eq!(
            names("_a._tcp.b.c"),
            ["_a._tcp.b.c", "_a._tcp.b.c.svc.local"]
        );
        assert_eq!(names("_a._tcp.b."), ["_a._tcp.b."]);
    }

    #[tokio::test]
    async fn the_next_name_is_tried_and_no_records_are_an_error() {
        let server = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let mut conf = ResolvConf::new();
        let address = server.local_addr().expect("bound");
        conf.servers = vec![ServerConf::new(address, Transport::UdpTcp)];
        conf.options
            .search
            .push("svc.local".parse().expect("a name"));
        let resolver = StubResolver::from_conf(conf);
        for hosts in [&[("n1.svc.local", 7946)][..], &[]] {
            let answers = async {
                answer(&server, &[]).await;
                answer(&server, hosts).await;
            };
            let (found, ()) = tokio::join!(look_up_with(&resolver, "_skein._tcp"), answers);
            let expected = (!hosts.is_empty()).then(|| vec!["n1.svc.local:7946".to_owned()]);
            assert_eq!(found.ok(), expected);
        }
    }

    #[tokio::test]
    async fn srv_records_resolve_to_hosts_and_ports() {
        let server = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let mut conf = ResolvConf::new();
        let address = server.local_addr().expect("bound");
        conf.servers = vec![ServerConf::new(address, Transport::UdpTcp)];
        let resolver = StubResolver::from_conf(conf);
        let hosts = [("n1.example.org", 7946), ("n2.example.org", 7947)];
        let asking = look_up_with(&resolver, "_skein._tcp.example.org");
        let (found, ()) = tokio::join!(asking, answer(&server, &hosts));
        let expected = ["n1.example.org:7946", "n2.example.org:7947"];
        assert_eq!(found.expect("answered"), expected);
    }
}
