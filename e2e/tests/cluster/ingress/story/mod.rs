//! These tests run the stories in `stories/` (see its README) and check their coverage.

mod exchange;
mod manifests;
mod record;
mod runner;

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use http::Version;
use serde::Deserialize;
use serde_json::{Map, Value};
use translate::annotations::{Treatment, entries};

use crate::ingress::fixture::IngressFixture;
use runner::{Runner, Step};

/// The story categories and their sizes.
const CATALOGUE: [(&str, usize); 3] = [("bug", 103), ("hazard", 15), ("seed", 9)];
/// Annotations that no response depends on. The only HTTP version is the default, and the tests of `scalwsd` cover
/// buffering.
const UNSEEN: [&str; 2] = ["proxy-http-version", "proxy-buffering"];
/// The number of stories that run at once, each against its own controller.
const CONTROLLERS: usize = 2;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Written {
    story: String,
    #[serde(default)]
    of: Vec<String>,
    #[serde(default)]
    then: Vec<Step>,
    #[serde(default)]
    tcp_only: bool,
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
    /// Whether the story is about a feature that HTTP/3 lacks.
    tcp_only: bool,
}

impl Story {
    fn size(&self) -> usize {
        self.steps.iter().map(Step::size).sum()
    }

    /// Returns whether only the nightly tier runs it.
    fn is_large(&self) -> bool {
        self.size() > 1_000
    }
}

fn stories() -> Result<Vec<Story>> {
    let dir = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/ingress/stories"))?;
    let files: BTreeSet<_> = dir.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    let mut stories = Vec::new();
    for path in files.iter().filter(|path| !path.ends_with("README.md")) {
        let file = path.file_name().unwrap_or_default().display().to_string();
        let all: Vec<Written> = serde_saphyr::from_str(&std::fs::read_to_string(path)?).context(file.clone())?;
        for Written { story, of, then, tcp_only, first } in all {
            let numbers: String = of.iter().map(|one| format!("{}: ", number(one))).collect();
            let title = format!("{file}: {numbers}{story}");
            let first = serde_json::from_value(Value::Object(first)).context(title.clone())?;
            stories.push(Story { title, of, steps: [first].into_iter().chain(then).collect(), tcp_only });
        }
    }
    Ok(stories)
}

fn number(of: &str) -> &str {
    of.split_once(" https://").map_or(of, |(number, _)| number)
}

/// Runs stories in order against one controller. It moves this thread into a network namespace.
fn run(stories: &[Story], version: Version) -> Result<()> {
    ensure!(!stories.is_empty(), "there is no story to run");
    let Some(fixture) = IngressFixture::start("the stories of Ingresses")? else { return Ok(()) };

    let mut failed = Vec::new();
    let mut requests = 0;
    let mut http3_requests = 0;
    for story in stories {
        let mut runner = Runner::new(&fixture, None);
        runner.clients.prefers_http3 = version == Version::HTTP_3 && !story.tcp_only;
        if let Err(error) = runner.run(&story.steps) {
            runner.faults.push(format!("{error:#}"));
        }
        requests += runner.clients.requests;
        http3_requests += runner.clients.http3_requests;
        if !runner.faults.is_empty() {
            failed.push(format!("{}\n    {}", story.title, runner.faults.join("\n    ")));
        }
    }

    let passed = stories.len() - failed.len();
    eprintln!("{passed} of {} stories passed, with {requests} requests, {http3_requests} over HTTP/3", stories.len());
    ensure!(failed.is_empty(), "failed stories (select one with SCALWS_STORY=TEXT):\n{}", failed.join("\n"));
    ensure!(!fixture.up.logs().contains("restarted "), "a process died:\n{}", fixture.up.logs());
    Ok(())
}

/// Runs the stories that `SCALWS_STORY` selects, or else those that are not large.
fn run_selected(version: Version) -> Result<()> {
    let mut stories = stories()?;
    let wanted = std::env::var("SCALWS_STORY").unwrap_or_default();
    stories.retain(|story| if wanted.is_empty() { !story.is_large() } else { story.title.contains(&wanted) });
    ensure!(!stories.is_empty(), "no story has {wanted:?} in its title");

    let errors: Vec<_> = std::thread::scope(|scope| {
        let parts = stories.chunks(stories.len().div_ceil(CONTROLLERS));
        let threads: Vec<_> = parts.map(|part| scope.spawn(|| run(part, version))).collect();
        threads
            .into_iter()
            .filter_map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)).err())
            .collect()
    });
    ensure!(errors.is_empty(), "{}", errors.iter().map(|error| format!("{error:#}\n")).collect::<String>());
    Ok(())
}

#[test]
fn every_story_passes() -> Result<()> {
    run_selected(Version::HTTP_11)
}

#[test]
fn every_bug_hazard_and_seed_has_a_story() -> Result<()> {
    let stories = stories()?;
    let mut covered = BTreeSet::new();
    for of in stories.iter().flat_map(|story| &story.of) {
        ensure!(!of.starts_with("bug") || number(of) != of, "{of} has no link to its report");
        covered.insert(number(of));
    }
    for (kind, count) in CATALOGUE {
        let missing: Vec<_> = (1..=count).filter(|one| !covered.remove(format!("{kind} {one}").as_str())).collect();
        ensure!(missing.is_empty(), "no story is of the {kind}s {missing:?}");
        eprintln!("all {count} {kind}s have a story");
    }
    ensure!(covered.is_empty(), "stories refer to unknown entries {covered:?}");
    Ok(())
}

mod nightly {
    use super::*;

    #[test]
    fn every_story_passes_over_http3() -> Result<()> {
        run_selected(Version::HTTP_3)
    }

    /// The status of 10,000 Ingresses takes most of a core.
    mod serial {
        use super::*;

        #[test]
        fn every_large_story_passes() -> Result<()> {
            let mut stories = stories()?;
            stories.retain(Story::is_large);
            run(&stories, Version::HTTP_11)
        }
    }

    /// A story covers an annotation only if removing the annotation changes a response.
    #[test]
    fn every_supported_annotation_has_a_story_that_fails_without_it() -> Result<()> {
        let mut stories = stories()?;
        stories.sort_by_key(Story::size);
        let Some(fixture) = IngressFixture::start("the stories without their annotations")? else { return Ok(()) };
        let honoured: Vec<_> = entries().filter(|entry| matches!(entry.treatment, Treatment::Supported(_))).collect();
        let mut idle = Vec::new();
        'annotations: for name in honoured.iter().map(|entry| entry.name) {
            for story in stories.iter().filter(|story| story.steps.iter().any(|step| step.shows(name))) {
                let mut runner = Runner::new(&fixture, Some(name));
                runner.run(&story.steps).with_context(|| format!("{}, without {name}", story.title))?;
                if UNSEEN.contains(&name) || !runner.faults.is_empty() {
                    continue 'annotations;
                }
            }
            idle.push(name);
        }
        ensure!(idle.is_empty(), "no story shows what these do: {idle:?}");
        let all = honoured.len();
        eprintln!("all {all} supported annotations have a story; {} make it fail when removed", all - UNSEEN.len());
        Ok(())
    }
}
