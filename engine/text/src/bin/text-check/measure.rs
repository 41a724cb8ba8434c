//! Compares fuel with processor time, for a published tokenizer and hostile requests.

use std::error::Error;
use std::fs;

use palisade_requests::{
    Chat, Function, Message, MessageRole, Prompt, Side, ToolChoice, Tools, Truncate,
};
use palisade_text::{Meter, Text, TextFiles, TextSettings, TokenLimit};

/// The sandbox allows 5, and validators may be slower than this host.
const NS_PER_FUEL_MAX: f64 = 3.0;
/// The fixed part of the protocol's `load_work`.
const LOAD_FUEL: u64 = 50_000_000;
/// Its part for each byte of a file below 256 MiB.
const LOAD_BYTE_FUEL: u64 = 20;
const TEXT_BYTES: usize = 400_000;
const PROSE: &str = "I assume you are right, although 12 of the committee's members disagreed. ";

/// The result of `work`, and its processor time in nanoseconds.
fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let now = || -> Option<f64> {
        // This makes the kernel update its count.
        std::thread::yield_now();
        fs::read_to_string("/proc/self/schedstat").ok()?.split(' ').next()?.parse().ok()
    };
    let start = now();
    let result = work();
    (result, now().zip(start).map(|(end, start)| end - start).expect("this needs Linux"))
}

pub(crate) fn run(tokenizer: &str, template: Option<&str>) -> Result<(), Box<dyn Error>> {
    let chat_template = template.map(fs::read_to_string).transpose()?;
    let settings = TextSettings { chat_template, ..TextSettings::default() };
    let files = TextFiles { tokenizer: fs::read(tokenizer)?, settings };
    println!(
        "{:9.3} ms for the conformance lines",
        timed(palisade_text::conformance_lines).1 / 1e6
    );
    let mut worst = 0.0_f64;
    let mut report = |name: &str, ns: f64, fuel: u64, bytes: usize| {
        let ratio = ns / fuel as f64;
        let per_byte = fuel / bytes as u64;
        println!("{:9.3} ms {ratio:5.2} ns/fuel {per_byte:6} fuel/byte  {name}", ns / 1e6);
        worst = worst.max(ratio);
    };
    let (image, ns) = timed(|| files.compile());
    let bytes = files.tokenizer.len();
    // What a model without any weights pays.
    report("load", ns, LOAD_FUEL + LOAD_BYTE_FUEL * bytes as u64, bytes);
    let image = image?;
    let (text, ns) = timed(|| Text::open(&image));
    let text = text.ok_or("the image is damaged")?;
    report("open", ns, text.setup_fuel(), image.len());
    let truncate = Some(Truncate { tokens: 512, side: Side::Left });
    let limit = TokenLimit { tokens_max: 512, truncate, second_tokens: None };
    for (name, prompt) in if template.is_some() { chats()? } else { texts(&text) } {
        let bytes = serde_json::to_vec(&prompt)?.len();
        let mut meter = Meter::new(1 << 31, 1 << 28);
        let (result, ns) = timed(|| text.encode_prompt(&prompt, limit, &mut meter).map(drop));
        // The first request finds cold caches, which the setup has paid for.
        let setup = if name == "sentence" { text.setup_fuel() } else { 0 };
        report(&format!("{name} {result:?}"), ns, meter.used() + setup, bytes);
    }
    if worst > NS_PER_FUEL_MAX {
        Err(format!("{worst:.2} ns for a unit of fuel").into())
    } else {
        Ok(())
    }
}

fn texts(text: &Text<'_>) -> Vec<(&'static str, Prompt)> {
    // Tokens from all over the vocabulary miss the processor's caches.
    let vocabulary = text.vocabulary();
    let scattered = (0..50_000).flat_map(|at| vocabulary.bytes(at * 7919 % vocabulary.len()));
    let scattered = String::from_utf8_lossy(&Vec::from_iter(scattered.copied())).into_owned();
    let parts = [
        ("prose", PROSE),
        ("one letter", "a"),
        ("rare tokens", &scattered),
        ("one word", &scattered.replace(|one: char| !one.is_alphabetic(), "")),
        ("longest words", &("xq".repeat(50) + " ")),
        ("shortest words", "a "),
        ("digits", "1"),
        ("punctuation", "-"),
        ("spaces", " "),
        ("line breaks", " \n\t"),
        ("marks", "\u{301}\u{323}\u{338}"),
        ("expansion", "\u{fdfa}"),
        ("flags", "\u{1f1e9}"),
        ("joiners", "🙂\u{200d}"),
        ("conjuncts", "क\u{94d}"),
        ("Chinese and Korean", "中한"),
        ("control tokens", "<|im_start|><mask>[MASK]"),
        ("all characters", &String::from_iter('\0'..'\u{20000}')),
    ];
    let long = parts
        .map(|(name, part)| (name, Prompt::Text(part.repeat(TEXT_BYTES.div_ceil(part.len())))));
    [("sentence", Prompt::Text(PROSE.to_owned()))].into_iter().chain(long).collect()
}

fn chats() -> serde_json::Result<Vec<(&'static str, Prompt)>> {
    let chat = |count, text: &str| {
        let roles = [MessageRole::User, MessageRole::Assistant].into_iter().cycle().take(count);
        Chat::from(Vec::from_iter(roles.map(|role| Message::new(role, text))))
    };
    let tool = |count, value: &str| -> serde_json::Result<Chat> {
        let members = Vec::from_iter(
            (0..count).map(|at| format!(r#""{at}": {{"type": "string", "enum": [{value}]}}"#)),
        );
        let schema = format!(r#"{{"type": "object", "properties": {{{}}}}}"#, members.join(","));
        let name = "f".to_owned();
        let description = Some("d".to_owned());
        let functions = vec![Function {
            name,
            description,
            parameters: serde_json::from_str(&schema)?,
            strict: false,
        }];
        Ok(Chat {
            tools: Some(Tools { functions, choice: ToolChoice::Auto, parallel: true }),
            ..chat(1, "a")
        })
    };
    let variables = (0..5000).map(|at| (format!("v{at}"), Default::default())).collect();
    let chats = [
        ("sentence", chat(1, PROSE)),
        ("many messages", chat(4095, "a")),
        ("long messages", chat(3, &PROSE.repeat(1000))),
        ("markers", chat(3, &"</think>".repeat(10_000))),
        ("spaces", chat(3, &"\n".repeat(100_000))),
        ("many variables", Chat { variables, ..chat(99, "a") }),
        ("many keys", tool(3000, "2.2250738585072014e-308")?),
        ("deep lists", tool(20, &format!("{}1{}", "[".repeat(100), "]".repeat(100)))?),
    ];
    let dated = |chat| Prompt::Chat(Chat { date: Some("2027-01-31".to_owned()), ..chat });
    Ok(chats.map(|(name, chat)| (name, dated(chat))).into())
}
