//! `scalwsctl routes` lists each route with its backend, endpoints and policies.

use std::time::Duration;

use anyhow::Result;
use status::{RouteStatus, Routes};

use crate::cli::RoutesArguments;
use crate::client::{Controller, Target};
use crate::exit_code::SUCCESS;
use crate::output::columns::{self, cell, styled};
use crate::output::{Paint, format_duration, show};

pub(super) async fn run(target: &Target, arguments: &RoutesArguments) -> Result<u8> {
    let namespace = arguments.namespaces.namespace.as_deref();
    let mut controller = Controller::announced(target.clone());
    if !arguments.namespaces.all_namespaces {
        controller = controller.or_tenant(namespace);
    }
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(namespace.map(|namespace| ("namespace", namespace)));
    query.extend_pairs(arguments.text.as_deref().map(|text| ("q", text)));
    let path = format!("/v1/routes?{}", query.append_pair("limit", &arguments.limit.to_string()).finish());
    let routes: Routes = controller.with_retries(async |at| at.get(&path).await).await?.read()?;
    show(arguments.output, &routes, |_, paint| render(&routes, paint))?;
    Ok(SUCCESS)
}

fn render(Routes { routes, truncated }: &Routes, paint: Paint) -> String {
    let row = |route: &RouteStatus| {
        let endpoints = match route.endpoints {
            Some(0) => styled("0", Paint::bad),
            count => cell(&count.map_or("-".to_owned(), |count| count.to_string())),
        };
        let live = match route.live_for_ms {
            _ if route.path.is_empty() => styled("not served", Paint::bad),
            Some(ms) => cell(&format!("{} ago", format_duration(Duration::from_millis(ms)))),
            None => styled("not live", Paint::bad),
        };
        let policies = cell(&route.policies.join(", "));
        [cell(&route.host), cell(&route.path), cell(&route.backend), endpoints, policies, live, cell(&route.object)]
    };
    let rows: Vec<_> = routes.iter().map(row).collect();
    let table = columns::render(["HOST", "PATH", "BACKEND", "READY", "POLICIES", "LIVE SINCE", "OBJECT"], &rows, paint);
    match (routes.is_empty(), truncated) {
        (_, true) => table + "There are more routes; name a host or an object, or raise --limit.\n",
        (true, false) => "No routes found.\n".to_owned(),
        (false, false) => table,
    }
}
