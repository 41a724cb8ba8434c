//! The book's page of runbooks. Every node serves it, so that the links of alerts open on a private
//! network too, and match the release.

use maud::{Markup, PreEscaped, html};
use pulldown_cmark::{Event, Parser, Tag, TagEnd};

const RUNBOOKS: &str = include_str!("../../../docs/operations/runbooks.md");

pub(crate) fn show() -> Markup {
    let sections = RUNBOOKS.split("\n## ").skip(1).filter_map(|section| section.split_once('\n'));
    html! {
        p { "Paths in parentheses are pages of the book, relative to " code { "docs/operations" } "." }
        @for (name, text) in sections {
            section id=(name.to_lowercase().replace(' ', "-")) { h2 { (name) } (render(text)) }
        }
    }
}

/// The node does not have the other pages of the book, so a link becomes its text and its target.
fn render(markdown: &str) -> Markup {
    let mut target = String::new();
    let events = Parser::new(markdown).filter_map(|event| match event {
        Event::Start(Tag::Link { dest_url, .. }) => {
            target = dest_url.into_string();
            None
        }
        Event::End(TagEnd::Link) => Some(Event::Text(format!(" ({target})").into())),
        other => Some(other),
    });
    let mut rendered = String::new();
    pulldown_cmark::html::push_html(&mut rendered, events);
    // `page` would make line breaks visible, like all control characters.
    PreEscaped(rendered.replace('\n', " "))
}
