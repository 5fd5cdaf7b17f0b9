//! Ingresses as their users meet them: manifests into `scalwsctl up`, requests from outside, and what the backends get.

mod certificates;
mod explain;
mod fixture;
mod nginx;
mod story;
