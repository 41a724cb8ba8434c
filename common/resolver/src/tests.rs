//! Lookups on an invented host, whose DNS servers listen on loopback.

use std::net::UdpSocket;

use hickory_resolver::proto::op::{Message, ResponseCode};
use hickory_resolver::proto::rr::{RData, Record, RecordType};

use super::*;

type Zone = &'static [(&'static str, &'static str)];

const HOSTS: &str = "# caf\u{fffd}\nnonsense\n192.0.2.1\tfiles.example  Alias_1 # comment\r\n\
                     2001:db8::1 files.example only6\n192.0.2.1 files.example\n127.0.0.9 own.localhost";
const ZONE: Zone = &[
    ("both.example.", "2001:db8::2"),
    ("both.example.", "192.0.2.2"),
    ("node.second.example.", "192.0.2.3"),
    ("node.", "192.0.2.99"),
    ("api.svc.cluster.local.", "192.0.2.4"),
    ("files.example.", "192.0.2.99"),
    ("my_node.first.example.", "192.0.2.5"),
    ("six.example.", "2001:db8::6"),
    ("a.invalid.first.example.", "192.0.2.99"),
];

/// Starts a DNS server that drops the questions of the type `dropped`.
fn server(zone: Zone, dropped: &'static [RecordType]) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    std::thread::spawn(move || {
        let mut bytes = [0; 1500];
        while let Ok((length, client)) = socket.recv_from(&mut bytes) {
            let mut message = Message::from_vec(&bytes[..length]).unwrap().into_response();
            let query = message.queries[0].clone();
            let name = query.name().to_ascii().to_ascii_lowercase();
            if zone.iter().all(|(known, _)| *known != name) {
                message.metadata.response_code = ResponseCode::NXDomain;
            }
            for (_, address) in zone.iter().filter(|(known, _)| *known == name) {
                let data = RData::from(address.parse::<IpAddr>().unwrap());
                if data.record_type() == query.query_type() {
                    message.add_answer(Record::from_rdata(query.name().clone(), 0, data));
                }
            }
            if !dropped.contains(&query.query_type()) {
                socket.send_to(&message.to_vec().unwrap(), client).unwrap();
            }
        }
    });
    address
}

fn dead_server() -> SocketAddr {
    server(&[], &[RecordType::A, RecordType::AAAA])
}

async fn answer(name: &str, family: Family, servers: &[SocketAddr]) -> String {
    let local = LocalNames {
        hosts: HOSTS.to_owned(),
        own_name: "Own-Host".to_owned(),
        own_addresses: || vec!["192.0.2.7".parse().unwrap()],
    };
    let settings = DnsSettings::parse(b"search first.example second.example", "");
    let dns = DnsSettings { servers: servers.to_vec(), ..settings };
    match look_up(name, family, &local, &dns).await {
        Ok(found) => Vec::from_iter(found.iter().map(IpAddr::to_string)).join(" "),
        Err(error) => format!("{error:?}").split(['(', ' ']).next().unwrap().to_owned(),
    }
}

#[tokio::test]
async fn local_names_need_no_dns_server() {
    for (name, family, expected) in [
        ("files.example", Family::Any, "192.0.2.1 2001:db8::1"),
        ("FILES.Example.", Family::V6, "2001:db8::1"),
        ("alias_1", Family::Any, "192.0.2.1"),
        ("only6", Family::Any, "2001:db8::1"),
        ("comment", Family::Any, "NoAnswer"),
        ("LocalHost", Family::Any, "127.0.0.1 ::1"),
        ("a.b.localhost.", Family::V4, "127.0.0.1"),
        ("localhost.localdomain", Family::V6, "::1"),
        ("own.localhost", Family::Any, "127.0.0.9"),
        ("notlocalhost", Family::Any, "NoAnswer"),
        ("own-host", Family::Any, "192.0.2.7"),
        ("", Family::Any, "Malformed"),
        ("a..b", Family::Any, "Malformed"),
    ] {
        assert_eq!(answer(name, family, &[]).await, expected, "{name}");
    }
}

#[tokio::test]
async fn other_names_come_from_dns() {
    let servers = [server(ZONE, &[])];
    for (name, family, expected) in [
        ("Both.Example", Family::V4, "192.0.2.2"),
        ("both.example.", Family::V6, "2001:db8::2"),
        ("both.example", Family::Any, "192.0.2.2 2001:db8::2"),
        ("six.example", Family::Any, "2001:db8::6"),
        ("six.example", Family::V4, "Unknown"),
        ("node", Family::Any, "192.0.2.3"),
        ("node.", Family::Any, "192.0.2.99"),
        ("my_node", Family::Any, "192.0.2.5"),
        ("files.example", Family::V4, "192.0.2.1"),
        ("api.svc.cluster.local", Family::Any, "192.0.2.4"),
        ("printer.local", Family::Any, "OnlyMulticast"),
        ("nobody.example", Family::Any, "Unknown"),
        ("a.invalid", Family::Any, "Unknown"),
    ] {
        assert_eq!(answer(name, family, &servers).await, expected, "{name}");
    }
}

#[tokio::test]
async fn servers_are_asked_in_their_order() {
    let name = "both.example";
    let public = server(&[("both.example.", "192.0.2.99")], &[]);
    let without_v6 = server(ZONE, &[RecordType::AAAA]);
    let cases = [vec![dead_server(), server(ZONE, &[])], vec![server(ZONE, &[]), public]];
    for servers in cases {
        assert_eq!(answer(name, Family::V4, &servers).await, "192.0.2.2");
    }
    assert_eq!(answer(name, Family::Any, &[without_v6]).await, "192.0.2.2");
    assert_eq!(answer(name, Family::Any, &[dead_server()]).await, "NoAnswer");
}

#[test]
fn an_odd_resolv_conf_is_read_as_glibc_reads_it() {
    let cases: [(&[u8], &str); 5] = [
        (b"", "[127.0.0.1:53] [\"own.example\"] 1"),
        (b"search .\noptions edns0 trust-ad no-such", "[127.0.0.1:53] [] 1"),
        (b"# \xff\nnameserver what\nnameserver ::1 # six\ndomain a", "[[::1]:53] [\"a\"] 1"),
        (b"domain a\nsearch b..c d_e\noptions ndots:5", "[127.0.0.1:53] [\"d_e\"] 5"),
        (b"lookup file\nnameserver\t192.0.2.1\r\n", "[192.0.2.1:53] [\"own.example\"] 1"),
    ];
    for (file, expected) in cases {
        let DnsSettings { servers, search, ndots } = DnsSettings::parse(file, "host.own.example");
        let search = Vec::from_iter(search.iter().map(|domain| domain.to_ascii()));
        assert_eq!(format!("{servers:?} {search:?} {ndots}"), expected);
    }
}

#[test]
fn an_address_stands_for_itself() {
    for (host, expected) in [("192.0.2.1", "192.0.2.1"), ("[::1]", "::1"), ("::1", "::1")] {
        assert_eq!(resolve_blocking(host).unwrap(), [expected.parse::<IpAddr>().unwrap()]);
    }
}
