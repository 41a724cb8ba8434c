//! Small tokenizers, and rows in a form that is easy to compare.

use palisade_requests::{Chat, Message, MessageRole, Prompt, RequestError, Side, Truncate};
use palisade_text::{Meter, RequestText, Text, TextFiles, TextSettings, TokenLimit, TokenRow};
use serde_json::{Value, json};

pub(crate) const WHOLE: TokenLimit =
    TokenLimit { tokens_max: 100_000, truncate: None, second_tokens: None };

pub(crate) fn cut(tokens: u32, side: Side) -> TokenLimit {
    TokenLimit { truncate: Some(Truncate { tokens, side }), ..WHOLE }
}

pub(crate) fn meter() -> Meter {
    Meter::new(200_000_000, 16 << 20)
}

pub(crate) fn files(tokenizer: &Value) -> TextFiles {
    TextFiles { tokenizer: tokenizer.to_string().into(), settings: TextSettings::default() }
}

pub(crate) fn open(files: &TextFiles) -> Text<'static> {
    Text::open(files.compile().unwrap().leak()).unwrap()
}

/// A token for each byte.
pub(crate) fn with_template(template: &str) -> TextFiles {
    let mut files = TextFiles::of_bytes(&[], &["<s>", "</s>"], Some(template));
    files.settings.special_tokens.insert("pad_token".to_owned(), "<pad>".to_owned());
    files
}

pub(crate) fn bert() -> Value {
    let pieces = "[UNK] [CLS] [SEP] a b e ##a ##b = i assume ass ##ume ##";
    json!({
        "normalizer": {"type": "BertNormalizer", "clean_text": true, "lowercase": true},
        "pre_tokenizer": {"type": "BertPreTokenizer"},
        "post_processor": {"type": "BertProcessing", "cls": ["[CLS]", 1], "sep": ["[SEP]", 2]},
        "model": {"type": "WordPiece", "unk_token": "[UNK]", "continuing_subword_prefix": "##",
            "vocab": Value::from_iter(pieces.split(' ').zip(0..))},
    })
}

pub(crate) fn encode(
    text: &Text<'_>,
    texts: &[&str],
    limit: TokenLimit,
) -> Result<TokenRow, RequestError> {
    let second = texts.get(1).map(|text| RequestText { pointer: "/pair", text });
    text.encode(RequestText { pointer: "/text", text: texts[0] }, second, limit, &mut meter())
}

pub(crate) fn encode_chat(
    text: &Text<'_>,
    chat: &Chat,
    limit: TokenLimit,
) -> Result<TokenRow, RequestError> {
    text.encode_prompt(&Prompt::Chat(chat.clone()), limit, &mut meter())
}

pub(crate) fn chat(turns: &[(MessageRole, &str)]) -> Chat {
    Vec::from_iter(turns.iter().map(|&(role, text)| Message::new(role, text))).into()
}

/// A call and its result, in which each string is `text`.
pub(crate) fn chat_with_tools(text: &str) -> Chat {
    let function =
        json!({"name": text, "description": text, "parameters": {text: text}, "strict": false});
    let call = json!({"id": text, "name": text, "arguments": {text: [text, 7]}});
    serde_json::from_value(json!({
        "tools": {"functions": [function], "choice": "auto", "parallel": true},
        "messages": [
            {"role": "assistant", "content": text, "tool_calls": [call]},
            {"role": "tool", "content": text, "name": text, "tool_call_id": text},
        ],
        "thinking": false, "variables": {},
    }))
    .unwrap()
}

/// The text of the tokens, with braces around those of several bytes.
pub(crate) fn show(text: &Text<'_>, row: &TokenRow) -> String {
    let pieces = row.ids.iter().flat_map(|id| match text.vocabulary().bytes(*id) {
        [byte] => vec![*byte],
        bytes => [b"{", bytes, b"}"].concat(),
    });
    String::from_utf8(pieces.collect()).unwrap()
}
