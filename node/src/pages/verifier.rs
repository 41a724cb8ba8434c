//! The page that verifies proofs in the browser. It is the file of the release, except that it takes
//! its checkpoint from the node that serves it.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use palisade_protocol::digest::sha256;

const FILE: &str = include_str!("../../../clients/web/verify.html");
const NO_SOURCE: &str = r#"<meta name="palisade-source" content="">"#;
const THIS_NODE: &str = r#"<meta name="palisade-source" content="/v1/history">"#;

pub(crate) static PAGE: LazyLock<String> = LazyLock::new(|| FILE.replacen(NO_SOURCE, THIS_NODE, 1));

/// Its content security policy. Only its own script and style sheet are allowed, so markup from a proof
/// could not run even if it reached the document.
pub(crate) static POLICY: LazyLock<String> = LazyLock::new(|| {
    let [script, style] =
        ["script", "style"].map(|tag| hash_source(&PAGE, tag).unwrap_or_default());
    format!(
        "default-src 'none'; script-src {script}; style-src {style}; connect-src 'self'; \
         img-src data:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'"
    )
});

/// The expression that allows the content of the first element with this tag.
fn hash_source(html: &str, tag: &str) -> Option<String> {
    let (_, rest) = html.split_once(&format!("<{tag}>"))?;
    let (content, _) = rest.split_once(&format!("</{tag}>"))?;
    Some(format!("'sha256-{}'", BASE64_STANDARD.encode(sha256(content.as_bytes()))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_names_this_node_and_has_one_script_and_style_sheet() {
        for part in [THIS_NODE, "<script", "<style"] {
            assert_eq!(PAGE.matches(part).count(), 1, "{part}");
        }
        assert_eq!(POLICY.matches("'sha256-").count(), 2, "{}", *POLICY);
    }

    /// The example of Content Security Policy Level 2.
    #[test]
    fn a_script_is_allowed_by_the_hash_of_its_content() {
        let source = hash_source("<p><script>alert('Hello, world.');</script>", "script");
        assert_eq!(source.unwrap(), "'sha256-qznLcsROx4GACP2dm0UCKCzCG+HiZ1guq6ZZDob/Tng='");
    }
}
