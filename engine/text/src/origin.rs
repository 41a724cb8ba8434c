//! Follows each character of a request into the prompt, to report what the model did not get.

use palisade_requests::{Unread, UnreadReason};

use crate::meter::{Buffer, Meter, Result};
use crate::{narrow, prices};

/// The number of a character among all those of the request, or one of the two constants below.
pub(crate) type Origin = u32;
/// The model's own template or settings wrote the character.
pub(crate) const OWN: Origin = Origin::MAX;
/// A template has computed the character from the request.
pub(crate) const DERIVED: Origin = Origin::MAX - 1;

#[derive(Clone, Copy)]
pub(crate) struct Char {
    pub(crate) value: char,
    pub(crate) origin: Origin,
}

pub(crate) type Chars<'a> = Buffer<'a, Char, 8>;
/// For each character, why the model did not get it; `None` if it did.
pub(crate) type Losses<'a> = Buffer<'a, Option<UnreadReason>, 1>;

impl<'a> Chars<'a> {
    pub(crate) fn own(meter: &'a Meter, text: &str) -> Result<Self> {
        let mut chars = Self::new(meter);
        chars.write(text, OWN)?;
        Ok(chars)
    }

    pub(crate) fn write(&mut self, text: &str, origin: Origin) -> Result<()> {
        self.reserve(text.len())?;
        for value in text.chars() {
            self.push(Char { value, origin })?;
        }
        Ok(())
    }

    /// Appends a text as Python's `lower` gives it, in which a sigma depends on its neighbours.
    pub(crate) fn write_lowercase(&mut self, text: &[Char]) -> Result<()> {
        self.meter
            .charge(prices::LOWERCASE_FUEL + prices::LOWERCASE_CHARACTER_FUEL * text.len())?;
        self.reserve(text.len())?;
        let lower = plain(text).to_lowercase();
        let mut lower = lower.chars();
        for one in text {
            for value in lower.by_ref().take(one.value.to_lowercase().len()) {
                self.push(Char { value, ..*one })?;
            }
        }
        Ok(())
    }
}

pub(crate) fn plain(text: &[Char]) -> String {
    text.iter().map(|one| one.value).collect()
}

/// The last part of a JSON pointer.
#[derive(Clone, Copy)]
pub(crate) enum Segment<'a> {
    /// Ready for use, with its slashes.
    Path(&'a str),
    Key(&'a str),
    Index(usize),
}

/// What counts as reading a string of the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadKind {
    /// It must be in the prompt.
    Text,
    /// A string in a schema or variable. It is enough that the template has recognised it, as in
    /// `type == "array"`.
    Setting,
    /// A key, number or date. It is a setting that is reported as its whole member.
    Whole,
}

struct Source<'a> {
    parent: Option<usize>,
    segment: Segment<'a>,
    text: &'a str,
    start: Origin,
    kind: ReadKind,
}

/// The members of a request as a tree, with parents before their children.
pub(crate) struct Sources<'a> {
    members: Buffer<'a, Source<'a>, 72>,
    /// For each origin, whether a template has recognised it.
    pub(crate) recognised: Buffer<'a, bool, 1>,
}

impl<'a> Sources<'a> {
    pub(crate) fn new(meter: &'a Meter) -> Self {
        Self { members: Buffer::new(meter), recognised: Buffer::new(meter) }
    }

    /// Adds a member, and returns its number.
    pub(crate) fn add(&mut self, parent: Option<usize>, segment: Segment<'a>) -> Result<usize> {
        self.members.push(Source { parent, segment, text: "", start: 0, kind: ReadKind::Text })?;
        Ok(self.members.len() - 1)
    }

