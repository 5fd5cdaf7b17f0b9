//! Tells the stories of `stories/`, whose README has their form, and holds that they leave nothing out.

mod exchange;
mod telling;
mod world;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Map, Value};
use translate::annotations::{Treatment, entries};

use crate::ingress::scene::Scene;
use telling::{Step, Telling};

/// What stories are numbered by, and how many there are of each.
const CATALOGUE: [(&str, usize); 3] = [("bug", 103), ("hazard", 15), ("seed", 9)];
/// Honoured annotations that a story has, though no answer depends on them: the only version is the default, and reading ahead only
/// changes when a backend is done, which the tests of `scalwsd` look at.
const UNSEEN: [&str; 2] = ["proxy-http-version", "proxy-buffering"];

#[derive(Deserialize)]
struct Written {
    story: String,
    #[serde(default)]
    of: Vec<String>,
    #[serde(default)]
    then: Vec<Step>,
    /// Unknown keys are refused when this is read as a step.
    #[serde(flatten)]
    first: Map<String, Value>,
}

struct Story {
    /// File, numbers and sentence.
    title: String,
    /// Such as `bug 22 URL` and `seed 5`.
    of: Vec<String>,
    steps: Vec<Step>,
}

fn stories() -> Result<Vec<Story>> {
    let folder = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/ingress/stories"))?;
    let files: BTreeSet<_> = folder.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    let mut stories = Vec::new();
    for path in files.iter().filter(|path| !path.ends_with("README.md")) {
        let file = path.file_name().unwrap_or_default().display().to_string();
        let all: Vec<Written> = serde_saphyr::from_str(&std::fs::read_to_string(path)?).context(file.clone())?;
        for Written { story, of, then, first } in all {
            let numbers: String = of.iter().map(|one| format!("{}: ", number(one))).collect();
            let title = format!("{file}: {numbers}{story}");
            let first = serde_json::from_value(Value::Object(first)).context(title.clone())?;
            stories.push(Story { title, of, steps: [first].into_iter().chain(then).collect() });
        }
    }
    Ok(stories)
}

fn number(of: &str) -> &str {
    of.split_once(" https://").map_or(of, |(number, _)| number)
}

#[test]
fn every_story_is_true() -> Result<()> {
    let mut stories = stories()?;
    let wanted = std::env::var("SCALWS_STORY").unwrap_or_default();
    stories.retain(|story| story.title.contains(&wanted));
    ensure!(!stories.is_empty(), "no story has {wanted:?} in its title");
    let Some(scene) = Scene::start("the stories of Ingresses")? else { return Ok(()) };
    let (mut untrue, mut requests) = (Vec::new(), 0);
    for story in &stories {
        let mut telling = Telling::new(&scene, None);
        if let Err(error) = telling.tell(&story.steps) {
            telling.faults.push(format!("{error:#}"));
        }
        requests += telling.clients.requests;
        if !telling.faults.is_empty() {
            untrue.push(format!("{}\n    {}", story.title, telling.faults.join("\n    ")));
        }
    }
    eprintln!("{} of {} stories are true, with {requests} requests", stories.len() - untrue.len(), stories.len());
    ensure!(untrue.is_empty(), "these are not (SCALWS_STORY=TEXT tells one alone):\n{}", untrue.join("\n"));
    ensure!(!scene.up.said().contains("restarted "), "a process died:\n{}", scene.up.said());
    Ok(())
}

#[test]
fn every_bug_hazard_and_seed_has_a_story() -> Result<()> {
    let stories = stories()?;
    let mut told = BTreeSet::new();
    for of in stories.iter().flat_map(|story| &story.of) {
        ensure!(!of.starts_with("bug") || number(of) != of, "{of} has no link to its report");
        told.insert(number(of));
    }
    for (kind, count) in CATALOGUE {
        let missing: Vec<_> = (1..=count).filter(|one| !told.remove(format!("{kind} {one}").as_str())).collect();
        ensure!(missing.is_empty(), "no story is of the {kind}s {missing:?}");
        eprintln!("all {count} {kind}s have a story");
    }
    ensure!(told.is_empty(), "stories are of {told:?}, which nobody knows");
    Ok(())
}

/// That a story has an annotation shows nothing. Its requests must go otherwise when the annotation is left out.
#[test]
fn every_honoured_annotation_has_a_story_that_is_untrue_without_it() -> Result<()> {
    let mut stories = stories()?;
    stories.sort_by_key(|story| story.steps.iter().map(Step::size).sum::<usize>());
    let Some(scene) = Scene::start("the stories without their annotations")? else { return Ok(()) };
    let honoured: Vec<_> = entries().filter(|entry| matches!(entry.treatment, Treatment::Honoured(_))).collect();
    let mut idle = Vec::new();
    'annotations: for name in honoured.iter().map(|entry| entry.name) {
        for story in stories.iter().filter(|story| story.steps.iter().any(|step| step.shows(name))) {
            let mut telling = Telling::new(&scene, Some(name));
            telling.tell(&story.steps).with_context(|| format!("{}, without {name}", story.title))?;
            if UNSEEN.contains(&name) || !telling.faults.is_empty() {
                continue 'annotations;
            }
        }
        idle.push(name);
    }
    ensure!(idle.is_empty(), "no story shows what these do: {idle:?}");
    let all = honoured.len();
    eprintln!("all {all} honoured annotations have a story; {} make it untrue when left out", all - UNSEEN.len());
    Ok(())
}
