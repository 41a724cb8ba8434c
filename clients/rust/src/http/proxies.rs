//! [`Proxies`]: decides from the environment which way a connection takes.

use ipnet::IpNet;
use palisade_api::{ErrorCode, Problem};
use palisade_resolver::{is_in_domain, is_loopback, parse_address};
use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

use crate::error::Result;

const FOR_HTTPS: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const FOR_HTTP: [&str; 4] = ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"];
const FOR_NODES: [&str; 1] = ["PALISADE_PROXY"];
const EXCEPTIONS: [&str; 2] = ["no_proxy", "NO_PROXY"];

/// Reads a variable of the environment.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A way to a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Direct,
    Through(Proxy),
    /// This variable asks for a proxy that cannot be used. Connecting directly would defy it.
    Unusable(&'static str),
}

/// The proxies for a kind of server. Loopback and the hosts in `NO_PROXY` are always reached directly.
#[derive(Clone, Debug)]
pub struct Proxies {
    https: Vec<Route>,
    http: Vec<Route>,
    exceptions: String,
}

impl Proxies {
    /// As curl: `HTTPS_PROXY` or `HTTP_PROXY` by the scheme of the URL, else `ALL_PROXY`.
    #[must_use]
    pub fn for_downloads() -> Self {
        Self::of_downloads(&|name| std::env::var(name).ok())
    }

    fn of_downloads(variables: Variables<'_>) -> Self {
        let routes = |names| vec![route(variables, names).unwrap_or(Route::Direct)];
        Self {
            https: routes(&FOR_HTTPS),
            http: routes(&FOR_HTTP),
            exceptions: exceptions(variables),
        }
    }

    /// `PALISADE_PROXY` is the only way to all nodes. The usual variables are often set for the internet alone,
    /// while nodes are in the firm's own network. So their proxy is only tried first, and it is never used for
    /// `http://`, where it could read inputs and answers.
    pub(crate) fn for_nodes() -> Result<Self> {
        Self::of_nodes(&|name| std::env::var(name).ok())
    }

    fn of_nodes(variables: Variables<'_>) -> Result<Self> {
        let exceptions = exceptions(variables);
        match route(variables, &FOR_NODES) {
            Some(Route::Unusable(variable)) => {
                Err(Problem::new(ErrorCode::Usage, unusable(variable))
                    .hint("Correct the variable, or unset it."))
            }
            Some(only) => Ok(Self { https: vec![only.clone()], http: vec![only], exceptions }),
            None => {
                let usual =
                    route(variables, &FOR_HTTPS).filter(|it| matches!(it, Route::Through(_)));
                let https = usual.into_iter().chain([Route::Direct]).collect();
                Ok(Self { https, http: vec![Route::Direct], exceptions })
            }
        }
    }

    /// The ways to a URL, in the order in which they are tried. There is at least one.
    pub(super) fn routes(&self, uri: &Uri) -> Vec<Route> {
        let host = uri.host().unwrap_or_default();
        if is_loopback(host) || self.is_exception(host) {
            return vec![Route::Direct];
        }
        if uri.scheme_str() == Some("https") { self.https.clone() } else { self.http.clone() }
    }

    /// An entry is a domain with all names below it, an IP address or a network. No name is resolved for this.
    fn is_exception(&self, host: &str) -> bool {
        let matches = |entry: &str| match parse_address(host) {
            _ if entry == "*" => true,
            Some(address) => {
                parse_address(entry) == Some(address)
                    || entry.parse::<IpNet>().is_ok_and(|network| network.contains(&address))
            }
            None => is_in_domain(host, entry.trim_start_matches(['*', '.'])),
        };
        self.exceptions.split([',', ' ', '\t']).filter(|entry| !entry.is_empty()).any(matches)
    }
}

/// It does not repeat the value, which may have a password.
pub(super) fn unusable(variable: &str) -> String {
    format!("{variable} must be the URL of an HTTP proxy, such as http://proxy.example:3128")
}

fn first_set(variables: Variables<'_>, names: &[&'static str]) -> Option<(&'static str, String)> {
    let mut values =
        names.iter().filter_map(|&name| Some((name, variables(name)?.trim().to_owned())));
    values.find(|(_, value)| !value.is_empty())
}

