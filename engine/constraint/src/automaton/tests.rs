use palisade_primitives::digest::sha256;
use palisade_proof::Token;

use super::*;
use crate::Constraint::{
    self, AnyOf, Choices, JsonObject, List, Regex, Sequence, Text, TextWithout,
};
use crate::testing::{all_texts, schema};

/// The end token `<end>`, the control token `<call>`, and then these.
fn vocabulary<T: AsRef<[u8]>>(texts: impl IntoIterator<Item = T>) -> Vocabulary {
    let controls = ["<end>", "<call>"].map(|name| Token { is_control: true, bytes: name.into() });
    let texts =
        texts.into_iter().map(|text| Token { is_control: false, bytes: text.as_ref().into() });
    Vocabulary::new(controls.into_iter().chain(texts).collect())
}

fn bytes_and_pieces() -> Vocabulary {
    let pieces = all_texts("\"a1: ,é}", 3).into_iter().map(String::into_bytes);
    vocabulary((0..=u8::MAX).map(|byte| vec![byte]).chain(pieces))
}

fn step(automaton: &Automaton, state: usize, token: usize) -> Option<usize> {
    let class = usize::from(automaton.token_classes[token]);
    automaton.transitions[state * automaton.classes + class].try_into().ok()
}

fn allowed_after(automaton: &Automaton, tokens: &[usize]) -> Vec<usize> {
    let state = tokens.iter().fold(0, |state, token| step(automaton, state, *token).unwrap());
    (0..automaton.token_classes.len())
        .filter(|token| step(automaton, state, *token).is_some())
        .collect()
}

fn choices(texts: &[&str]) -> Constraint {
    Choices(texts.iter().map(|text| (*text).to_owned()).collect())
}

#[test]
fn a_token_leads_where_its_bytes_lead() {
    let vocabulary = bytes_and_pieces();
    let constraint = schema(r#"{"properties": {"a": {"maxLength": 3}, "aé": {"maximum": 11}}}"#);
    let (dfa, _) = constraint.to_dfa().unwrap();
    let automaton = constraint.compile(&vocabulary, &[0]).unwrap();
    for id in 2..vocabulary.size() {
        let bytes = &vocabulary.get(id).unwrap().bytes;
        for state in 0..dfa.states.len() {
            let after = bytes.iter().try_fold(state, |state, byte| dfa.step(state, *byte));
            let expected = after.filter(|_| !bytes.is_empty() && bytes != &[END]);
            assert_eq!(step(&automaton, state, id as usize), expected, "{state}: {bytes:?}");
        }
    }
}

#[test]
fn text_has_only_complete_characters_and_no_control_or_empty_tokens() {
    let vocabulary = vocabulary([&b"a"[..], b"\xC3", b"\xA9", b"", &[END], &control_bytes(1)]);
    let text = Regex(".+".to_owned()).compile(&vocabulary, &[0]).unwrap();
    assert_eq!(allowed_after(&text, &[]), [2, 3]);
    assert_eq!(allowed_after(&text, &[2, 3]), [4]);
    assert_eq!(allowed_after(&text, &[3, 4]), [0, 2, 3]);
    assert_eq!(allowed_after(&text, &[2, 0]), [0]);
    let call = Constraint::Token(1).compile(&vocabulary, &[0]).unwrap();
    assert_eq!(allowed_after(&call, &[]), [1]);
}

#[test]
fn a_small_vocabulary_leaves_no_dead_end_and_loses_no_option() {
    let vocabulary = vocabulary(["yes", "y", "n", "o", " yes"]);
    let decision = choices(&["yes", "no"]);
    assert_eq!(allowed_after(&decision.compile(&vocabulary, &[0]).unwrap(), &[]), [2, 4]);
    assert_eq!(decision.compile(&vocabulary, &[]), Err(ConstraintError::Unwritable));
    let spaced = decision.after_optional_space().compile(&vocabulary, &[0]).unwrap();
    assert_eq!(allowed_after(&spaced, &[]), [2, 4, 6]);
    let lost = choices(&["yes", "nay"]).compile(&vocabulary, &[0]);
    assert_eq!(lost, Err(ConstraintError::OptionUnwritable("nay".to_owned())));
}

#[test]
fn the_same_answers_give_the_same_automaton() {
    let compile = |constraint: Constraint| constraint.compile(&bytes_and_pieces(), &[0]).unwrap();
    let regex = |source: &str| compile(Regex(source.to_owned()));
    assert_eq!(compile(choices(&["ba", "aa", "b", "a"])), regex("[ab]a?"));
    assert_eq!(regex("(a*b*)*a(1a)*"), regex("[ab]*(a1a1)*(a|a1a)"));
}

#[test]
fn a_hostile_vocabulary_reaches_a_limit() {
    for (longest, expected) in [(500, "bytes for its table"), (5000, "bytes of memory")] {
        let vocabulary = vocabulary((1..longest).map(|length| "a".repeat(length)));
        let error = Regex("a{0,6000}".to_owned()).compile(&vocabulary, &[0]).unwrap_err();
        assert!(
            matches!(error, ConstraintError::TooLarge { unit, .. } if unit == expected),
            "{error}"
        );
    }
}

/// If this hash changes, `palisade verify --model` accuses the honest clients of earlier releases.
#[test]
fn notes_and_automata_are_those_of_earlier_releases() {
    let formats =
        "date time date-time duration uuid uuid4 ipv4 ipv6 hostname email uri int32 int64";
    let formats = formats.split(' ').map(|name| schema(&format!(r#"{{"format": "{name}"}}"#)));
    let call = Sequence(vec![Constraint::Token(1), choices(&["a", "é"])]);
    let calls = List { item: call.into(), separator: Text(", ".to_owned()).into() };
    let others = [
        JsonObject,
        Regex(r"\w\W\d\D\s\S.".to_owned()),
        AnyOf(vec![TextWithout("a:".to_owned()), calls]),
        schema(r##"{"type": "array", "items": {"$ref": "#"}}"##),
        schema(r#"{"format": "uri", "maxLength": 2083}"#),
        schema(
            r#"{"required": ["verdict"], "properties": {
                "reason": {"maxLength": 9, "pattern": "a"}, "verdict": {"enum": ["yes", 1.5, null]},
                "score": {"exclusiveMinimum": 0, "maximum": 9007199254740991},
                "pair": {"prefixItems": [{"type": "integer"}, {}]}}}"#,
        ),
    ];
    let mut bytes = Vec::new();
    for constraint in formats.chain(others) {
        let automaton = constraint.compile(&bytes_and_pieces(), &[0]).unwrap();
        bytes.extend(constraint.to_note().bytes());
        bytes.extend(automaton.token_classes.into_iter().flat_map(u16::to_le_bytes));
        bytes.extend(automaton.transitions.into_iter().flat_map(i16::to_le_bytes));
    }
    assert_eq!(
        sha256(&bytes).to_string(),
        "ba7888b85d078ebee320c21c50a5e7f6b01e6a2db48ee46fd7a25c509acb632c"
    );
}
