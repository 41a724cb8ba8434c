//! Changes settings in the text of a `node.toml`, and keeps the operator's comments and layout.
//!
//! The caller changes a [`Config`]. Each value that differs afterwards is written at the position
//! that the parser reports for it. The result is parsed again, so an edit either gives exactly the
//! intended configuration or fails.

use std::collections::BTreeSet;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file;
use toml::de::DeTable;
use toml::{Table, Value};

use super::Config;
use super::load::{CONFIG_BYTES_MAX, toml_problem};

/// Applies `change` to the settings in a file, and creates that if it is missing. The file is replaced
/// atomically. It keeps its owner and mode, because the node may run as another user.
///
/// # Errors
/// As [`edit`], or if the file cannot be replaced. It is unchanged then.
pub fn edit_file(path: &Path, change: impl FnOnce(&mut Config)) -> Result<(), Problem> {
    if !path.exists() {
        return file::write_private(path, edit("", change)?.as_bytes());
    }
    let failed = |error: std::io::Error| {
        Problem::new(
            ErrorCode::FileUnreadable,
            format!("cannot change {}: {error}", path.display()),
        )
        .hint("Make the file and its directory writable, or make the change by hand.")
    };
    // The user of a node must not be able to lead root to another file with a link.
    let owner = palisade_fs::parent_dir(path).metadata().map_err(failed)?.uid();
    let is_trusted = owner == 0 || owner == nix::unistd::geteuid().as_raw();
    let target = if is_trusted { path.canonicalize().map_err(failed)? } else { path.to_owned() };
    let text = String::from_utf8(file::read_private(&target, CONFIG_BYTES_MAX)?)
        .map_err(|error| Problem::new(ErrorCode::ConfigInvalid, error))?;
    let edited = edit(&text, change)?;
    if edited == text {
        return Ok(());
    }
    palisade_fs::rewrite(&target, edited.as_bytes()).map_err(failed)
}

/// Returns the text of a configuration file after `change` has been applied to its settings.
///
/// # Errors
/// `config.invalid` if the text is no configuration, or if its layout has no place for the change,
/// as when a key is added to a section that is written with dotted keys.
pub fn edit(text: &str, change: impl FnOnce(&mut Config)) -> Result<String, Problem> {
    let mut wanted: Config =
        toml::from_str(text).map_err(|error| toml_problem(text, "node.toml", &error))?;
    let before = to_table(&wanted)?;
    change(&mut wanted);
    let after = to_table(&wanted)?;
    let is_done = |text: &str| toml::from_str::<Config>(text).is_ok_and(|it| it == wanted);

    let mut edited = text.to_owned();
    let settings: BTreeSet<(&str, &str)> = settings(&before).chain(settings(&after)).collect();
    for (section, key) in settings {
        let value = value_of(&after, section, key);
        // All keys of a new section differ. Those that follow from the others are not written, so
        // that they keep following the defaults of later releases.
        if value != value_of(&before, section, key) && !is_done(&edited) {
            edited = with_value(edited, section, key, value).ok_or_else(unusual_layout)?;
        }
    }
    if is_done(&edited) { Ok(edited) } else { Err(unusual_layout()) }
}

fn unusual_layout() -> Problem {
    Problem::new(ErrorCode::ConfigInvalid, "node.toml has a layout that cannot be edited").hint(
        "Write each section of node.toml under a heading such as [node], with one key a line.",
    )
}

fn to_table(config: &Config) -> Result<Table, Problem> {
    Table::try_from(config).map_err(|error| Problem::new(ErrorCode::Internal, error))
}

/// The section and the key of each setting that has a value.
fn settings(config: &Table) -> impl Iterator<Item = (&str, &str)> {
    config.iter().flat_map(|(section, values)| {
        let keys = values.as_table().into_iter().flat_map(Table::keys);
        keys.map(move |key| (section.as_str(), key.as_str()))
    })
}

fn value_of<'a>(config: &'a Table, section: &str, key: &str) -> Option<&'a Value> {
    config.get(section)?.get(key)
}

/// Where a text has a setting, in bytes.
enum SettingPosition {
    Present { key_start: usize, value: Range<usize> },
    KeyMissing { section_name_end: usize },
    SectionMissing,
}

