//! Minimal HTML templating with automatic escaping, for the explorer's pages.
//!
//! Validator monikers, model names and peers' agent strings are untrusted. The template of
//! [`html!`] is a literal, and all values that fill it are escaped unless they are [`Html`], so
//! untrusted text never becomes markup. Templates must put attribute values in double quotes.

use api::printable;
use serde_json::Value;

/// A piece of HTML, made by [`html!`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Html(String);

/// A value that can fill a placeholder of a template.
pub(super) trait Part {
    /// Appends the value to `html`, escaped unless it is already [`Html`].
    fn write(&self, html: &mut String);
}

impl Html {
    /// Replaces each `{}` of the template by a part.
    pub(super) fn fill(template: &'static str, parts: &[&dyn Part]) -> Self {
        debug_assert_eq!(template.matches("{}").count(), parts.len(), "{template}");
        let mut texts = template.split("{}");
        let mut html = texts.next().unwrap_or_default().to_owned();
        for (part, text) in parts.iter().zip(texts) {
            part.write(&mut html);
            html.push_str(text);
        }
        Self(html)
    }

    pub(super) const fn byte_len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn into_string(self) -> String {
        self.0
    }
}

/// Fills the `{}` of a literal with [`Part`]s.
macro_rules! html {
    ($template:literal $(, $part:expr)* $(,)?) => {
        $crate::pages::markup::Html::fill($template, &[$(&$part),*])
    };
}
pub(super) use html;

impl Part for Html {
    fn write(&self, html: &mut String) {
        html.push_str(&self.0);
    }
}

impl Part for [Html] {
    fn write(&self, html: &mut String) {
        self.iter().for_each(|part| part.write(html));
    }
}

impl Part for str {
    fn write(&self, html: &mut String) {
        for character in printable(self).chars() {
            match character {
                '&' => html.push_str("&amp;"),
                '<' => html.push_str("&lt;"),
                '>' => html.push_str("&gt;"),
                '"' => html.push_str("&quot;"),
                '\'' => html.push_str("&#39;"),
                other => html.push(other),
            }
        }
    }
}

impl Part for String {
    fn write(&self, html: &mut String) {
        self.as_str().write(html);
    }
}

impl Part for u64 {
    fn write(&self, html: &mut String) {
        html.push_str(&self.to_string());
    }
}

impl Part for usize {
    fn write(&self, html: &mut String) {
        html.push_str(&self.to_string());
    }
}

impl Part for Value {
    fn write(&self, html: &mut String) {
        match self {
            Self::String(text) => text.write(html),
            other => other.to_string().write(html),
        }
    }
}

impl<T: Part + ?Sized> Part for &T {
    fn write(&self, html: &mut String) {
        (**self).write(html);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn parts_fill_a_template_in_order() {
        let bold = html!("<b>{}</b>", "a & b");
        let list = [bold.clone(), bold];
        let filled = html!("{} {} {}{}", 7_u64, json!({"<": null}), "'", list.as_slice());
        let expected = "7 {&quot;&lt;&quot;:null} &#39;<b>a &amp; b</b><b>a &amp; b</b>";
        assert_eq!(filled.into_string(), expected);
        // An unescaped right-to-left override would reverse the text after it.
        assert_eq!(html!("{}", "\u{202e}").into_string(), "\\u{202e}");
    }

    proptest! {
        /// Goal: escaped text cannot close an attribute or open an element.
        #[test]
        fn text_never_becomes_markup(text in "(\\PC|[<>&\"'\n]){0,40}") {
            let html = html!("{}", text).into_string();
            prop_assert!(!html.contains(['<', '>', '"', '\'']), "{}", html);
            let entities = ["amp;", "lt;", "gt;", "quot;", "#39;"];
            for after in html.split('&').skip(1) {
                prop_assert!(entities.iter().any(|entity| after.starts_with(entity)), "{}", html);
            }
        }
    }
}
