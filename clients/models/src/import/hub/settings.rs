//! [`HubSettings`]: the environment variables of `huggingface_hub`, with the meanings that they have there.

use std::path::{Path, PathBuf};
use std::time::Duration;

const ENDPOINT: &str = "https://huggingface.co";
const TRUE_VALUES: [&str; 4] = ["1", "ON", "YES", "TRUE"];

pub(super) struct HubSettings {
    pub(super) endpoint: String,
    pub(super) cache: PathBuf,
    pub(super) token: Token,
    pub(super) is_offline: bool,
    /// How long the server may be silent.
    pub(super) read_timeout: Option<Duration>,
}

pub(super) enum Token {
    None,
    /// `HF_HUB_DISABLE_IMPLICIT_TOKEN` forbids both the saved token and `HF_TOKEN`.
    Disabled,
    Some(String),
}

impl HubSettings {
    /// `environment` returns the value of a variable. An empty one counts as not set.
    pub(super) fn read(environment: impl Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let either = |name: &str, older_name: &str| variable(name).or_else(|| variable(older_name));
        let user_home = PathBuf::from(variable("HOME").unwrap_or_else(|| ".".to_owned()));
        let path = |text: String| match Path::new(&text).strip_prefix("~") {
            Ok(rest) => user_home.join(rest),
            Err(_) => PathBuf::from(text),
        };
        let caches = variable("XDG_CACHE_HOME").map_or_else(|| user_home.join(".cache"), path);
        let home = variable("HF_HOME").map_or_else(|| caches.join("huggingface"), path);
        let token_file = variable("HF_TOKEN_PATH").map_or_else(|| home.join("token"), path);
        let token = if is_true(variable("HF_HUB_DISABLE_IMPLICIT_TOKEN")) {
            Token::Disabled
        } else {
            let given = either("HF_TOKEN", "HUGGING_FACE_HUB_TOKEN").and_then(clean);
            let saved = || std::fs::read_to_string(token_file).ok().and_then(clean);
            given.or_else(saved).map_or(Token::None, Token::Some)
        };
        let endpoint = variable("HF_ENDPOINT").unwrap_or_else(|| ENDPOINT.to_owned());
        let seconds = variable("HF_HUB_DOWNLOAD_TIMEOUT").and_then(|text| text.trim().parse().ok());
        Self {
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            cache: either("HF_HUB_CACHE", "HUGGINGFACE_HUB_CACHE")
                .map_or_else(|| home.join("hub"), path),
            token,
            is_offline: is_true(either("HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE")),
            read_timeout: seconds.filter(|seconds| *seconds > 0).map(Duration::from_secs),
        }
    }
}

fn is_true(value: Option<String>) -> bool {
    value.is_some_and(|value| TRUE_VALUES.contains(&value.to_ascii_uppercase().as_str()))
}

fn clean(token: String) -> Option<String> {
    Some(token.replace(['\r', '\n'], "").trim().to_owned()).filter(|token| !token.is_empty())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// `environment` has the form `A=1;B=2`.
    pub(in crate::import::hub) fn settings(environment: &str) -> HubSettings {
        HubSettings::read(|name| {
            let pairs = environment.split(';').filter_map(|pair| pair.split_once('='));
            pairs.filter(|(own, _)| *own == name).map(|(_, value)| value.to_owned()).next_back()
        })
    }

    #[test]
    fn the_token_is_chosen_as_by_the_hubs_client() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("token"), "saved\r\n").unwrap();
        std::fs::write(home.path().join("other"), " other\n").unwrap();
        std::fs::write(home.path().join("empty"), "\n").unwrap();
        for (environment, expected) in [
            ("", "saved"),
            ("HF_TOKEN= ", "saved"),
            ("HF_TOKEN=new;HUGGING_FACE_HUB_TOKEN=old", "new"),
            ("HUGGING_FACE_HUB_TOKEN=old", "old"),
            ("HF_TOKEN_PATH=~/other", "other"),
            ("HF_TOKEN_PATH=~/empty", "none"),
            ("HF_TOKEN_PATH=~/missing", "none"),
            ("HF_HUB_DISABLE_IMPLICIT_TOKEN=1", "disabled"),
            ("HF_HUB_DISABLE_IMPLICIT_TOKEN=yes;HF_TOKEN=new", "disabled"),
            ("HF_HUB_DISABLE_IMPLICIT_TOKEN=0", "saved"),
        ] {
            let all = format!("HOME={};HF_HOME=~;{environment}", home.path().display());
            let found = match settings(&all).token {
                Token::None => "none".to_owned(),
                Token::Disabled => "disabled".to_owned(),
                Token::Some(token) => token,
            };
            assert_eq!(found, expected, "{environment}");
        }
    }

    #[test]
    fn only_the_hubs_true_values_mean_offline() {
        for (values, expected) in [("1 on Yes TRUE", true), ("0 off false y 2 ", false)] {
            for value in values.split(' ') {
                for name in ["HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE"] {
                    assert_eq!(
                        settings(&format!("{name}={value}")).is_offline,
                        expected,
                        "{value}"
                    );
                }
            }
        }
        assert!(!settings("HF_HUB_OFFLINE=0;TRANSFORMERS_OFFLINE=1").is_offline);
    }

    #[test]
    fn the_cache_is_that_of_the_hubs_client() {
        for (environment, expected) in [
            ("", "/nobody/.cache/huggingface/hub"),
            ("XDG_CACHE_HOME=/x", "/x/huggingface/hub"),
            ("XDG_CACHE_HOME=/x;HF_HOME=~/hf", "/nobody/hf/hub"),
            ("HF_HOME=/hf;HUGGINGFACE_HUB_CACHE=/old", "/old"),
            ("HF_HUB_CACHE=~new;HUGGINGFACE_HUB_CACHE=/old", "~new"),
        ] {
            assert_eq!(settings(&format!("HOME=/nobody;{environment}")).cache, Path::new(expected));
        }
    }
}
