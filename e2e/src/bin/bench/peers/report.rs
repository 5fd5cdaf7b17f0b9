//! This module saves the figures of the products, and shows them as tables and a plot.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::product::Product;
use crate::plot::{Plot, Series};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(super) enum Row {
    NewRoute,
    EndpointChange,
    Deletion,
    DeletionAfterEdit,
    ControllerCpu,
    TotalCpu,
    ControllerIdle,
    TotalIdle,
    ControllerMemory,
    ProxyMemory,
    TotalMemory,
    WrongResponses,
    FailedByDefault,
    FailedWithRetries,
    Throughput,
    Rounds,
}

impl Row {
    fn label(self) -> &'static str {
        match self {
            Row::NewRoute => "a new route serves, ms",
            Row::EndpointChange => "an endpoint change takes effect, ms",
            Row::Deletion => "a deleted route stops serving, ms",
            Row::DeletionAfterEdit => "the same right after an edit, ms",
            Row::ControllerCpu => "controller CPU per route change, ms",
            Row::TotalCpu => "CPU of all processes per route change, ms",
            Row::ControllerIdle => "controller CPU when idle, millicores",
            Row::TotalIdle => "CPU of all processes when idle, millicores",
            Row::ControllerMemory => "memory of the controller, MiB",
            Row::ProxyMemory => "memory of the proxy and its agent, MiB",
            Row::TotalMemory => "memory of all processes, MiB",
            Row::WrongResponses => "wrong responses per route edit",
            Row::FailedByDefault => "failed requests per 1,000 with a flapping endpoint",
            Row::FailedWithRetries => "the same with retries",
            Row::Throughput => "requests per second on one core",
            Row::Rounds => "rounds of changes",
        }
    }

    /// Returns how many times as good as the better peer ScalWS is.
    fn ratio(self, ours: f64, peers: impl Iterator<Item = f64>) -> Option<f64> {
        let (numerator, denominator) = match self {
            Row::Rounds => return None,
            Row::Throughput => (ours, peers.reduce(f64::max)?),
            _ => (peers.reduce(f64::min)?, ours),
        };
        Some(if numerator == denominator { 1.0 } else { numerator / denominator })
    }
}

/// Formats about three significant digits, or a dash for no figure.
fn cell(figure: Option<f64>) -> String {
    match figure {
        None => "–".to_owned(),
        Some(f64::INFINITY) => "∞".to_owned(),
        Some(figure) if figure >= 100.0 || figure.fract() == 0.0 => format!("{figure:.0}"),
        Some(figure) if figure >= 10.0 => format!("{figure:.1}"),
        Some(figure) => format!("{figure:.2}"),
    }
}

/// The figures of one product with one number of routes.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Outcome {
    figures: BTreeMap<Row, f64>,
    /// Why the remaining figures are missing.
    pub(super) failure: Option<String>,
}

impl Outcome {
    pub(super) fn record(&mut self, row: Row, figure: f64) {
        println!("  {}: {}", row.label(), cell(Some(figure)));
        self.figures.insert(row, figure);
    }
}

pub(super) struct Results {
    file: Option<PathBuf>,
    by_routes: BTreeMap<u64, BTreeMap<Product, Outcome>>,
}

impl Results {
    /// Begins with the figures in `file`, if it exists.
    pub(super) fn open(file: Option<&Path>) -> Result<Results> {
        let mut results = Results { file: file.map(Path::to_owned), by_routes: BTreeMap::new() };
        if let Some(file) = file.filter(|file| file.exists()) {
            let saved = serde_json::from_slice(&fs::read(file)?);
            results.by_routes = saved.with_context(|| format!("--results: {} has no saved figures", file.display()))?;
        }
        Ok(results)
    }

    /// Replaces an outcome, and saves all of them.
    pub(super) fn insert(&mut self, routes: u64, product: Product, outcome: Outcome) -> Result<()> {
        self.by_routes.entry(routes).or_default().insert(product, outcome);
        let Some(file) = &self.file else { return Ok(()) };
        fs::write(file, serde_json::to_vec_pretty(&self.by_routes)?)
            .with_context(|| format!("--results: failed to write {}", file.display()))
    }

    fn figure(&self, routes: u64, product: Product, row: Row) -> Option<f64> {
        self.by_routes.get(&routes)?.get(&product)?.figures.get(&row).copied()
    }

    pub(super) fn print(&self) {
        for (&routes, outcomes) in &self.by_routes {
            println!("\n| {routes} routes | ScalWS | Envoy Gateway | Traefik | ratio to the better peer |");
            println!("|---|--:|--:|--:|--:|");
            let rows: BTreeSet<Row> = outcomes.values().flat_map(|outcome| outcome.figures.keys().copied()).collect();
            for row in rows {
                let ours = self.figure(routes, Product::Scalws, row);
                let peers = [Product::EnvoyGateway, Product::Traefik].map(|peer| self.figure(routes, peer, row));
                let ratio = ours.and_then(|ours| row.ratio(ours, peers.into_iter().flatten()));
                println!("| {} | {} |", row.label(), [ours, peers[0], peers[1], ratio].map(cell).join(" | "));
            }

            for (product, outcome) in outcomes {
                if let Some(failure) = &outcome.failure {
                    println!("\n{} did not finish: {failure}", product.name());
                }
            }
        }
    }

    pub(super) fn plot(&self) -> Plot {
        let series = |&product: &Product| {
            let point = |&routes: &u64| Some((routes as f64, self.figure(routes, product, Row::NewRoute)?));
            Series::measured(product.name(), self.by_routes.keys().filter_map(point).collect())
        };
        Plot {
            title: "Time until a new HTTPRoute serves".to_owned(),
            x: "existing HTTPRoutes".to_owned(),
            y: "ms, median".to_owned(),
            series: Product::value_variants().iter().map(series).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_to_the_better_peer_and_below_one_for_a_loss() {
        assert_eq!(Row::NewRoute.ratio(10.0, [40.0, 5.0].into_iter()), Some(0.5));
        assert_eq!(Row::Throughput.ratio(10.0, [40.0, 5.0].into_iter()), Some(0.25));
        assert_eq!(Row::WrongResponses.ratio(0.0, [3.0, 0.0].into_iter()), Some(1.0));
        assert_eq!(Row::NewRoute.ratio(10.0, std::iter::empty()), None);
    }

    #[test]
    fn measuring_one_product_again_keeps_the_saved_figures_of_the_others() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("results.json");
        for (product, figure) in [(Product::Scalws, 9.0), (Product::Traefik, 50.0), (Product::Scalws, 5.0)] {
            let outcome = Outcome { figures: [(Row::NewRoute, figure)].into(), failure: None };
            Results::open(Some(&file)).unwrap().insert(10, product, outcome).unwrap();
        }

        let results = Results::open(Some(&file)).unwrap();
        assert_eq!(results.figure(10, Product::Scalws, Row::NewRoute), Some(5.0));
        assert_eq!(results.figure(10, Product::Traefik, Row::NewRoute), Some(50.0));
    }
}
