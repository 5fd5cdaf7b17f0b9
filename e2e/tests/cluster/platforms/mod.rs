//! The chart installs and upgrades with Helm 4 on an API server that imitates the admission rules and mutations of
//! EKS, GKE and AKS. No test reaches a cloud.

mod aks;
mod defaults;
mod eks;
mod fixture;
mod gke;
mod nightly;
mod teams;
