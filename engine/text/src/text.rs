//! [`Text`]: an opened image. An image is its tables, then their [`Index`] in JSON, then the length of that.

use std::panic::{AssertUnwindSafe, catch_unwind};

use palisade_requests::{Chat, ChatFeatures, Prompt, RequestError, Side, Unread, UnreadReason};
use serde::{Deserialize, Serialize};

use crate::meter::{Result, TextError};
use crate::origin::{Chars, ReadKind, Segment, Sources};
use crate::row::invalid;
use crate::template::{ChatSettings, Template};
use crate::tokenizer::{FrameSlot, Tokenizer};
use crate::vocabulary::character_of_byte;
use crate::{
    CallSyntax, Meter, RequestText, Span, TextFiles, TokenLimit, TokenRow, UnsupportedFiles,
    Vocabulary, narrow, prices,
};

/// The limit for tokenising two sample tool calls while a model is loaded.
const CALL_PROBE_FUEL: u64 = 5_000_000;
/// The limit for tokenising the default prompt while a model is loaded.
const DEFAULT_PROMPT_FUEL: u64 = 10_000_000;
/// The memory limit of both.
const LOADER_MEMORY_BYTES: u64 = 4 << 20;

#[derive(Debug, Serialize, Deserialize)]
struct Index {
    tokenizer: Tokenizer,
    chat: Option<ChatSettings>,
    lowercase: bool,
    default_prompt: String,
    prompt_tokens: u32,
}

/// A model's tokenizer and chat template. No call changes it, not even one that panics.
#[derive(Debug)]
pub struct Text<'a> {
    image: &'a [u8],
    index: Index,
    template: Option<Template<'a>>,
    setup_fuel: u64,
}

impl TextFiles {
    /// The loader's step: checks the files, and returns the image for [`Text::open`].
    ///
    /// # Errors
    /// The refusal begins with `tokenizer.json` or `chat template`, and names what is not supported.
    pub fn compile(&self) -> Result<Vec<u8>, UnsupportedFiles> {
        catch_unwind(|| self.write_image()).unwrap_or_else(|_| {
            Err(UnsupportedFiles::new("tokenizer.json", "reading it has failed"))
        })
    }

    fn write_image(&self) -> Result<Vec<u8>, UnsupportedFiles> {
        let settings = &self.settings;
        let mut image = Vec::new();
        let chat = settings
            .chat_template
            .as_ref()
            .map(|source| ChatSettings::compile(source, &settings.special_tokens, &mut image));
        let (chat, written) =
            chat.transpose().map_err(|why| UnsupportedFiles::new("chat template", why))?.unzip();
        let (tokenizer, controls) =
            Tokenizer::compile(self, &written.unwrap_or_default(), &mut image)
                .map_err(|why| UnsupportedFiles::new("tokenizer.json", why))?;
        let chat = chat.map(|chat| chat.with_controls(controls));
        let lowercase = settings.lowercase;
        let default_prompt = settings.default_prompt.clone();
        let mut index = Index { tokenizer, chat, lowercase, default_prompt, prompt_tokens: 0 };
        index.find_call_tokens(&image);
        index.prompt_tokens = index.count_prompt_tokens(&image).map_err(|_| {
            UnsupportedFiles::new("tokenizer.json", "it fails on the default prompt")
        })?;
        let json = serde_json::to_vec(&index).expect("all keys are strings or numbers");
        image.extend_from_slice(&json);
        image.extend(narrow(json.len()).to_le_bytes());
        Ok(image)
    }
}

impl Index {
    fn find_call_tokens(&mut self, image: &[u8]) {
        let Some(ChatSettings { call_syntax: Some(syntax), .. }) = &mut self.chat else { return };
        let tokenizer = &self.tokenizer;
        let meter = Meter::new(CALL_PROBE_FUEL, LOADER_MEMORY_BYTES);
        if let Ok(text) = Chars::own(&meter, &syntax.write(&[("f", "{}"); 2]))
            && let Ok(encoding) = tokenizer.encode(image, &text, &meter)
        {
            for id in encoding.tokens.iter().map(|token| token.id) {
                if tokenizer.is_control(image, id) && Some(id) != tokenizer.model.unknown {
                    let name = tokenizer.vocabulary.pieces.get(image, id);
                    syntax.tokens.insert(id, String::from_utf8_lossy(name).into_owned());
                }
            }
        }
    }

    fn count_prompt_tokens(&self, image: &[u8]) -> Result<u32> {
        if self.default_prompt.is_empty() {
            return Ok(0);
        }
        let frame = &self.tokenizer.frames.single;
        let meter = Meter::new(DEFAULT_PROMPT_FUEL, LOADER_MEMORY_BYTES);
        let (_, prompt) =
            self.prompt_of(&self.default_prompt, RequestText { pointer: "", text: "" }, &meter)?;
        // One slot of the frame stands for the text itself.
        let count = self.tokenizer.encode(image, &prompt, &meter)?.tokens.len() + frame.len() - 1;
        Ok(narrow(count) - u32::from(matches!(frame.last(), Some((FrameSlot::Token(_), _)))))
    }

