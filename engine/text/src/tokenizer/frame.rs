//! [`Frames`]: the control tokens that a post-processor puts around a text or a pair.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{flatten, type_of};

const SLOTS_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum FrameSlot {
    Token(u32),
    /// The first text (0) or the second (1).
    Text(usize),
}

/// Each slot comes with its type id.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Frames {
    pub(crate) single: Vec<(FrameSlot, u32)>,
    pub(crate) pair: Vec<(FrameSlot, u32)>,
    /// Whether the spaces in a token are left out of its place in the text.
    pub(crate) trims_offsets: bool,
    /// Whether the pre-tokenizer has put a space before the text, which has no place to leave out.
    pub(crate) has_prefix_space: bool,
}

impl Frames {
    pub(super) fn of(json: &Value) -> Result<Self, String> {
        let mut steps = flatten(json, "processors");
        let trimming = steps.iter().copied().find(|step| step["trim_offsets"] == true);
        steps.retain(|step| type_of(step) != "ByteLevel");
        let [first, second] = [0, 1].map(FrameSlot::Text);
        let frames = match steps[..] {
            [] => Some([vec![(first, 0)], vec![(first, 0), (second, 1)]]),
            [step] => frames_of(step),
            _ => None,
        };
        let names = Vec::from_iter(steps.into_iter().map(type_of)).join(", ");
        let [single, pair] =
            frames.ok_or(format!("the post-processor `{names}` is not supported"))?;
        let counts = |frame: &[(FrameSlot, u32)]| {
            [first, second].map(|text| frame.iter().filter(|(slot, _)| *slot == text).count())
        };
        if counts(&single) != [1, 0] || counts(&pair) != [1, 1] {
            return Err("the post-processor must use each text exactly once".to_owned());
        }
        let has_prefix_space = trimming.is_some_and(|step| step["add_prefix_space"] == true);
        Ok(Self { single, pair, trims_offsets: trimming.is_some(), has_prefix_space })
    }
}

fn number(json: &Value) -> Option<u32> {
    json.as_u64()?.try_into().ok()
}

fn frames_of(step: &Value) -> Option<[Vec<(FrameSlot, u32)>; 2]> {
    if type_of(step) == "TemplateProcessing" {
        return Some([template_of(step, "single")?, template_of(step, "pair")?]);
    }
    let [start, end] = [number(&step["cls"][1])?, number(&step["sep"][1])?].map(FrameSlot::Token);
    let single = vec![(start, 0), (FrameSlot::Text(0), 0), (end, 0)];
    let rest = match type_of(step) {
        "BertProcessing" => vec![(FrameSlot::Text(1), 1), (end, 1)],
        "RobertaProcessing" => vec![(end, 0), (FrameSlot::Text(1), 0), (end, 0)],
        _ => return None,
    };
    Some([single.clone(), [single, rest].concat()])
}

fn template_of(step: &Value, name: &str) -> Option<Vec<(FrameSlot, u32)>> {
    let mut frame = Vec::new();
    for piece in step[name].as_array()? {
        if let Some(text) = piece.get("Sequence") {
            frame.push((FrameSlot::Text((text["id"] != "A").into()), number(&text["type_id"])?));
        } else {
            let token = &piece["SpecialToken"];
            for id in step["special_tokens"][token["id"].as_str()?]["ids"].as_array()? {
                frame.push((FrameSlot::Token(number(id)?), number(&token["type_id"])?));
            }
        }
        if frame.len() > SLOTS_MAX {
            return None;
        }
    }
    Some(frame)
}
