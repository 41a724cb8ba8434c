//! Names the publisher's settings for generation, which validators do not apply. Whatever changes an answer
//! must be in the request, where the recipient of a proof sees it.

use palisade_api::printable;
use palisade_sdk::Result;
use serde_json::Value;

use crate::import::ImportSource;

/// Settings that the import applies, or that change no answer.
const HARMLESS: [&str; 9] = [
    "bos_token_id",
    "cache_implementation",
    "eos_token_id",
    "output_attentions",
    "output_hidden_states",
    "pad_token_id",
    "past_present_share_buffer",
    "transformers_version",
    "use_cache",
];

/// Settings that older models have in `config.json`, each with the JSON that turns it off.
const KNOWN: [(&str, &str); 18] = [
    ("bad_words_ids", "[]"),
    ("begin_suppress_tokens", "[]"),
    ("diversity_penalty", "0"),
    ("do_sample", "false"),
    ("forced_bos_token_id", "null"),
    ("forced_eos_token_id", "null"),
    ("length_penalty", "1"),
    ("max_length", "null"),
    ("min_length", "0"),
    ("no_repeat_ngram_size", "0"),
    ("num_beams", "1"),
    ("num_return_sequences", "1"),
    ("repetition_penalty", "1"),
    ("suppress_tokens", "[]"),
    ("temperature", "1"),
    ("top_k", "0"),
    ("top_p", "1"),
    ("typical_p", "1"),
];

/// A notice for the user, unless the source has no such setting.
pub(in crate::import) fn ignored_settings(source: &ImportSource) -> Result<Option<String>> {
    let entries = |section: &Value| section.as_object().cloned().unwrap_or_default();
    let mut settings = entries(&source.json("config.json")?);
    settings.retain(|name, _| KNOWN.iter().any(|(known, _)| known == name));
    settings.extend(entries(&source.json("genai_config.json")?["search"]));
    settings.extend(entries(&source.json("generation_config.json")?));
    let named = settings.iter().filter_map(|(name, value)| {
        let name = name.as_str();
        let value = value.to_string();
        let is_off = value == "null" || KNOWN.contains(&(name, value.trim_end_matches(".0")));
        let matters = !is_off && !name.starts_with('_') && !HARMLESS.contains(&name);
        matters.then(|| format!("{name:.60}={value:.60}"))
    });
    let list = Vec::from_iter(named).join(", ");
    Ok((!list.is_empty()).then(|| {
        format!(
            "the publisher's settings for generation are not applied: {}. A request takes the most \
             likely tokens unless it sets its own temperature, top_k and top_p",
            printable(&format!("{list:.4000}"))
        )
    }))
}