    fn prompt_of<'a>(
        &self,
        start: &str,
        member: RequestText<'a>,
        meter: &'a Meter,
    ) -> Result<(Sources<'a>, Chars<'a>)> {
        let mut sources = Sources::new(meter);
        let mut prompt = Chars::new(meter);
        let source = sources.add(None, Segment::Path(member.pointer))?;
        for part in [Chars::own(meter, start)?, sources.trace(source, member.text, ReadKind::Text)?]
        {
            if self.lowercase { prompt.write_lowercase(&part)? } else { prompt.append(&part)? }
        }
        Ok((sources, prompt))
    }
}

impl From<TextError> for RequestError {
    fn from(stop: TextError) -> Self {
        match stop {
            TextError::Fuel => Self::FuelExhausted { needed: None },
            TextError::Memory => Self::MemoryExceeded,
            TextError::Failed => Self::TokenizerFailed,
        }
    }
}

impl<'a> Text<'a> {
    /// `None` if the bytes are not what [`TextFiles::compile`] returns.
    #[must_use]
    pub fn open(image: &'a [u8]) -> Option<Self> {
        let (rest, length) = image.split_last_chunk()?;
        let json = &rest[rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?..];
        let index: Index = serde_json::from_str(str::from_utf8(json).ok()?).ok()?;
        let source = index.chat.as_ref().map(|chat| chat.source.bytes(image));
        let template = match source {
            Some(source) => Some(Template::parse(str::from_utf8(source).ok()?).ok()?),
            None => None,
        };
        let fuel = prices::OPEN_FUEL
            + image.len() / prices::IMAGE_BYTES_PER_FUEL
            + prices::INDEX_BYTE_FUEL * json.len()
            + prices::TEMPLATE_BYTE_FUEL * source.map_or(0, <[u8]>::len);
        Some(Self { image, index, template, setup_fuel: fuel as u64 })
    }

    /// The fuel for [`Self::open`], which a job pays once.
    #[must_use]
    pub fn setup_fuel(&self) -> u64 {
        self.setup_fuel
    }

