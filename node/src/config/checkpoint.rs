//! Sets or removes `node.checkpoint` in the text of a `node.toml`, and keeps its comments and layout.

use palisade_protocol::history::Checkpoint;

use super::Config;

/// The text with this checkpoint, or without any; `None` if the file is invalid or has an unusual layout, such as dotted
/// keys, so that the edit would not give the intended configuration.
#[must_use]
pub fn with_checkpoint(text: &str, checkpoint: Option<&Checkpoint>) -> Option<String> {
    let mut expected: Config = toml::from_str(text).ok()?;
    expected.node.checkpoint = checkpoint.map(Checkpoint::to_string);

    let setting = checkpoint.map(|checkpoint| format!("checkpoint = \"{checkpoint}\""));
    let is_old = |line: &&str| line.split('=').next().is_some_and(|key| key.trim() == "checkpoint");
    let mut lines: Vec<&str> = text.lines().filter(|line| !is_old(line)).collect();
    match (&setting, lines.iter().position(|line| line.trim_start().starts_with("[node]"))) {
        (Some(setting), Some(heading)) => lines.insert(heading + 1, setting),
        (Some(setting), None) => lines.extend(["", "[node]", setting]),
        (None, _) => {}
    }
    let edited = lines.join("\n") + "\n";
    (toml::from_str(&edited).ok() == Some(expected)).then_some(edited)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;

    use super::*;

    #[test]
    fn only_the_checkpoint_changes() {
        let checkpoint = Checkpoint { size: 7, root: Digest::ZERO };
        let set = format!("checkpoint = \"{checkpoint}\"");
        let table = [
            (
                "[node] # mine\nmoniker = 'a'",
                Some(format!("[node] # mine\n{set}\nmoniker = 'a'\n")),
            ),
            ("[node]\ncheckpoint='old'\n[log]", Some(format!("[node]\n{set}\n[log]\n"))),
            ("[log]", Some(format!("[log]\n\n[node]\n{set}\n"))),
            ("node.moniker = 'a'", None),
            ("[nod]", None),
        ];
        for (text, expected) in table {
            assert_eq!(with_checkpoint(text, Some(&checkpoint)), expected, "{text}");
        }
        assert_eq!(with_checkpoint(&format!("[node]\n{set}"), None).unwrap(), "[node]\n");
    }
}
