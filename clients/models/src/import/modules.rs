//! Reads what sentence-transformers does before and after a transformer: `modules.json`, and the
//! configuration files of its modules in their old and new formats.

use palisade_api::{ErrorCode, Problem};
use palisade_sdk::Result;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::checkpoint::Checkpoint;
use super::config::Config;
use super::{ImportSource, Pooling};

pub(super) const LIST: &str = "modules.json";
const MODULES_MAX: usize = 16;
/// The vector of a whole text, as modules and exports name it.
pub(super) const POOLED: &str = "sentence_embedding";
/// Each mode with its name and its older flag, in the order in which flagged modes are concatenated.
const MODES: [(Pooling, &str, &str); 6] = [
    (Pooling::Cls, "cls", "pooling_mode_cls_token"),
    (Pooling::Max, "max", "pooling_mode_max_tokens"),
    (Pooling::Mean, "mean", "pooling_mode_mean_tokens"),
    (Pooling::MeanSqrtLength, "mean_sqrt_len_tokens", "pooling_mode_mean_sqrt_len_tokens"),
    (Pooling::WeightedMean, "weightedmean", "pooling_mode_weightedmean_tokens"),
    (Pooling::LastToken, "lasttoken", "pooling_mode_lasttoken"),
];

/// The files of sentence-transformers in a source, which may have none.
pub(super) struct Modules<'a> {
    source: &'a ImportSource,
    list: Vec<Module>,
    pub(super) general: Config,
    pub(super) lowercase: bool,
    pub(super) tokens_max: Option<u32>,
}

#[derive(Deserialize)]
struct Module {
    path: String,
    #[serde(rename = "type")]
    class: String,
}

/// How the vectors of a text's tokens become its embedding.
pub(super) struct Pipeline {
    /// Their results are concatenated.
    pub(super) poolings: Vec<Pooling>,
    /// Whether the tokens of a prompt are pooled too.
    pub(super) includes_prompt: bool,
    pub(super) steps: Vec<PipelineStep>,
}

pub(super) enum PipelineStep {
    Dense(Dense),
    Normalize,
    /// Keeps this many dimensions.
    Truncate(usize),
}

pub(super) struct Dense {
    pub(super) weights: Checkpoint,
    /// Of its input and its output.
    pub(super) widths: [usize; 2],
    pub(super) has_bias: bool,
    pub(super) activation: &'static str,
}

impl Module {
    /// The last part of the name of one of the library's own classes, else the whole name.
    fn kind(&self) -> &str {
        let own = self.class.strip_prefix("sentence_transformers.");
        own.and_then(|path| path.rsplit('.').next()).unwrap_or(&self.class)
    }
}

impl<'a> Modules<'a> {
    pub(super) fn read(source: &'a ImportSource) -> Result<Self> {
        let files = ["bert", "roberta", "distilbert", "xlm-roberta"]
            .map(|family| format!("sentence_{family}_config.json"));
        let file = files.iter().find(|file| source.has(file)).unwrap_or(&files[0]);
        let transformer = Config::read(source, file)?;
        for key in ["processing_kwargs", "config_args", "config_kwargs"] {
            transformer.only(key, Map::new())?;
        }
        transformer.only("query_expansion", Value::Null)?;
        let tokens_max = transformer.get::<std::num::NonZeroU32>("max_seq_length")?;
        Ok(Self {
            source,
            list: source.parse(LIST)?.unwrap_or_default(),
            general: Config::read(source, "config_sentence_transformers.json")?,
            lowercase: transformer.get("do_lower_case")?.unwrap_or(false),
            tokens_max: tokens_max.map(Into::into),
        })
    }

    /// Whether other modules follow the transformer.
    pub(super) fn has_pipeline(&self) -> bool {
        self.list.len() > 1
    }

    pub(super) fn require_none(&self) -> Result<()> {
        if self.has_pipeline() { Err(self.unsupported()) } else { Ok(()) }
    }

    /// The pipeline for the user's choice, which is normalised, or else that of the source.
    pub(super) fn pipeline(&self, chosen: Option<Pooling>) -> Result<Option<Pipeline>> {
        if let Some(pooling) = chosen {
            return Ok(Some(Pipeline { steps: vec![PipelineStep::Normalize], ..pooling.into() }));
        }
        let (pooling, rest) = match &self.list[..] {
            [] => return Ok(None),
            [first, pooling, rest @ ..]
                if [first.kind(), pooling.kind()] == ["Transformer", "Pooling"]
                    && rest.len() < MODULES_MAX =>
            {
                (self.config_of(pooling)?, rest)
            }
            _ => return Err(self.unsupported()),
        };
        let rest = rest.iter().filter(|module| module.kind() != "Dropout");
        let mut steps =
            rest.map(|module| self.step(module)).collect::<Result<Vec<PipelineStep>>>()?;
        if self.general.section("truncate_dim").is_some() {
            steps.push(PipelineStep::Truncate(self.general.size("truncate_dim")?));
        }
        let includes_prompt = self.includes_prompt()?;
        Ok(Some(Pipeline { poolings: poolings(&pooling)?, includes_prompt, steps }))
    }