/// `None` if the text is not TOML.
fn locate(text: &str, section: &str, key: &str) -> Option<SettingPosition> {
    let document = DeTable::parse(text).ok()?;
    let found = document.get_ref().iter().find(|(name, _)| name.get_ref() == section);
    let Some((section_name, values)) = found else {
        return Some(SettingPosition::SectionMissing);
    };
    let found = values.get_ref().as_table()?.iter().find(|(name, _)| name.get_ref() == key);
    Some(match found {
        Some((name, value)) => {
            SettingPosition::Present { key_start: name.span().start, value: value.span() }
        }
        None => SettingPosition::KeyMissing { section_name_end: section_name.span().end },
    })
}

/// Sets one setting, or removes its lines if `new` is `None`. Returns `None` if the text is not TOML.
fn with_value(mut text: String, section: &str, key: &str, new: Option<&Value>) -> Option<String> {
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    match (locate(&text, section, key)?, new) {
        (SettingPosition::Present { value, .. }, Some(new)) => {
            text.replace_range(value, &new.to_string());
        }
        (SettingPosition::Present { key_start, value }, None) => {
            let lines = start_of_line(&text, key_start)..start_of_next_line(&text, value.end);
            text.replace_range(lines, "");
        }
        (SettingPosition::KeyMissing { section_name_end }, Some(new)) => {
            let below_heading = start_of_next_line(&text, section_name_end);
            text.insert_str(below_heading, &format!("{key} = {new}\n"));
        }
        (SettingPosition::SectionMissing, Some(new)) => {
            text.push_str(&format!("\n[{section}]\n{key} = {new}\n"));
        }
        (SettingPosition::KeyMissing { .. } | SettingPosition::SectionMissing, None) => {}
    }
    Some(text)
}

fn start_of_line(text: &str, offset: usize) -> usize {
    text[..offset].rfind('\n').map_or(0, |newline| newline + 1)
}

fn start_of_next_line(text: &str, offset: usize) -> usize {
    text[offset..].find('\n').map_or(text.len(), |newline| offset + newline + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::WorkersSection;

    fn set_checkpoint(config: &mut Config) {
        config.node.checkpoint = Some("new".to_owned());
    }

    #[test]
    fn only_the_changed_value_is_written() {
        let cases = [
            ("[node] # mine\nmoniker='a'", "[node] # mine\ncheckpoint = \"new\"\nmoniker='a'\n"),
            (
                "[node]\ncheckpoint='old' # why\n[log]\n",
                "[node]\ncheckpoint=\"new\" # why\n[log]\n",
            ),
            ("# [node]\n[log]", "# [node]\n[log]\n\n[node]\ncheckpoint = \"new\"\n"),
            ("node.checkpoint = 'old'\n", "node.checkpoint = \"new\"\n"),
            ("[node]\ncheckpoint = 'new'", "[node]\ncheckpoint = 'new'"),
        ];
        for (text, expected) in cases {
            assert_eq!(edit(text, set_checkpoint).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_value_over_several_lines_is_replaced_or_removed_whole() {
        let text = "[net]\nannounce = [\n  'a',\n  'b',\n]\n# kept\nlisten = [\n  'c',\n]\n";
        let edited = edit(text, |config| {
            config.net.announce = None;
            config.net.listen = vec!["d".to_owned()];
        });
        assert_eq!(edited.unwrap(), "[net]\n# kept\nlisten = [\"d\"]\n");
    }

    #[test]
    fn a_new_section_is_written_without_its_defaults() {
        let workers = WorkersSection::new("10.0.0.5:4222".parse().unwrap());
        let edited = edit("[log]\n", |config| config.workers = Some(workers));
        assert_eq!(edited.unwrap(), "[log]\n\n[workers]\nbroker = \"10.0.0.5:4222\"\n");
    }

    #[test]
    fn an_edit_that_would_give_another_configuration_is_refused() {
        let detail = |text| edit(text, set_checkpoint).unwrap_err().detail;
        assert!(detail("[nod]").starts_with("node.toml:1:"));
        assert_eq!(detail("node.moniker = 'a'"), unusual_layout().detail);

        // Removing the line would also remove the moniker.
        let inline = "node = { checkpoint = 'old', moniker = 'a' }";
        let removed = edit(inline, |config| config.node.checkpoint = None);
        assert_eq!(removed.unwrap_err().detail, unusual_layout().detail);
    }
}
