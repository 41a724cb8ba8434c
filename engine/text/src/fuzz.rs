//! Tokenizers, templates and requests from a seed. The conformance vectors are a few of them, and the
//! program `text-check` runs many, so that processes and architectures can be compared.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use palisade_requests::{
    Chat, Function, Json, Message, MessageRole, Prompt, Side, ToolCall, ToolChoice, Tools, Truncate,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::template::{FILTERS, TESTS};
pub use crate::tokenizer::pattern::PROPERTIES;
use crate::{Meter, RequestText, Text, TextFiles, TextSettings, TokenLimit, narrow};

/// Each of these lists is separated by semicolons.
const FRAGMENTS: &str = "a;b;c;ab;abc;A; ; ;  ;\n;\r\n;\t;1;11;²;'s;'S;.;!;é;e\u{301};\u{323};\u{338};≠;ΑΣ;İ;ß;ſ;ﬁ;\
    \u{fdfa};中;한;\u{1100}\u{1161};🙂;\u{200d};\u{200b};\0;\x0c;\u{85};\u{a0};\u{fffd};▁;##;new;New;[x];\"";
const PIECES: &str =
    "a;b;c;e;A;1;▁;Ġ;é;s;.;'; ;중;中;\u{301};\u{323};σ;a</w>;b</w>;##a;##b;##c;##1";
const OPERANDS: &str = "m;m.content;m.content;m.role;messages;tools;v;v.n;v.f;ns.a;loop.index;nothing;none;true;0;\
    2;-1;99999999999;170141183460469231731687303715884105727;0.1;1e999;'a';' ';'nan';'%s{}';'role';bos_token;[];{}";
const OPERATORS: &str = "+;+;-;*;//;%;~;~;==;!=;<;>=;in;not in;and;or";
const METHODS: &str = "get;keys;values;items;index;split;rsplit;strip;lstrip;startswith;endswith;removesuffix;\
    find;count;replace;join;format;title;upper";
const SCHEMA: &str = r#"{"n": 18446744073709551615, "f": [-0.0, 5e-324, 1e16, 0.30000000000000004], "~/": ["<s>", null]}"#;

/// A model's files with some requests.
#[derive(Debug)]
pub struct FuzzCase {
    pub files: TextFiles,
    /// Each is encoded alone, and as a pair with the next.
    pub texts: Vec<String>,
    pub chats: Vec<Chat>,
    pub limit: TokenLimit,
    pub fuel: u64,
    pub memory_bytes: u64,
}

/// What a [`FuzzCase`] gives.
#[derive(Debug)]
pub struct FuzzOutcome {
    /// Covers all that could reach a response, and the fuel.
    pub digest: String,
    /// `ok` or the code of the error for each request, or `refused` for the files.
    pub codes: Vec<String>,
}

/// Knuth's linear congruential generator, which no update of a crate can change.
struct Lcg(u64);

impl Lcg {
    fn below(&mut self, count: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % count
    }

