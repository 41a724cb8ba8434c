//! Reads what sentence-transformers does before and after a transformer: `modules.json`, and the
//! configuration files of its modules in their old and new formats.
//!
//! These files hold only what the library reads, so an unknown setting is refused: a later version may
//! have given it an effect.

#[cfg(test)]
mod tests;
mod transformer;

use palisade_api::{ErrorCode, Problem};
use palisade_requests::Task;
use palisade_sdk::Result;
use serde::Deserialize;
use serde_json::Value;

use self::transformer::Transformer;
use super::checkpoint::Checkpoint;
use super::config::Config;
use super::{ImportOptions, ImportSource, Pooling};

pub(super) const LIST: &str = "modules.json";
pub(super) const GENERAL: &str = "config_sentence_transformers.json";
const GENERAL_SETTINGS: [&str; 9] = [
    "model_type",
    "prompts",
    "default_prompt_name",
    "truncate_dim",
    "activation_fn",
    // These change no result.
    "__version__",
    "requirements",
    "similarity_fn_name",
    "keep_in_fp32_modules",
];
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
    transformer: Transformer,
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
        let transformer = Transformer::read(source)?;
        Ok(Self {
            source,
            list: source.parse(LIST)?.unwrap_or_default(),
            general: Config::read(source, GENERAL)?,
            lowercase: transformer.lowercase()?,
            tokens_max: transformer.tokens_max()?,
            transformer,
        })
    }

    /// Refuses the settings with which the library would give other results for this task. Those of the
    /// later modules are checked when they are read.
    pub(super) fn check(&self, task: Task, options: &ImportOptions) -> Result<()> {
        if task == Task::Generation {
            return Ok(());
        }
        self.check_settings(options).map_err(|problem| {
            // An export, which the usual hint advises, would not follow the setting either.
            problem.hint(
                "Without this setting, the results may differ from those of sentence-transformers. \
                 To accept that, remove it from a copy of the model, and import the copy.",
            )
        })?;
        let folder = self.list.first().map_or("", |first| &first.path);
        if self.source.has(&format!("{folder}/config.json")) {
            let text = format!("{LIST}: the first module is in the folder {folder:.200}");
            return Err(Problem::new(ErrorCode::ModelRefused, text)
                .hint("Load and save the model with sentence-transformers, and import the copy."));
        }
        Ok(())
    }

    fn check_settings(&self, options: &ImportOptions) -> Result<()> {
        self.general.only_keys(&[&GENERAL_SETTINGS])?;
        self.transformer.check_input()?;
        if options.pooling.is_some() {
            return Ok(());
        }
        if self.general.model_type() != "CrossEncoder" {
            self.general.only("model_type", "SentenceTransformer")?;
        }
        self.transformer.check_output()
    }

    /// Refuses further limits on a text that differ from the model's, unless the user has chosen that.
    pub(super) fn check_lengths(&self, tokens_max: u32, options: &ImportOptions) -> Result<()> {
        if options.tokens_max.is_some() {
            return Ok(());
        }
        self.transformer.check_lengths(tokens_max)
    }

    /// Whether other modules follow the transformer.
    pub(super) fn has_pipeline(&self) -> bool {
        self.list.len() > 1
    }

    pub(super) fn require_none(&self) -> Result<()> {
        match &self.list[..] {
            [] => Ok(()),
            [only] if only.kind() == "Transformer" => Ok(()),
            _ => Err(self.unsupported()),
        }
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
        steps.extend(self.kept_dimensions()?.map(PipelineStep::Truncate));
        let includes_prompt = self.includes_prompt()?;
        Ok(Some(Pipeline { poolings: poolings(&pooling)?, includes_prompt, steps }))
    }

    /// How many dimensions of its embeddings the model keeps, if it says so.
    pub(super) fn kept_dimensions(&self) -> Result<Option<usize>> {
        const KEY: &str = "truncate_dim";
        self.general.section(KEY).map(|_| self.general.size(KEY)).transpose()
    }

    pub(super) fn includes_prompt(&self) -> Result<bool> {
        let Some(pooling) = self.list.get(1) else { return Ok(true) };
        Ok(self.config_of(pooling)?.get("include_prompt")?.unwrap_or(true))
    }

    fn step(&self, module: &Module) -> Result<PipelineStep> {
        const NAMES: [&str; 2] = ["module_input_name", "module_output_name"];
        const DENSE: [&str; 5] =
            ["in_features", "out_features", "bias", "activation_function", "use_residual"];
        let config = self.config_of(module)?;
        for key in NAMES {
            config.only(key, POOLED)?;
        }
        match module.kind() {
            "Normalize" => config.only_keys(&[&NAMES]).map(|()| PipelineStep::Normalize),
            "Dense" => {
                config.only_keys(&[&NAMES, &DENSE])?;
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
    const OTHERS: [&str; 4] =
        [KEY, "include_prompt", "embedding_dimension", "word_embedding_dimension"];
    config.only_keys(&[&OTHERS, &MODES.map(|mode| mode.2)])?;
    let named = |name: &Value| MODES.iter().find(|mode| name == mode.1).map(|mode| mode.0);
    let found: Option<Vec<Pooling>> = match &config.raw()[KEY] {
        Value::Null => {
            let mut flagged = Vec::new();
            for (mode, _, flag) in MODES {
                flagged.extend(config.get(flag)?.unwrap_or(false).then_some(mode));
            }
            Some(flagged)
        }
        Value::Array(names) => names.iter().map(named).collect(),
        name => named(name).map(|mode| vec![mode]),
    };
    found.filter(|modes| (1..=MODES.len()).contains(&modes.len())).ok_or_else(|| config.refuse(KEY))
}
