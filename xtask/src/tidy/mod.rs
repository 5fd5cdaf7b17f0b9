//! `cargo xtask tidy`: the rules of this repository that neither rustc nor clippy can check.

mod cycles;
mod layers;
mod links;
mod logs;
mod manifests;
mod parts;
mod sources;
mod words;

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::{mutants, repository, version};

/// A place where a rule is broken.
#[derive(Debug, PartialEq)]
pub(crate) struct Problem {
    /// The file, relative to the root.
    file: PathBuf,
    /// The line, from 1; 0 for the file as a whole.
    line: usize,
    /// The violated rule and how to fix it.
    rule: String,
}

impl Problem {
    fn new(file: impl Into<PathBuf>, line: usize, rule: impl Into<String>) -> Problem {
        Problem { file: file.into(), line, rule: rule.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.file.display(), self.rule),
            line => write!(f, "{}:{line}: {}", self.file.display(), self.rule),
        }
    }
}

/// A text file of the repository.
struct Text {
    /// Relative to the root.
    path: PathBuf,
    text: String,
}

impl Text {
    fn has_extension(&self, extension: &str) -> bool {
        self.path.extension().is_some_and(|e| e == extension)
    }
}

/// Every file of the repository that is text.
fn texts() -> Result<Vec<Text>> {
    let mut out = Vec::new();
    for path in repository::files()? {
        let bytes =
            std::fs::read(repository::root().join(&path)).with_context(|| format!("reading {}", path.display()))?;
        if let Ok(text) = String::from_utf8(bytes) {
            out.push(Text { path, text });
        }
    }
    Ok(out)
}

/// Returns whether a file is third-party or generated text, which is exempt from wording rules.
fn is_foreign(path: &Path) -> bool {
    [Path::new("Cargo.lock"), Path::new("LICENSE")].contains(&path)
}

pub(crate) fn run() -> Result<()> {
    let texts = texts()?;
    let mut problems = Vec::new();
    for text in &texts {
        problems.extend(words::check(text));
        if text.has_extension("rs") {
            problems.extend(sources::check(text));
            problems.extend(logs::check(text));
        }
        if mutants::is_patch(&text.path)
            && let Err(error) = mutants::check(&text.path)
        {
            problems.push(Problem::new(&text.path, 0, format!("update this planted bug: {error:#}")));
        }
        if text.has_extension("md") {
            problems.extend(links::check(text, &|path| repository::root().join(path).exists()));
        }
    }
    let workspace = layers::Workspace::load()?;
    problems.extend(layers::check(&workspace)?);
    problems.extend(manifests::check(&workspace, &texts));
    problems.extend(parts::check(&workspace, &texts));
    problems.extend(cycles::check(&texts));
    problems.extend(version::mismatches()?.into_iter().map(|(file, fix)| Problem::new(file, 0, fix)));
    for problem in problems.iter() {
        eprintln!("{problem}");
    }
    if !problems.is_empty() {
        bail!("tidy: {} problems", problems.len());
    }
    eprintln!("tidy: {} files, {} crates, no problem", texts.len(), workspace.crates.len());
    Ok(())
}
