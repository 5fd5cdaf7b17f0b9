//! `bench peers` measures ScalWS, Envoy Gateway and Traefik from outside, with the same HTTPRoutes.

mod cluster;
mod envoy_gateway;
mod measurement;
mod product;
mod report;
mod running;
mod traefik;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use clap::Args;
use cluster::Cluster;
use e2e::process::tail;
use e2e::swarm::usage;
use measurement::Measurement;
use product::Product;
use report::{Outcome, Results};

#[derive(Args)]
pub(crate) struct Options {
    /// The products to measure
    #[arg(long, value_delimiter = ',', default_value = "scalws,envoy-gateway,traefik")]
    only: Vec<Product>,
    /// The numbers of HTTPRoutes. Throughput and failing endpoints are measured with 10, and memory with more
    #[arg(long, value_delimiter = ',', default_value = "10,1000,5000", value_parser = clap::value_parser!(u64).range(10..))]
    routes: Vec<u64>,
    /// Rounds of one endpoint change and five route changes
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
    /// How long idle CPU time is measured. No round begins after this time, and traffic lasts a quarter of it
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// How long a product may take to start or to apply a change, in seconds
    #[arg(long, default_value_t = 180)]
    deadline: u64,
    /// Save the figures in this file, and keep those of its figures that are not measured again
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Measure nothing, and show the figures of --results
    #[arg(long, requires = "results")]
    redraw: bool,
    /// Write the plot to this directory
    #[arg(long, value_name = "DIR")]
    plots: Option<PathBuf>,
    /// Measure only ScalWS, briefly and with small sizes
    #[arg(long)]
    short: bool,
}

pub(crate) fn run(options: &mut Options) -> Result<()> {
    if options.short {
        (options.only, options.routes, options.rounds, options.seconds) = (vec![Product::Scalws], vec![10, 20], 1, 1);
    }
    if options.redraw {
        options.only.clear();
    }
    usage::raise_descriptors();

    let mut results = Results::open(options.results.as_deref())?;
    for &product in &options.only {
        let path = product.install()?;
        println!("\n{}, from {}: {}", product.name(), path.display(), product.settings());
        for &routes in &options.routes {
            println!("\n{} with {routes} routes, load {}", product.name(), usage::load());
            // The thread stays in the network namespace of its cluster.
            let outcome = std::thread::scope(|scope| scope.spawn(|| measure(options, product, &path, routes)).join());
            results.insert(routes, product, outcome.map_err(|_| anyhow!("the benchmark panicked"))??)?;
        }
    }

    results.print();
    match &options.plots {
        Some(dir) => results.plot().write(dir, "peers"),
        None => Ok(()),
    }
}

/// Measures one product in a new cluster. The failure of a peer is part of the outcome.
fn measure(options: &Options, product: Product, path: &Path, routes: u64) -> Result<Outcome> {
    let began = Instant::now();
    let cluster = Cluster::start(product.controller_name(), routes, Duration::from_secs(options.deadline))?;
    println!("  the API server has all objects after {:.0?}", began.elapsed());

    let mut outcome = Outcome::default();
    let result = product
        .start(&cluster, path)
        .and_then(|running| Measurement::new(options, &cluster, &running, &mut outcome).run());
    if let Err(error) = result {
        println!("  failed: {error:#}\n{}", tail(&cluster.log(), 15));
        if product == Product::Scalws {
            return Err(error);
        }
        outcome.failure = Some(error.to_string());
    }
    println!("  done after {:.0?}", began.elapsed());
    Ok(outcome)
}