    #[must_use]
    pub fn vocabulary(&self) -> Vocabulary<'a> {
        Vocabulary { image: self.image, tables: self.index.tokenizer.vocabulary }
    }

    /// `None` for a model without a chat template.
    #[must_use]
    pub fn chat_features(&self) -> Option<ChatFeatures> {
        self.index.chat.as_ref().map(|chat| chat.features)
    }

    /// How the model writes tool calls; `None` if it has no template, or a syntax that is not supported.
    #[must_use]
    pub fn call_syntax(&self) -> Option<&CallSyntax> {
        self.index.chat.as_ref()?.call_syntax.as_ref()
    }

    /// The tokens of the default prompt as sentence-transformers counts them: with the control tokens
    /// around it, except one at its end. It is 0 without such a prompt.
    #[must_use]
    pub fn prompt_tokens(&self) -> u32 {
        self.index.prompt_tokens
    }

    /// The tokens of a text or a pair, after the default prompt and with those that the model expects
    /// around it. The name of a control token in a text is tokenised as ordinary characters.
    ///
    /// # Errors
    /// If the row is empty or too long, the meter runs out, or the tokenizer has no token for a word.
    pub fn encode(
        &self,
        first: RequestText<'_>,
        second: Option<RequestText<'_>>,
        limit: TokenLimit,
        meter: &mut Meter,
    ) -> Result<TokenRow, RequestError> {
        catch_panics(meter, &|meter| {
            let frames = &self.index.tokenizer.frames;
            let mut texts = vec![self.index.prompt_of(&self.index.default_prompt, first, meter)?];
            if let Some(second) = second {
                texts.push(self.index.prompt_of("", second, meter)?);
            }
            let frame = if second.is_some() { &frames.pair } else { &frames.single };
            self.row(frame, &texts, [first.pointer, second.unwrap_or(first).pointer], limit)
        })
    }

    /// The tokens of a prompt. Token ids are only truncated, and not checked.
    ///
    /// # Errors
    /// Those of [`Self::encode`], and those of the chat template.
    pub fn encode_prompt(
        &self,
        prompt: &Prompt,
        limit: TokenLimit,
        meter: &mut Meter,
    ) -> Result<TokenRow, RequestError> {
        // The answer continues the end of a prompt, so only its start may be cut.
        if limit.truncate.is_some_and(|truncate| truncate.side != Side::Left) {
            return Err(invalid("/truncate"));
        }
        match prompt {
            Prompt::Text(text) => {
                self.encode(RequestText { pointer: "/prompt/text", text }, None, limit, meter)
            }
            Prompt::Chat(chat) => {
                catch_panics(meter, &|meter| self.encode_chat(chat, limit, meter))
            }
            Prompt::Tokens(ids) => {
                let member = "/prompt/tokens".to_owned();
                let [kept, _] = limit.kept_ranges([ids.len(), 0], [&member; 2], 0)?;
                meter.charge(prices::GIVEN_TOKEN_FUEL * kept.len())?;
                let mut row = TokenRow { type_ids: vec![0; kept.len()], ..TokenRow::default() };
                row.usage.tokens = narrow(kept.len());
                row.usage.truncated = kept.start > 0;
                if row.usage.truncated {
                    let span = Some([0, narrow(kept.start)]);
                    row.usage.unread.push(Unread { member, span, reason: UnreadReason::Truncated });
                }
                Ok(TokenRow { ids: ids[kept].to_vec(), ..row })
            }
        }
    }

    fn encode_chat(
        &self,
        chat: &Chat,
        limit: TokenLimit,
        meter: &Meter,
    ) -> Result<TokenRow, RequestError> {
        let (Some(template), Some(settings)) = (&self.template, &self.index.chat) else {
            return Err(invalid("/prompt/chat"));
        };
        let prompt = template.prompt(settings, chat, meter)?;
        self.row(&[(FrameSlot::Text(0), 0)], &[prompt], ["/prompt/chat"; 2], limit)
    }

    fn row(
        &self,
        frame: &[(FrameSlot, u32)],
        texts: &[(Sources<'_>, Chars<'_>)],
        pointers: [&str; 2],
        limit: TokenLimit,
    ) -> Result<TokenRow, RequestError> {
        let mut encodings = Vec::new();
        let mut lengths = [0; 2];
        for ((sources, prompt), length) in texts.iter().zip(&mut lengths) {
            let encoding = self.index.tokenizer.encode(self.image, prompt, prompt.meter)?;
            *length = encoding.tokens.len();
            encodings.push((sources, encoding));
        }
        let kept = limit.kept_ranges(lengths, pointers, frame.len() - texts.len())?;
        Ok(TokenRow::assemble(frame, &mut encodings, &kept)?)
    }

    /// Where the tokens of a row are in the single text that it was made from.
    #[must_use]
    pub fn spans(&self, text: &str, row: &TokenRow) -> Vec<Span> {
        let tokenizer = &self.index.tokenizer;
        let text = Vec::from_iter(text.chars());
        let mut spans = Vec::new();
        for (index, (&id, offset)) in row.ids.iter().zip(&row.offsets).enumerate() {
            let Some([mut start, mut end]) = offset.map(|offset| offset.map(|at| at as usize))
            else {
                continue;
            };
            let piece = String::from_utf8_lossy(tokenizer.vocabulary.pieces.get(self.image, id));
            if tokenizer.frames.trims_offsets {
                // An added token can have taken the white space around it.
                let piece = match self.vocabulary().added_id(&piece) {
                    Some(_) if Some(id) != tokenizer.model.unknown => {
                        text.get(start..end).unwrap_or_default().iter().collect()
                    }
                    _ => piece.to_string(),
                };
                let is_space = |one: &char| one.is_whitespace() || *one == character_of_byte(b' ');
                let leading = piece.chars().take_while(is_space).count();
                let is_first = spans.is_empty() || start == 0;
                if !(is_first && leading == 1 && tokenizer.frames.has_prefix_space) {
                    start = end.min(start + leading);
                }
                end =
                    start.max(end.saturating_sub(piece.chars().rev().take_while(is_space).count()));
            }
            // These are the rules of the token classification pipeline of `transformers`.
            let (piece, continues_word) = if Some(id) == tokenizer.model.unknown {
                (text.get(start..end).unwrap_or_default().iter().collect(), false)
            } else if tokenizer.model.prefix.is_empty() {
                let is_space = |at: usize| text.get(at) == Some(&' ');
                (piece.into_owned(), start > 0 && !is_space(start - 1) && !is_space(start))
            } else {
                (piece.to_string(), piece.chars().count() != (start..end).len())
            };
            spans.push(Span { index, piece, characters: start..end, continues_word });
        }
        spans
    }

    /// The text of some [`Span::piece`]s, as the tokenizer decodes it.
    #[must_use]
    pub fn join(&self, pieces: &[&str]) -> String {
        self.index.tokenizer.spelling.join(pieces)
    }
}

/// No panic is known. One would happen on every validator alike, so it only fails its request.
fn catch_panics(
    meter: &Meter,
    call: &dyn Fn(&Meter) -> Result<TokenRow, RequestError>,
) -> Result<TokenRow, RequestError> {
    meter.charge(prices::CALL_FUEL)?;
    catch_unwind(AssertUnwindSafe(|| call(meter))).unwrap_or(Err(RequestError::TokenizerFailed))
}