    fn one_of<'a>(&mut self, list: &'a str, separator: char) -> &'a str {
        self.pick(&Vec::from_iter(list.split(separator)))
    }

    fn pick<'a>(&mut self, items: &[&'a str]) -> &'a str {
        items[self.below(items.len())]
    }

    fn text(&mut self) -> String {
        (0..self.below(24)).map(|_| self.one_of(FRAGMENTS, ';')).collect()
    }

    /// `choose` gives the components that are taken from a list, of which the first counts if only one can.
    fn tokenizer(
        &mut self,
        components: &Value,
        choose: &dyn Fn(&mut Self, &[Value]) -> Vec<Value>,
    ) -> Value {
        let [mut normalizers, splitters, processors, models] =
            ["normalizers", "pretokenizers", "processors", "models"]
                .map(|list| choose(self, components[list].as_array().expect("a list")));
        for step in normalizers.iter_mut().filter(|step| step["type"] == "Precompiled") {
            step["precompiled_charsmap"] = characters_map().into();
        }
        let fixed = "<unk>;<s>;</s>;<0x0A>;<0xC3>;<0x9F>;abc".split(';').chain(PIECES.split(';'));
        let mut pieces = Vec::from_iter(fixed.map(str::to_owned));
        let mut merges = Vec::new();
        let mut frequent = Vec::from(["a", "b", "c", "1", "▁", "Ġ"].map(str::to_owned));
        for _ in 0..24 {
            let pair = [(); 2].map(|()| {
                let bound = 1 + self.below(frequent.len());
                frequent[self.below(bound)].clone()
            });
            if !pieces.contains(&pair.concat()) {
                pieces.push(pair.concat());
                frequent.push(pair.concat());
            }
            merges.push(pair);
        }
        let mut model = models[0][0].clone();
        let next = pieces.len();
        model["vocab"] = match model["type"] == "Unigram" {
            true => {
                pieces.iter().map(|piece| json!([piece, -0.1 * self.below(9) as f64])).collect()
            }
            false => pieces.into_iter().zip(0_u32..).collect(),
        };
        if model["type"] == "BPE" {
            model["merges"] = json!(merges);
        }
        let added =
            [(1, "<s>"), (2, "</s>"), (next, "new"), (next + 1, "[x]")].map(|(id, content)| {
                let [word, left, right, normalized] = [(); 4].map(|()| self.below(3) == 0);
                json!({"id": id, "content": content, "special": id < next, "normalized": normalized,
                "single_word": word, "lstrip": left, "rstrip": right})
            });
        json!({
            "normalizer": {"type": "Sequence", "normalizers": normalizers},
            "pre_tokenizer": {"type": "Sequence", "pretokenizers": splitters},
            "post_processor": processors[0], "model": model, "decoder": models[0][1], "added_tokens": added,
        })
    }

    /// Replaces one value somewhere in the file.
    fn damage(&mut self, json: &mut Value) {
        let mut children: Vec<&mut Value> = match json {
            Value::Array(items) => items.iter_mut().collect(),
            Value::Object(members) => members.values_mut().collect(),
            _ => Vec::new(),
        };
        if !children.is_empty() {
            let at = self.below(children.len());
            return self.damage(children[at]);
        }
        let list = match json {
            Value::String(_) => {
                r#""";"NEW";"(.|..)+x";"aaaaaaaaaaaaaaaa";"BAAAAP////8=";"BPE";" ""#
            }
            Value::Number(_) => "0;3;99;4294967295;1.7e308;-1.7e308;5e-324",
            _ => "true;false;null",
        };
        *json = serde_json::from_str(self.one_of(list, ';')).unwrap_or_default();
    }

    fn expression(&mut self, depth: usize) -> String {
        if depth == 0 || self.below(4) == 0 {
            return self.one_of(OPERANDS, ';').to_owned();
        }
        let [a, b, c] = [depth - 1, depth / 2, 0].map(|depth| self.expression(depth));
        let arguments = [&*b, &c][..self.below(5).saturating_sub(2)].join(", ");
        match self.below(12) {
            0..=3 => format!("({a} | {}({arguments}))", self.pick(FILTERS)),
            4 | 5 => format!("({a} {} {b})", self.one_of(OPERATORS, ';')),
            6 => format!("({a} is {}({arguments}))", self.pick(TESTS)),
            7 => format!(
                "{}.{}({arguments})",
                self.one_of("m.content;m.content;v", ';'),
                self.one_of(METHODS, ';')
            ),
            8 => format!("({a})[{b}{}]", self.one_of(";:;::-1;:2", ';')),
            9 => format!("[{a}, {{ {b}: {c} }}]"),
            10 => format!("({a} if {b} else {c})"),
            _ => {
                format!("{}({a})", self.one_of("f;f;range;dict;strftime_now;raise_exception", ';'))
            }
        }
    }

    /// Its hostile part depends on the variable `v`, so the loader's trials do not reach it.
    fn template(&mut self) -> String {
        let [a, b] = [2, 1].map(|depth| self.expression(depth));
        let body = match self.below(8) {
            0 => format!(
                "{{% for _ in range(999) %}}{{% set ns.a = [ns.a, ns.a, {b}] %}}{{% endfor %}}"
            ),
            1 => format!(
                "{{% for _ in range(40) %}}{{% set ns.a = ns.a ~ ns.a ~ {b} %}}{{% endfor %}}"
            ),
            2 => format!("{{% for x in {a} if {b} %}}{{{{ x }}}}{{% endfor %}}"),
            _ => format!("{{{{ {a} }}}}"),
        };
        let start = "{% macro f(x) %}{{ f(x) if x is none else x }}{% endmacro %}{% set ns = namespace(a='') %}\
            {% for m in messages %}<s>{% if v %}";
        [start, &body, "{% else %}{{ m.content }}{% endif %}</s>{% endfor %}"].concat()
    }

    fn chat(&mut self) -> Chat {
        let json: Json = serde_json::from_str(SCHEMA).unwrap_or_default();
        let roles = [MessageRole::User, MessageRole::Assistant, MessageRole::Tool];
        let mut messages = Vec::from(roles.map(|role| Message::new(role, self.text() + "</s>")));
        messages[1].tool_calls.push(ToolCall {
            id: self.text(),
            name: self.text(),
            arguments: json.clone(),
        });
        let name = self.text();
        let description = Some(self.text());
        let functions =
            vec![Function { name, description, parameters: Some(json.clone()), strict: false }];
        let tools = Some(Tools { functions, choice: ToolChoice::Auto, parallel: true });
        let date = Some("2028-02-29".to_owned());
        Chat { messages, tools, thinking: true, date, variables: [("v".to_owned(), json)].into() }
    }
}