    /// Gives a member its text, and each character an origin.
    pub(crate) fn trace(
        &mut self,
        member: usize,
        text: &'a str,
        kind: ReadKind,
    ) -> Result<Chars<'a>> {
        let mut chars = Chars::with_capacity(self.members.meter, text.len())?;
        let source = &mut self.members[member];
        source.text = text;
        source.start = narrow(self.recognised.len());
        source.kind = kind;
        for value in text.chars() {
            chars.push(Char { value, origin: narrow(self.recognised.len()) })?;
            self.recognised.push(false)?;
        }
        Ok(chars)
    }

    /// What is missing from `prompt`, or is among its `losses`. A character that is in the prompt twice
    /// is reported if either copy is lost.
    pub(crate) fn unread(&self, prompt: &[Char], losses: &Losses<'_>) -> Result<Vec<Unread>> {
        let meter = self.members.meter;
        let omitted = Some(UnreadReason::Omitted);
        meter.charge(
            prices::UNREAD_PROMPT_CHARACTER_FUEL * prompt.len()
                + prices::UNREAD_REQUEST_CHARACTER_FUEL * self.recognised.len()
                + prices::UNREAD_MEMBER_FUEL * self.members.len(),
        )?;
        // Every character counts as omitted until the prompt shows it. `OWN` and `DERIVED` lie
        // beyond this list, so the loop skips them.
        let mut by_origin = Losses::filled(meter, omitted, self.recognised.len())?;
        for (one, loss) in prompt.iter().zip(losses.iter()) {
            if let Some(known @ (None | Some(UnreadReason::Omitted))) =
                by_origin.get_mut(one.origin as usize)
            {
                *known = *loss;
            }
        }
        let mut is_reported = Buffer::<_, 1>::filled(meter, false, self.members.len())?;
        let mut unread = Vec::new();
        for (member, source) in self.members.iter().enumerate() {
            // A member that is reported as a whole stands for all members below it.
            if source.parent.is_some_and(|parent| is_reported[parent]) {
                is_reported[member] = true;
                continue;
            }
            for &(span, reason) in self.lost_spans(source, &by_origin)?.iter() {
                let is_whole = source.kind == ReadKind::Whole;
                let span = Some(span).filter(|_| !is_whole);
                unread.push(Unread { member: self.pointer(member)?, span, reason });
                if is_whole {
                    is_reported[member] = true;
                    break;
                }
            }
        }
        Ok(unread)
    }

    /// White space neither begins nor ends a span, since templates and tokenizers trim it all the time.
    /// The exception is a rare kind that is deleted, such as a form feed by BERT: that joins two words.
    fn lost_spans(
        &self,
        source: &Source<'_>,
        by_origin: &Losses<'_>,
    ) -> Result<Buffer<'a, ([u32; 2], UnreadReason), 12>> {
        let mut spans = Buffer::<([u32; 2], _), 12>::new(self.members.meter);
        let mut previous = None;
        for (value, at) in source.text.chars().zip(0..) {
            let origin = (source.start + at) as usize;
            let is_recognised = source.kind != ReadKind::Text && self.recognised[origin];
            let loss = match by_origin[origin] {
                Some(UnreadReason::Omitted) if is_recognised => None,
                loss @ Some(UnreadReason::Removed) if !" \t\r\n".contains(value) => loss,
                _ if value.is_whitespace() => continue,
                loss => loss,
            };
            match (loss, spans.last_mut()) {
                (Some(_), Some(([_, end], _))) if loss == previous => *end = at + 1,
                (Some(reason), _) => spans.push(([at, at + 1], reason))?,
                (None, _) => {}
            }
            previous = loss;
        }
        Ok(spans)
    }

    /// Its memory goes into the response, so the meter never gets it back.
    fn pointer(&self, member: usize) -> Result<String> {
        let Source { parent, segment, .. } = self.members[member];
        let start = parent.map_or(Ok(String::new()), |parent| self.pointer(parent))?;
        let length = match segment {
            Segment::Path(text) | Segment::Key(text) => text.len(),
            Segment::Index(_) => prices::POINTER_INDEX_LENGTH,
        };
        self.members.meter.charge(prices::POINTER_BYTE_FUEL * length)?;
        // Every pointer has exactly one segment without a parent, which pays for the entry.
        let entry_bytes = if parent.is_none() { prices::UNREAD_ENTRY_BYTES } else { 0 };
        self.members.meter.allocate(entry_bytes + prices::POINTER_BYTE_MEMORY * length)?;
        Ok(match segment {
            Segment::Path(path) => start + path,
            Segment::Key(key) => start + "/" + &key.replace('~', "~0").replace('/', "~1"),
            Segment::Index(index) => start + "/" + &index.to_string(),
        })
    }
}
