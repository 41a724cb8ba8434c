//! How the explorer shows a value, selected by its type: an amount in PAL, an address as a link to
//! its account. The wrappers here select another format than that of the type.

use std::fmt::Display;

use maud::{Markup, html};
use palisade_api::amount::format_pal;
use palisade_api::duration::format_duration;
use palisade_api::id_prefix::PREFIX_DIGITS_MIN;
use palisade_api::phases::format_seconds;
use palisade_api::printable;
use palisade_protocol::digest::{Address, EvidenceId, JobId, TxId};
use palisade_protocol::units::{Amount, ByteLen, Fuel, Height, TimeMs};

use palisade_clock::timestamp::rfc3339;

/// The CSS class that aligns numbers to the right.
const NUMBER: Option<&str> = Some("n");

/// A value that a page can show.
pub(super) trait Format {
    /// The CSS class of a table's column with such values.
    const CLASS: Option<&'static str> = None;

    fn format(&self) -> Markup;
}

/// Anything as plain text.
pub(super) struct Text<T>(pub(super) T);

/// A long id without a page. The style sheet hides its middle, and a click selects all of it.
pub(super) struct Id<T>(pub(super) T);

/// The id of a page's subject, which is shown in full.
pub(super) struct FullId<T>(pub(super) T);

/// The name of a state, which is also the CSS class that colours it.
pub(super) struct StateLabel(pub(super) &'static str);

/// A duration in milliseconds.
#[derive(Clone, Copy)]
pub(super) struct Elapsed(pub(super) u64);

/// A point in time as a date in UTC. A plain [`TimeMs`] is shown relative to now.
pub(super) struct Date(pub(super) TimeMs);

/// A link to the page of an id below a path. A long id is shortened.
pub(super) struct Link<T>(pub(super) &'static str, pub(super) T);

impl Format for str {
    fn format(&self) -> Markup {
        html! { (printable(self)) }
    }
}

impl Format for String {
    fn format(&self) -> Markup {
        self.as_str().format()
    }
}

impl<T: Display> Format for Text<T> {
    fn format(&self) -> Markup {
        self.0.to_string().format()
    }
}

impl<T: Display> Format for Id<T> {
    fn format(&self) -> Markup {
        let id = printable(&self.0.to_string());
        match split_id(&id) {
            Some([start, middle, end]) => {
                html! { code.id title=(id) { (start) span { (middle) } (end) } }
            }
            None => html! { code { (id) } },
        }
    }
}

impl<T: Display> Format for FullId<T> {
    fn format(&self) -> Markup {
        html! { p.full-id { code { (Text(&self.0).format()) } } }
    }
}

impl Format for Date {
    fn format(&self) -> Markup {
        let time = rfc3339(self.0.0 / 1_000);
        html! {
            @match time.trim_end_matches('Z').split_once('T') {
                Some((day, clock)) => time datetime=(time) { (day) " " span { (clock) " UTC" } },
                None => (time),
            }
        }
    }
}

impl Format for StateLabel {
    fn format(&self) -> Markup {
        html! { b class=(self.0) { (self.0) } }
    }
}

impl<T: Display> Format for Link<T> {
    fn format(&self) -> Markup {
        let id = self.1.to_string();
        html! {
            @if split_id(&id).is_some() {
                a href={ (self.0) (id) } title=(id) { code { (shortened(&id)) } }
            } @else {
                a href={ (self.0) (id) } { (id) }
            }
        }
    }
}

impl Format for Markup {
    fn format(&self) -> Markup {
        self.clone()
    }
}

impl<T: Format + ?Sized> Format for &T {
    const CLASS: Option<&'static str> = T::CLASS;

    fn format(&self) -> Markup {
        T::format(self)
    }
}

impl<T: Format> Format for Option<T> {
    const CLASS: Option<&'static str> = T::CLASS;

    fn format(&self) -> Markup {
        self.as_ref().map_or_else(|| html! { "–" }, T::format)
    }
}

/// Implements [`Format`] for each type, with a class and a function from the value to its HTML.
macro_rules! formats {
    ($($($type:ty),+: $class:expr, |$value:ident| $html:expr;)*) => {$($(
        impl Format for $type {
            const CLASS: Option<&'static str> = $class;

            fn format(&self) -> Markup {
                let $value = *self;
                $html
            }
        }
    )+)*};
}

formats! {
    u8, u16, u32, u64, usize: NUMBER, |number| html! { (number) };
    Amount: NUMBER, |amount| html! { (format_pal(amount.0)) };
    Fuel: NUMBER, |fuel| html! { (grouped(fuel.0)) };
    ByteLen: NUMBER, |length| html! { span title={ (grouped(length.0)) " bytes" } { (size(length)) } };
    TimeMs: NUMBER, |at| time(at.0, palisade_clock::wall().0);
    Elapsed: NUMBER, |elapsed| html! { (format_seconds(elapsed.0)) };
    Height: NUMBER, |height| Link("/blocks/", height).format();
    Address: None, |address| Link("/accounts/", address).format();
    EvidenceId: None, |id| Link("/evidence/", id).format();
    JobId: None, |id| Link("/jobs/", id).format();
    TxId: None, |id| Link("/tx/", id).format();
}

/// Splits a long id into a start, a middle that can be left out, and an end. Returns `None` for an
/// id that is short enough as it is.
///
/// A hash keeps as many digits as a search needs. Addresses, validator ids and peer ids begin
/// alike, so they also keep their end.
fn split_id(id: &str) -> Option<[&str; 3]> {
    if id.len() <= 20 || !id.is_ascii() {
        return None;
    }
    let is_hash = id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let (start_len, end_len) = if is_hash { (PREFIX_DIGITS_MIN, 0) } else { ("palval1".len(), 6) };
    let (start, rest) = id.split_at(start_len);
    let (middle, end) = rest.split_at(rest.len() - end_len);
    Some([start, middle, end])
}

/// An id with an ellipsis in place of its middle.
pub(crate) fn shortened(id: &str) -> String {
    split_id(id).map_or_else(|| id.to_owned(), |[start, _, end]| format!("{start}…{end}"))
}

/// A number with commas between its thousands.
fn grouped(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

/// A length in the largest decimal unit that fits into it.
fn size(ByteLen(bytes): ByteLen) -> String {
    const UNITS: [(u64, &str); 3] = [(1_000_000_000, "GB"), (1_000_000, "MB"), (1_000, "kB")];
    match UNITS.iter().find(|(length, _)| bytes >= *length) {
        Some((length, name)) => {
            format!("{}.{} {name}", bytes / length, bytes % length * 10 / length)
        }
        None => format!("{bytes} B"),
    }
}

/// A time relative to now, with the absolute one in its title.
fn time(ms: u64, now_ms: u64) -> Markup {
    html! {
        time title=(rfc3339(ms / 1_000)) {
            @let distance = format_duration(ms.abs_diff(now_ms));
            @if ms > now_ms { "in " (distance) } @else { (distance) " ago" }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_relative_to_now() {
        let shown = |ms| time(ms, 100_000).into_string();
        let expected = "<time title=\"1970-01-01T00:01:30Z\">10 s ago</time>";
        assert_eq!(shown(90_000), expected);
        assert!(shown(150_000).ends_with(">in 50 s</time>"));
    }

    #[test]
    fn long_ids_are_shortened_but_not_lost() {
        let hash = "0123456789abcdef".repeat(4);
        assert_eq!(shortened(&hash), "01234567…");
        assert_eq!(shortened("16Uiu2HAmMRZvxkWUbni8Q55yNm9iDaLf9zB"), "16Uiu2H…aLf9zB");
        for whole in ["", "18446744073709551615", &"ä".repeat(30)] {
            assert_eq!(shortened(whole), whole);
        }
        let rest = &hash[8..];
        let id = format!("<code class=\"id\" title=\"{hash}\">01234567<span>{rest}</span></code>");
        assert_eq!(Id(&hash).format().into_string(), id);
        let link = format!("<a href=\"/tx/{hash}\" title=\"{hash}\"><code>01234567…</code></a>");
        assert_eq!(Link("/tx/", &hash).format().into_string(), link);
    }

    #[test]
    fn values_are_shown_by_their_types() {
        for (html, expected) in [
            (Amount(1_500_000).format(), "1.5 PAL"),
            (Some(Height(7)).format(), "<a href=\"/blocks/7\">7</a>"),
            (None::<JobId>.format(), "–"),
            (Fuel(12_003_040).format(), "12,003,040"),
            (ByteLen(999).format(), "<span title=\"999 bytes\">999 B</span>"),
            (ByteLen(28_190).format(), "<span title=\"28,190 bytes\">28.1 kB</span>"),
            (
                Date(TimeMs(1_790_000_000_999)).format(),
                "<time datetime=\"2026-09-21T14:13:20Z\">2026-09-21 <span>14:13:20 UTC</span></time>",
            ),
            (Id("ab12").format(), "<code>ab12</code>"),
            (StateLabel("active").format(), "<b class=\"active\">active</b>"),
            ("<i>\u{202e}".format(), "&lt;i&gt;\\u{202e}"),
        ] {
            assert_eq!(html.into_string(), expected);
        }
    }
}
