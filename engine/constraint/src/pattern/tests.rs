use regex_automata::Input;
use regex_automata::dfa::{Automaton, dense};

use crate::Constraint::{Regex, TextWithout};
use crate::testing::{all_texts, check_table, matcher, schema};

#[test]
fn expressions_match_what_another_engine_matches() {
    let parts = ["a", "[^a]+", "(ab|é)*", "b?", ".{2,3}", "(a*b?){2,}", "(|a)+?", "é{0}", "|b"];
    let texts = all_texts("abé", 5);
    let engine = |source: &str| {
        let dfa = dense::DFA::new(source).unwrap();
        move |text: &str| dfa.try_search_fwd(&Input::new(text)).unwrap().is_some()
    };
    for pair in parts.iter().flat_map(|first| parts.map(|second| format!("{first}{second}"))) {
        for source in [format!("^{pair}"), format!("{pair}$"), pair] {
            let whole = engine(&format!("^({source})$"));
            let anywhere = engine(&source);
            let regex = matcher(&Regex(source.clone()));
            let pattern = matcher(&schema(&format!(r#"{{"pattern": "{source}"}}"#)));
            for text in &texts {
                assert_eq!(regex(text), whole(text), "{source}: {text}");
                assert_eq!(pattern(&format!("\"{text}\"")), anywhere(text), "{source}: {text}");
            }
        }
    }
}

#[test]
fn what_dialects_disagree_on_is_avoided_or_refused() {
    let table = r"
        \w|\W
            + a | _ | ?
            - é
        [^\d]\S
            + aé
            - ٣a | 1a | a⏎
        (?=a)a
            ! look-around
        (a)\1
            ! backreferences
        (?P<é>a)
            ! without `(?P<é>a)`
        (?i)a
            ! without `(?i)`
        \p{L}
            ! without `\p{L}`
        a\b
            ! without `\b`
        a$b
            ! without `$`
        a*+a
            ! without `a*+`
        a{1, 2}
            ! without `a{1, 2}`
        [a&&b]
            ! without `[a&&b]`
        [^--a]
            ! without `[^--a]`";
    check_table(|source| Regex(source.to_owned()), table);
}

#[test]
fn text_without_a_marker_is_all_other_text() {
    let allows = matcher(&TextWithout("aab".to_owned()));
    for text in all_texts("abé", 6) {
        assert_eq!(allows(&text), !text.contains("aab"), "{text}");
    }
}