/// A table for `Precompiled`. Each node has a block of 256 entries for its children and its value.
fn characters_map() -> String {
    let mut trie = vec![0_u32; 256];
    let mut texts = String::new();
    for (key, text) in [("A", "ab"), ("\x0c", ""), ("²", " ")] {
        let mut block = 0;
        for (at, byte) in key.bytes().enumerate() {
            let node = block + usize::from(byte);
            let is_last = at + 1 == key.len();
            block = trie.len();
            trie[node] = narrow(node ^ block) << 10 | u32::from(is_last) << 8 | u32::from(byte);
            trie.resize(block + 256, 0);
        }
        trie[block] = 1 << 31 | narrow(texts.len());
        texts.extend([text, "\0"]);
    }
    trie.insert(0, narrow(4 * trie.len()));
    STANDARD.encode(Vec::from_iter(
        trie.iter().flat_map(|entry| entry.to_le_bytes()).chain(texts.bytes()),
    ))
}

fn components() -> Value {
    serde_json::from_str(include_str!("fuzz/components.json")).expect("valid JSON")
}

/// Cases that have each component of a tokenizer, and each feature of a template.
#[must_use]
pub fn vectors() -> Vec<(String, FuzzCase)> {
    let mut draw = Lcg(0);
    let components = components();
    let mut cases = Vec::new();
    for at in 0..components["normalizers"].as_array().map_or(0, Vec::len) {
        let file = draw.tokenizer(&components, &|_, list| vec![list[at % list.len()].clone()]);
        let texts = vec![FRAGMENTS.replace(';', "") + "<s>", draw.text() + " abc ab"];
        let mut case = FuzzCase { texts, ..FuzzCase::of_tokenizer(&file) };
        case.limit.truncate = [None, Some(Side::Left), Some(Side::Right)][at % 3]
            .map(|side| Truncate { tokens: 41, side });
        cases.push((format!("tokenizer/{at}"), case));
    }
    let lines = include_str!("template/cases.jsonl").lines();
    let sources = String::from_iter(
        lines.flat_map(serde_json::from_str).map(|[source, _]: [String; 2]| source),
    );
    let source =
        ["{% if v %}", &sources, "{{ v.f }}{{ strftime_now('%a %d %B') }}{% endif %}</s>"].concat();
    let files = TextFiles::of_bytes(&[], &["</s>"], Some(&source));
    let mut chat = draw.chat();
    chat.messages.truncate(2);
    chat.tools = None;
    cases.push((
        "template".to_owned(),
        FuzzCase { files, chats: vec![chat], ..FuzzCase::of_tokenizer(&Value::Null) },
    ));
    cases
}

impl FuzzCase {
    fn of_tokenizer(file: &Value) -> Self {
        let files =
            TextFiles { tokenizer: file.to_string().into(), settings: TextSettings::default() };
        let limit = TokenLimit { tokens_max: 9000, truncate: None, second_tokens: None };
        Self {
            files,
            texts: Vec::new(),
            chats: Vec::new(),
            limit,
            fuel: 20_000_000,
            memory_bytes: 1 << 20,
        }
    }

