//! A checkpoint in the form in which a member's site publishes it: <https://c2sp.org/tlog-checkpoint>.
//!
//! ```text
//! audit.example/proofs        the origin, which names the site
//! 81250                       the size
//! nyxO…5Cg=                   the root, in base64
//!
//! — audit.example/proofs …    signatures
//! ```
//! The signature lets others hold the site to what it has published. Anybody can make a key under any
//! name, so a verifier reads neither origin nor signature: it trusts the address that it has asked.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use palisade_primitives::digest::Digest;
use palisade_primitives::history::Checkpoint;

/// The lines that are signed.
#[must_use]
pub fn text(origin: &str, Checkpoint { size, root }: Checkpoint) -> String {
    format!("{origin}\n{size}\n{}\n", BASE64_STANDARD.encode(root.0))
}

/// Reads the file `checkpoint`, which is a note on a site, and the line `SIZE:ROOT` on a node.
#[must_use]
pub fn parse(file: &str) -> Option<Checkpoint> {
    let Some((text, _)) = file.trim().split_once("\n\n") else { return file.trim().parse().ok() };
    let mut lines = text.split('\n').skip(1);
    let size = lines.next()?;
    let root = BASE64_STANDARD.decode(lines.next()?).ok()?;
    format!("{size}:{}", Digest(root.try_into().ok()?)).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_and_a_line_give_the_same_checkpoint() {
        let checkpoint = Checkpoint { size: 81_250, root: Digest([0xfb; 32]) };
        let note = text("audit.example", checkpoint) + "\n— audit.example AAAA\n";
        assert_eq!([parse(&note), parse(&format!("{checkpoint}\n"))], [Some(checkpoint); 2]);
        for (from, to) in [("\n8", "\n08"), ("=", ""), ("+/v7", ""), ("\n\n", "\n")] {
            assert_eq!(parse(&note.replacen(from, to, 1)), None, "{from:?}");
        }
    }
}