    pub(super) fn includes_prompt(&self) -> Result<bool> {
        let Some(pooling) = self.list.get(1) else { return Ok(true) };
        Ok(self.config_of(pooling)?.get("include_prompt")?.unwrap_or(true))
    }

    fn step(&self, module: &Module) -> Result<PipelineStep> {
        let config = self.config_of(module)?;
        config.only("module_input_name", POOLED)?;
        config.only("module_output_name", POOLED)?;
        match module.kind() {
            "Normalize" => Ok(PipelineStep::Normalize),
            "Dense" => {
                config.only("use_residual", false)?;
                Ok(PipelineStep::Dense(Dense {
                    widths: [config.size("in_features")?, config.size("out_features")?],
                    has_bias: config.get("bias")?.unwrap_or(true),
                    activation: operator_of(&config, "activation_function")?.unwrap_or("Tanh"),
                    weights: Checkpoint::open(self.source, &format!("{}/", module.path), "")?,
                }))
            }
            _ => Err(self.unsupported()),
        }
    }

    fn config_of(&self, module: &Module) -> Result<Config> {
        Config::read(self.source, &format!("{}/config.json", module.path))
    }

    fn unsupported(&self) -> Problem {
        let kinds = self.list.iter().map(Module::kind).collect::<Vec<_>>().join(", ");
        let text = format!("{LIST}: these modules are not supported: {kinds:.300}");
        Problem::new(ErrorCode::ModelRefused, text).hint(
"Import an ONNX export that has the output sentence_embedding. --pooling mean replaces the \
             modules, and so gives other embeddings.")
    }
}

impl From<Pooling> for Pipeline {
    fn from(pooling: Pooling) -> Self {
        Self { poolings: vec![pooling], includes_prompt: true, steps: Vec::new() }
    }
}

/// The ONNX operator for a setting that names a class of PyTorch.
pub(super) fn operator_of(config: &Config, key: &str) -> Result<Option<&'static str>> {
    let Some(class) = config.get::<String>(key)? else { return Ok(None) };
    let name = class.strip_prefix("torch.nn.").and_then(|path| path.rsplit('.').next());
    let is_named = |operator: &&str| name.is_some_and(|name| name.eq_ignore_ascii_case(operator));
    let operator = ["Identity", "Tanh", "Sigmoid", "Relu", "Gelu"].into_iter().find(is_named);
    operator.map(Some).ok_or_else(|| config.refuse(key))
}

/// A `Pooling` module names one mode or a list of them, or has a flag for each.
fn poolings(config: &Config) -> Result<Vec<Pooling>> {
    const KEY: &str = "pooling_mode";
    let named = |name: &Value| MODES.iter().find(|mode| name == mode.1).map(|mode| mode.0);
    let found: Option<Vec<Pooling>> = match &config.raw()[KEY] {
        Value::Null => {
            let settings = config.raw().as_object().into_iter().flatten();
            for (flag, _) in settings.filter(|(key, on)| key.starts_with(KEY) && **on != false) {
                config.only(flag, MODES.iter().any(|mode| mode.2 == flag))?;
            }
            let flagged = MODES.iter().filter(|mode| config.raw()[mode.2] == true);
            Some(flagged.map(|mode| mode.0).collect())
        }
        Value::Array(names) => names.iter().map(named).collect(),
        name => named(name).map(|mode| vec![mode]),
    };
    found.filter(|modes| (1..=MODES.len()).contains(&modes.len())).ok_or_else(|| config.refuse(KEY))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pooling_modes_are_read_in_both_formats() {
        use Pooling::{Cls, LastToken, Max, Mean};
        for (config, expected) in [
            (
                json!({"pooling_mode_mean_tokens": true, "pooling_mode_max_tokens": false}),
                &[Mean][..],
            ),
            (
                json!({"pooling_mode_lasttoken": true, "pooling_mode_max_tokens": true}),
                &[Max, LastToken],
            ),
            (json!({"pooling_mode": "cls"}), &[Cls]),
            (json!({"pooling_mode": ["mean", "cls"]}), &[Mean, Cls]),
            (json!({"pooling_mode": ["mean", "median"]}), &[]),
            (json!({"pooling_mode_mean_tokens": true, "pooling_mode_median": true}), &[]),
            (Value::Null, &[]),
        ] {
            let found = poolings(&Config::new("config.json", config.clone())).ok();
            assert_eq!(found.as_deref(), Some(expected).filter(|all| !all.is_empty()), "{config}");
        }
    }
}