    /// A valid tokenizer, and texts that name no control token.
    #[must_use]
    pub fn ordinary(seed: u64) -> Self {
        let mut draw = Lcg(seed);
        let file = draw.tokenizer(&components(), &|draw, list| {
            (0..=draw.below(3)).map(|_| list[draw.below(list.len())].clone()).collect()
        });
        let mut case =
            Self { texts: (0..4).map(|_| draw.text()).collect(), ..Self::of_tokenizer(&file) };
        let side = [None, None, Some(Side::Left), Some(Side::Right)][draw.below(4)];
        case.limit.truncate =
            side.map(|side| Truncate { tokens: narrow(6 + draw.below(20)), side });
        case
    }

    /// A tokenizer that may be damaged, a random template, any characters, and tight limits.
    #[must_use]
    pub fn hostile(seed: u64) -> Self {
        let mut case = Self::ordinary(seed);
        let mut draw = Lcg(!seed);
        let mut file = serde_json::from_slice(&case.files.tokenizer).unwrap_or_default();
        if draw.below(2) == 0 {
            draw.damage(&mut file);
        }
        case.files.tokenizer = file.to_string().into();
        case.files.settings = TextSettings {
            lowercase: draw.below(4) == 0,
            default_prompt: draw.one_of(";;<s>a: <", ';').to_owned(),
            special_tokens: [("bos_token".to_owned(), "<s>".to_owned())].into(),
            chat_template: Some(draw.template()),
            ..TextSettings::default()
        };
        case.texts[0] = (0..40)
            .filter_map(|at| char::from_u32(narrow(draw.below(0x1100 << (at % 9)))))
            .collect();
        case.texts[1] += "s><s></s><unk>";
        case.texts[3] = draw.one_of(FRAGMENTS, ';').repeat(draw.below(200));
        case.chats = vec![draw.chat()];
        case.fuel >>= 2 + 2 * draw.below(4);
        case.memory_bytes >>= 2 * draw.below(4);
        case
    }

    #[must_use]
    pub fn run(&self) -> FuzzOutcome {
        let image = self.files.compile();
        let mut hasher = Sha256::new();
        let mut codes = Vec::new();
        let Some(text) = image.as_deref().ok().and_then(Text::open) else {
            return FuzzOutcome { digest: "refused".to_owned(), codes: vec!["refused".to_owned()] };
        };
        hasher.update(image.as_deref().unwrap_or_default());
        hasher.update(text.setup_fuel().to_le_bytes());
        let mut record =
            |source: &str, encode: &dyn Fn(&mut Meter) -> Result<crate::TokenRow, _>| {
                let mut meter = Meter::new(self.fuel, self.memory_bytes);
                let result = encode(&mut meter).map_or_else(
                    |error| json!(error),
                    |row| {
                        let spans =
                            if source.is_empty() { Vec::new() } else { text.spans(source, &row) };
                        let joined =
                            text.join(&Vec::from_iter(spans.iter().map(|span| &*span.piece)));
                        let offsets = spans.iter().map(|span| {
                            (span.characters.start, span.characters.end, span.continues_word)
                        });
                        let row =
                            (row.ids, row.type_ids, row.usage, Vec::from_iter(offsets), joined);
                        serde_json::to_string(&row).unwrap_or_default().into()
                    },
                );
                codes.push(result["code"].as_str().unwrap_or("ok").to_owned());
                hasher.update(format!("{result} {}\n", meter.used()));
            };
        for (at, source) in self.texts.iter().enumerate() {
            let first = RequestText { pointer: "/text", text: source };
            record(source, &|meter| text.encode(first, None, self.limit, meter));
            if let Some(next) = self.texts.get(at + 1) {
                let second = Some(RequestText { pointer: "/pair", text: next });
                record("", &|meter| text.encode(first, second, self.limit, meter));
            }
        }
        let truncate = self.limit.truncate.filter(|truncate| truncate.side == Side::Left);
        for chat in &self.chats {
            let prompt = Prompt::Chat(chat.clone());
            let limit = TokenLimit { truncate, ..self.limit };
            record("", &|meter| text.encode_prompt(&prompt, limit, meter));
        }
        FuzzOutcome { digest: hex::encode(hasher.finalize()), codes }
    }
}
