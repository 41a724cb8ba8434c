//! Goal: the table in `docs/messages.md` matches `src/catalogue.rs`, which declares all messages
//! between actors. Method: parse both as text and compare their rows.

/// Sender, receiver, name and class of a message.
type MessageRow = (String, String, String, String);

/// Parses the catalogue's source. Each message has a comment `/// from -> to; Class`, followed by a
/// line that begins with `Class Name`.
fn parse_source(source: &str) -> Vec<MessageRow> {
    let mut rows = Vec::new();
    let mut lines = source.lines().map(str::trim).peekable();
    while let Some(line) = lines.next() {
        let Some((from, rest)) = line.strip_prefix("/// ").and_then(|l| l.split_once(" -> "))
        else {
            continue;
        };
        let Some((to, class)) = rest.split_once("; ") else {
            continue;
        };
        let variant = lines.peek().unwrap_or(&"");
        let mut words = variant.split(|c: char| !c.is_alphanumeric()).filter(|w| !w.is_empty());
        assert_eq!(words.next(), Some(class), "class of {variant:?} and its comment");
        let name = words.next().unwrap().to_owned();
        rows.push((from.to_owned(), to.to_owned(), name, class.to_owned()));
    }
    rows
}

/// Parses the Markdown table of messages.
fn parse_page(page: &str) -> Vec<MessageRow> {
    let table = page.split_once("| from | to |").expect("the table of messages").1;
    table
        .lines()
        .skip(2)
        .filter(|line| line.starts_with('|'))
        .map(|line| {
            let mut cells = line
                .trim_matches('|')
                .split('|')
                .map(|cell| cell.trim().trim_matches('`').to_owned());
            let mut next = || cells.next().expect("four cells");
            (next(), next(), next(), next())
        })
        .collect()
}

#[test]
fn the_page_of_messages_equals_the_catalogue() {
    let source = include_str!("../../src/catalogue.rs");
    let page = include_str!("../../../docs/messages.md");
    let source = parse_source(source);
    let page = parse_page(page);
    assert!(source.len() > 30, "too few messages were parsed");
    assert_eq!(source, page);
}

#[test]
fn a_changed_class_would_be_noticed() {
    let source = "/// api -> mempool; Ask\n        Ask Submit { tx: u8 },";
    let page =
        "| from | to | message | class |\n|---|---|---|---|\n| api | mempool | `Submit` | Shed |\n";
    assert_eq!(parse_source(source).len(), 1);
    assert_ne!(parse_source(source), parse_page(page));
}
