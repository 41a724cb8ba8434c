//! What the URL of a PostgreSQL database says.

use std::net::IpAddr;

use sqlx::ConnectOptions as _;
use sqlx::postgres::PgConnectOptions;
use url::Url;

use crate::location::malformed;
use crate::{Result, unavailable};

/// A parameter of the server, such as `search_path`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) value: String,
}

/// Refuses libpq's lists of hosts. It takes what follows `://`, because such a list is not a valid URL.
pub(crate) fn check_one_host(after_scheme: &str) -> Result<()> {
    let (before_query, query) = after_scheme.split_once('?').unwrap_or((after_scheme, ""));
    let authority = before_query.split('/').next().unwrap_or_default();
    let hosts = authority.rsplit('@').next().unwrap_or_default();
    let has_list = url::form_urlencoded::parse(query.as_bytes())
        .any(|(name, value)| matches!(&*name, "host" | "hostaddr" | "port") && value.contains(','));
    if hosts.contains(',') || has_list {
        return Err(malformed("it names several hosts, and Palisade connects to one").hint(
            "Give palisade --database the one name that always leads to the primary, such as that of \
             your cluster's proxy or service.",
        ));
    }
    Ok(())
}

/// Refuses a URL that the driver cannot read, or that asks for less than verified TLS beyond loopback.
pub(crate) fn check_url(url: &Url) -> Result<()> {
    let options = PgConnectOptions::from_url(url).map_err(malformed)?;
    if parameter(url, "user").is_none() && url.username().is_empty() {
        return Err(malformed("it names no user"));
    }
    let is_weakened = parameter(url, "sslmode").is_some_and(|mode| mode != "verify-full");
    let is_local = is_socket(&options)
        || match given_address(url, &options) {
            Some(address) => address.is_loopback(),
            None => options.get_host() == "localhost",
        };
    if is_weakened && !is_local {
        return Err(malformed("another host needs sslmode=verify-full, which is the default")
            .hint("For a private authority, add ?sslrootcert=FILE to palisade --database URL."));
    }
    Ok(())
}

/// Names the file of a certificate or key that cannot be read. The driver says only "no such file".
pub(super) fn require_readable_files(url: &Url) -> Result<()> {
    for name in ["sslrootcert", "sslcert", "sslkey"] {
        // The driver also takes the content in place of a path.
        let file = parameter(url, name).filter(|value| !value.trim().starts_with("-----BEGIN"));
        if let Some(error) = file.and_then(|file| std::fs::File::open(file).err()) {
            return Err(unavailable(format!("the file that {name} names is unreadable: {error}")));
        }
    }
    Ok(())
}

pub(super) fn is_socket(options: &PgConnectOptions) -> bool {
    options.get_socket().is_some() || options.get_host().starts_with('/')
}

/// The server's address, unless a name must be resolved.
pub(super) fn given_address(url: &Url, options: &PgConnectOptions) -> Option<IpAddr> {
    let text = parameter(url, "hostaddr").unwrap_or_else(|| options.get_host().to_owned());
    palisade_resolver::parse_address(&text)
}

/// Takes the settings out of the parameter `options`, which PgBouncer would refuse or ignore. Other
/// options stay, because some proxies route by them.
pub(super) fn split_settings(url: &Url) -> (Url, Vec<Setting>) {
    let mut rest = url.clone();
    let mut settings = Vec::new();
    rest.set_query(None);
    for (name, value) in url.query_pairs() {
        match (name == "options").then(|| parse_settings(&value)).flatten() {
            Some(parsed) => settings.extend(parsed),
            None => drop(rest.query_pairs_mut().append_pair(&name, &value)),
        }
    }
    (rest, settings)
}

/// Reads `-c NAME=VALUE` and `--NAME=VALUE`. `None` if there is anything else.
fn parse_settings(options: &str) -> Option<Vec<Setting>> {
    let mut words = split_words(options).into_iter();
    let mut settings = Vec::new();
    while let Some(word) = words.next() {
        let assignment = match word.strip_prefix("-c").or_else(|| word.strip_prefix("--"))? {
            "" => words.next()?,
            attached => attached.to_owned(),
        };
        let (name, value) = assignment.split_once('=')?;
        settings.push(Setting { name: name.replace('-', "_"), value: value.to_owned() });
    }
    Some(settings)
}

/// As the server does it: spaces separate, and a backslash quotes the next character.
fn split_words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            space if space.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            other => word.push(other),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

fn parameter(url: &Url, name: &str) -> Option<String> {
    url.query_pairs().filter(|(own, _)| own == name).last().map(|(_, value)| value.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_in_each_form_and_other_options_are_left() {
        let settings =
            parse_settings(r"-c search_path=a,\ b  -cwork_mem=8MB --lock-timeout=1s").unwrap();
        let pairs = Vec::from_iter(settings.iter().map(|it| [&*it.name, &*it.value]));
        assert_eq!(pairs, [["search_path", "a, b"], ["work_mem", "8MB"], ["lock_timeout", "1s"]]);
        for other in ["endpoint=one", "-c", "-c name", "-e -c a=b"] {
            assert_eq!(parse_settings(other), None, "{other}");
        }
    }
}
