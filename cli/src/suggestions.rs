//! What to suggest for a word that is no command.
//!
//! clap compares the spelling with the commands at the same level, hidden ones included. So it would answer
//! `palisade up` with whatever begins alike, though the user means `palisade testnet up`.

use clap::Command;

/// Words that people know from other tools, and the word that Palisade has for the same task.
const SYNONYMS: &[(&str, &str)] = &[
    ("balance", "account"),
    ("config", "print"),
    ("delete", "remove"),
    ("delete", "erase"),
    ("get", "show"),
    ("info", "show"),
    ("list", "find"),
    ("ls", "list"),
    ("pull", "import"),
    ("rm", "remove"),
    ("search", "find"),
    ("send", "transfer"),
    ("serve", "gateway"),
    ("stake", "bond"),
    ("start", "up"),
    ("stop", "down"),
    ("unstake", "unbond"),
];

/// The last words that a user has typed, and the whole commands for that task. These are the cases in which
/// a synonym would also lead to commands for other tasks.
const EQUIVALENTS: &[(&[&str], &[&str])] = &[
    (&["doctor"], &["node check"]),
    (&["gov", "list"], &["gov show"]),
    (&["health"], &["status"]),
    (&["job", "proof"], &["job watch"]),
    (&["submit"], &["run"]),
    (&["tx"], &["chain show", "account sign"]),
    (&["validator", "show"], &["status"]),
    (&["validator", "status"], &["status"]),
];

/// The Jaro similarity, from 0 to 1, above which a word counts as a misspelling. clap's 0.7 takes `start` for `assert`.
const SIMILARITY_MIN: f64 = 0.8;
/// More suggestions than these would only be a second help text.
const SUGGESTIONS_MAX: usize = 4;

/// The commands that a user may mean by `word` after the words `parent`, each as its words after `palisade`.
///
/// The first of these that exists is meant: equivalents, commands below `parent` with that name or a synonym,
/// commands right below it that are spelt alike, and commands elsewhere with that name or a synonym.
pub(crate) fn commands_for(root: &Command, parent: &[&str], word: &str) -> Vec<String> {
    let all = visible_commands(root);
    let typed = [parent, &[word]].concat();
    if let Some((_, commands)) = EQUIVALENTS.iter().find(|(words, _)| typed.ends_with(words)) {
        // A build without the node lacks some of them.
        let exists = |line: &&&str| all.iter().any(|command| command.join(" ") == **line);
        return commands.iter().filter(exists).map(ToString::to_string).collect();
    }
    let is_below_parent =
        |command: &[&str]| command.len() > parent.len() && command.starts_with(parent);
    let is_meant = |name: &str| name == word || SYNONYMS.contains(&(word, name));
    let is_misspelt = |name: &str| strsim::jaro(word, name) > SIMILARITY_MIN;

    let named = |is_match: &dyn Fn(&str) -> bool| -> Vec<&[&str]> {
        let commands = all.iter().map(Vec::as_slice);
        commands.filter(|command| command.last().is_some_and(|name| is_match(name))).collect()
    };
    let (near, elsewhere): (Vec<_>, Vec<_>) =
        named(&is_meant).into_iter().partition(|command| is_below_parent(command));
    let mut misspelt = named(&is_misspelt);
    misspelt.retain(|command| is_below_parent(command) && command.len() == parent.len() + 1);

    let mut best =
        [near, misspelt, elsewhere].into_iter().find(|it| !it.is_empty()).unwrap_or_default();
    best.sort_by_key(|command| command.len());
    best.truncate(SUGGESTIONS_MAX);
    best.iter().map(|command| command.join(" ")).collect()
}

/// The commands and groups below `command` that the help shows, each as its words.
fn visible_commands(command: &Command) -> Vec<Vec<&str>> {
    let mut all = Vec::new();
    for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
        let name = child.get_name();
        all.push(vec![name]);
        for mut words in visible_commands(child) {
            words.insert(0, name);
            all.push(words);
        }
    }
    all
}

#[cfg(all(test, node))]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn the_command_for_the_task_is_suggested() {
        let root = Cli::command();
        let cases: [(&[&str], &str, &[&str]); 12] = [
            (&[], "up", &["testnet up"]),
            (&[], "doctor", &["node check"]),
            (&[], "verfy", &["verify"]),
            (&[], "man-", &[]),
            (&[], "fly", &[]),
            (&["testnet"], "start", &["testnet up"]),
            (&["testnet"], "satus", &["testnet status"]),
            (&["decisions"], "list", &["decisions find"]),
            (&["job"], "submit", &["run"]),
            (&["validator"], "status", &["status"]),
            (&["gov"], "list", &["gov show"]),
            (&[], "tx", &["chain show", "account sign"]),
        ];
        for (parent, word, expected) in cases {
            assert_eq!(commands_for(&root, parent, word), expected, "{parent:?} {word}");
        }
    }

    #[test]
    fn every_synonym_leads_to_a_command() {
        let root = Cli::command();
        let all = visible_commands(&root);
        for (_, name) in SYNONYMS {
            assert!(all.iter().any(|command| command.last() == Some(name)), "{name}");
        }
        for line in EQUIVALENTS.iter().flat_map(|(_, commands)| *commands) {
            assert!(all.iter().any(|command| command.join(" ") == *line), "{line}");
        }
    }
}
