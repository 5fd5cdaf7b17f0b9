//! `scalwsctl diff` shows what manifests would change in the running fleets.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use http::Method;
use serde_json::Value;
use status::Diff;

use super::history::render_effect;
use crate::cli::DiffArguments;
use crate::client::{Controller, Target};
use crate::exit_code::{FAILED, SUCCESS};
use crate::output::{Paint, sanitize, show};

/// The number of effects that a fleet lists, unless the output is wide.
const EFFECTS_MAX: usize = 100;

pub(super) async fn run(target: &Target, arguments: &DiffArguments) -> Result<u8> {
    let mut objects = Vec::new();
    for path in &arguments.filename {
        objects.extend(read(path).with_context(|| format!("failed to read {}", path.display()))?);
    }
    ensure!(!objects.is_empty(), "the manifests contain no object");
    let namespace = arguments.namespace.as_deref().unwrap_or(target.default_namespace());
    for metadata in objects.iter_mut().filter_map(|object| object.get_mut("metadata")?.as_object_mut()) {
        if metadata.get("namespace").is_none_or(|own| own.is_null() || own == "") {
            metadata.insert("namespace".to_owned(), namespace.into());
        }
    }
    let mut controller = Controller::announced(target.clone());
    // This finds the leader. The request itself has no timeout, because it takes as long as a full translation.
    controller.with_retries(Controller::overview).await?;
    let diff: Diff =
        controller.send(Method::POST, "/v1/diff", serde_json::to_vec(&objects)?).await?.success()?.read()?;
    show(arguments.output, &diff, |wide, paint| render(&diff, wide, paint))?;
    Ok(if diff.effects.is_empty() { SUCCESS } else { FAILED })
}

fn read(path: &Path) -> Result<Vec<Value>> {
    if path.is_dir() {
        let values = manifests::read_values(path)?.into_iter();
        return values
            .map(|(file, value)| value.map_err(|why| anyhow!("{}: {why}", manifests::display_path(&file))))
            .collect();
    }
    let mut bytes = Vec::new();
    if path == Path::new("-") {
        std::io::stdin().read_to_end(&mut bytes)?;
    } else {
        bytes = std::fs::read(path)?;
    }
    Ok(manifests::values(&bytes).into_iter().collect::<Result<_, _>>()?)
}

fn render(diff: &Diff, wide: bool, paint: Paint) -> String {
    if diff.effects.is_empty() {
        return "No changes.\n".to_owned();
    }
    let mut fleets = BTreeMap::<_, Vec<_>>::new();
    for effect in &diff.effects {
        fleets.entry(effect.fleet.as_str()).or_default().push(effect);
    }
    let mut out = String::new();
    for (fleet, effects) in fleets {
        let title = if fleet.is_empty() { "No fleet".to_owned() } else { format!("Fleet {}", sanitize(fleet)) };
        out += &format!("{}\n", paint.strong(&title));
        let listed = if wide { effects.len() } else { effects.len().min(EFFECTS_MAX) };
        out.extend(effects[..listed].iter().map(|effect| format!("  {}\n", render_effect(effect, "", paint))));
        out.extend(
            (listed < effects.len()).then(|| format!("  and {} more; -o wide lists all\n", effects.len() - listed)),
        );
    }
    out
}
