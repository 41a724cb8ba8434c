//! Reads the licence that a publisher states in the YAML header of `README.md`
//! (<https://huggingface.co/docs/hub/model-cards#specifying-a-license>).

use palisade_protocol::manifest::LABEL_BYTES_MAX;
use palisade_sdk::{LICENCE_UNKNOWN, Result};

use super::ImportSource;

/// Hugging Face's identifier, which for most licences is that of SPDX in lower case.
pub(super) fn read(source: &ImportSource) -> Result<String> {
    let page = source.read("README.md")?.unwrap_or_default();
    Ok(stated(&String::from_utf8_lossy(&page)).unwrap_or(LICENCE_UNKNOWN).to_owned())
}

fn stated(page: &str) -> Option<&str> {
    let (header, _) = page.trim_start().strip_prefix("---")?.split_once("\n---")?;
    let value = |key| {
        let value = header.lines().find_map(|line| line.strip_prefix(key))?;
        let value = value.trim().trim_matches(['"', '\'']);
        let is_plain = value.chars().all(|c| c.is_ascii_alphanumeric() || ".+-_".contains(c));
        (is_plain && (1..=LABEL_BYTES_MAX).contains(&value.len())).then_some(value)
    };
    value("license:")
        .filter(|name| !["other", "unknown"].contains(name))
        .or_else(|| value("license_name:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_identifier_in_the_header_is_a_licence() {
        for (page, expected) in [
            ("---\nlanguage: en\nlicense: apache-2.0\n---\n# Model", Some("apache-2.0")),
            ("---\r\nlicense: 'mit'\r\n---\r\n", Some("mit")),
            ("---\nlicense: other\nlicense_name: research\n---", Some("research")),
            ("---\nlicense: ask alice@example.com\n---", None),
            ("---\ndata:\n  license: mit\n---\nlicense: mit", None),
            ("license: mit", None),
        ] {
            assert_eq!(stated(page), expected, "{page}");
        }
    }
}