fn route(variables: Variables<'_>, names: &[&'static str]) -> Option<Route> {
    let (name, value) = first_set(variables, names)?;
    let is_http =
        |proxy: &Proxy| matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https);
    Some(Proxy::new(&value).ok().filter(is_http).map_or(Route::Unusable(name), Route::Through))
}

fn exceptions(variables: Variables<'_>) -> String {
    first_set(variables, &EXCEPTIONS).map(|(_, list)| list).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `environment` has the form `A=1;B=2`.
    fn variables(environment: &str) -> impl Fn(&str) -> Option<String> {
        move |name| {
            let mut pairs = environment.split(';').filter_map(|pair| pair.split_once('='));
            pairs.find(|(own, _)| *own == name).map(|(_, value)| value.to_owned())
        }
    }

    fn describe(proxies: &Proxies, url: &str) -> String {
        let routes = proxies.routes(&url.parse().unwrap()).into_iter().map(|route| match route {
            Route::Direct => "direct".to_owned(),
            Route::Through(proxy) => proxy.host().to_owned(),
            Route::Unusable(variable) => variable.to_owned(),
        });
        Vec::from_iter(routes).join(" ")
    }

    #[test]
    fn the_variables_choose_the_routes() {
        // For a download by HTTPS and by HTTP, and the same for a node.
        for (environment, expected) in [
            ("", ["direct", "direct", "direct", "direct"]),
            ("ALL_PROXY=a", ["a", "a", "a direct", "direct"]),
            ("ALL_PROXY=a;HTTPS_PROXY=http://s:1", ["s", "a", "s direct", "direct"]),
            ("all_proxy=a;HTTP_PROXY=h", ["a", "h", "a direct", "direct"]),
            ("HTTP_PROXY=h", ["direct", "h", "direct", "direct"]),
            ("HTTPS_PROXY=upper;https_proxy=s", ["s", "direct", "s direct", "direct"]),
            ("https_proxy=;HTTPS_PROXY=u:p@s:1", ["s", "direct", "s direct", "direct"]),
            ("ALL_PROXY=socks5://a", ["ALL_PROXY", "ALL_PROXY", "direct", "direct"]),
            ("ALL_PROXY=socks5://a;HTTPS_PROXY=s", ["s", "ALL_PROXY", "s direct", "direct"]),
            ("PALISADE_PROXY=p;HTTPS_PROXY=s", ["s", "direct", "p", "p"]),
            ("PALISADE_PROXY=p;ALL_PROXY=a;NO_PROXY=*", ["direct"; 4]),
        ] {
            let downloads = Proxies::of_downloads(&variables(environment));
            let nodes = Proxies::of_nodes(&variables(environment)).unwrap();
            let found = [downloads, nodes].map(|proxies| {
                ["https://b.example", "http://b.example"].map(|url| describe(&proxies, url))
            });
            assert_eq!(found.concat(), expected, "{environment}");
        }
        let problem =
            Proxies::of_nodes(&variables("PALISADE_PROXY=socks5://u:secret@a")).unwrap_err();
        assert_eq!(problem.detail, unusable("PALISADE_PROXY"));
    }

    #[test]
    fn loopback_and_exceptions_are_reached_directly() {
        let environment = "ALL_PROXY=p;NO_PROXY=unread;\
                           no_proxy=Bank.Example., .dot.example *.star.example,,10.0.0.0/8,192.0.2.1,fd00::/8,2.2";
        let proxies = Proxies::of_downloads(&variables(environment));
        let direct = "localhost A.LOCALHOST 127.8.0.1 [::1] [::ffff:127.0.0.1] bank.example a.BANK.example. \
                      dot.example a.dot.example a.star.example 10.9.8.7 192.0.2.1 [fd12::1]";
        let proxied = "unread mybank.example bank.example.org localhost.example 11.0.0.1 192.0.2.10 192.0.2.2";
        for (hosts, expected) in [(direct, "direct"), (proxied, "p")] {
            for host in hosts.split(' ') {
                assert_eq!(describe(&proxies, &format!("https://{host}:8645")), expected, "{host}");
            }
        }
    }
}
