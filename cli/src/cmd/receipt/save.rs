//! Writes the verified receipt and result of a job to files, for `palisade receipt fetch` and
//! `palisade job watch`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use palisade_sdk::{JobResult, VerifiedReceipt};

/// Paths of a saved receipt and, if it was available, of the job's result.
pub(crate) struct SavedReceipt {
    receipt: PathBuf,
    pub(crate) result: Option<PathBuf>,
}

impl SavedReceipt {
    /// The command that verifies the saved files.
    pub(crate) fn verify_command(&self) -> String {
        let result = self.result.as_ref().map(|path| format!(" --result {}", path.display()));
        let (receipt, result) = (self.receipt.display(), result.unwrap_or_default());
        format!("palisade verify receipt {receipt}{result}")
    }
}

/// Writes a receipt to `receipt_path` and the result to `result_path`, by default to
/// `<stem>-result.bin` next to the receipt.
pub(crate) fn save(
    receipt: &VerifiedReceipt,
    result: Option<&JobResult>,
    receipt_path: &Path,
    result_path: Option<&Path>,
) -> Result<SavedReceipt> {
    if let Some(dir) = receipt_path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    let write = |path: PathBuf, bytes: &[u8]| -> Result<PathBuf> {
        std::fs::write(&path, bytes).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    };
    let stem = receipt_path.file_stem().unwrap_or_default().to_string_lossy();
    let default_path = || receipt_path.with_file_name(format!("{stem}-result.bin"));
    let result_path = result_path.map_or_else(default_path, Path::to_owned);
    Ok(SavedReceipt {
        receipt: write(receipt_path.to_owned(), receipt.as_bytes())?,
        result: result.map(|result| write(result_path, result.blob())).transpose()?,
    })
}
