//! [`OwnModel`]: what `--model` of `verify` and `audit` names. Nothing in it comes from a proof.

use std::borrow::Cow;
use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_models::{ModelStore, read_runnable};
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::names::ListingName;
use palisade_sdk::proof::ExpectedModel;
use palisade_sdk::{LICENCE_UNKNOWN, ModelHandle};

use super::source;
use crate::context::Context;

pub(crate) enum OwnModel {
    Root(Digest),
    Listing(ListingName),
    Imported(ModelManifest),
    File(ModelHandle),
}

impl OwnModel {
    /// The text alone decides what it is. Otherwise a sender's file in the working directory could
    /// pose as a root, a listing or an import.
    pub(crate) fn find(context: &Context, text: &str) -> anyhow::Result<Self> {
        if let Ok(root) = text.parse() {
            return Ok(Self::Root(root));
        }
        if let Ok(listing) = text.parse() {
            return Ok(Self::Listing(listing));
        }
        if ModelStore::check_name(text).is_err() {
            if Path::new(text).is_dir() {
                store()?;
                return source::open(context, text, None).map(Self::File);
            }
            return Ok(Self::File(read_runnable(Path::new(text), None, LICENCE_UNKNOWN)?));
        }
        let store = store()?;
        Ok(Self::Imported(store.manifest(&store.root_of(text)?)?))
    }

    pub(crate) fn expected(&self) -> ExpectedModel {
        match self {
            Self::Root(root) => ExpectedModel::Root(*root),
            Self::Listing(name) => ExpectedModel::Listing(name.clone()),
            Self::Imported(manifest) | Self::File(ModelHandle { manifest, .. }) => {
                ExpectedModel::Manifest(Box::new(manifest.clone()))
            }
        }
    }

    /// The model with its file. It is never downloaded.
    pub(crate) fn load(&self) -> Result<Cow<'_, ModelHandle>, Problem> {
        let root = match self {
            Self::File(model) => return Ok(Cow::Borrowed(model)),
            Self::Root(root) => *root,
            Self::Imported(manifest) => manifest.root(),
            Self::Listing(_) => {
                let detail = "--rerun needs your own copy of the model, not a listing";
                return Err(Problem::new(ErrorCode::Usage, detail)
                    .hint("palisade verify FILE --rerun --model NAME|./FILE"));
            }
        };
        Ok(Cow::Owned(store()?.load(&root)?))
    }
}

/// The user's imports. Without a home directory their folder would be in the working directory.
fn store() -> Result<ModelStore, Problem> {
    let store = ModelStore::of_user();
    if store.file_of(&Digest::ZERO).is_relative() {
        return Err(Problem::new(ErrorCode::ModelUnknown, "imported models need a home directory")
            .hint("Set HOME or XDG_DATA_HOME to an absolute path, or use palisade verify --model FILE."));
    }
    Ok(store)
}
