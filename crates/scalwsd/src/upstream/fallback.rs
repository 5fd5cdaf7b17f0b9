//! Falls back to the cluster IP of a Service while its members are stale, because kube-proxy still knows the pods.
//!
//! Only TCP handshakes are raced, so a request is written to one connection. See `docs/guides/controller-outage.md`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use config::BalancingSettings;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::net::TcpStream;

use super::connections::ReuseLimits;
use super::freshness::{Freshness, Staleness};
use super::member::{ConnectError, Load, Member};
use super::member_sets::Targets;
use super::{Pool, Strategy};
use crate::clock;

/// The delay before a connection to the cluster IP joins a race. It doubles each time. A deleted pod drops packets, and
/// so can the cluster IP until kube-proxy has caught up.
const RACE_DELAY_MS: u64 = 100;
/// The maximum number of connections that join one race.
const RACERS_MAX: u32 = 4;
/// While members are stale, nothing reports that the pod behind a connection is gone or unready. Only a connection that
/// has just carried a response is reused, which still bounds the rate of new connections under load.
const STALE_REUSE: ReuseLimits = ReuseLimits { idle_ms: 20, age_ms: 1_000 };

/// The cluster IP of a pool's Service, and the signal for when to use it.
#[derive(Debug)]
pub struct Fallback {
    /// One member, or none if the Service has no usable cluster IP.
    pub(crate) cluster_ip: Arc<Targets>,
    pub(crate) freshness: Arc<Freshness>,
}

impl Pool {
    /// Returns the cluster IP while it is in use.
    pub(super) fn active_fallback(&self) -> Option<(Arc<Member>, Staleness)> {
        let fallback = self.fallback.as_ref()?;
        let staleness = fallback.freshness.staleness(clock::now_ms())?;
        Some((Arc::clone(fallback.cluster_ip.load().first()?), staleness))
    }

    /// Returns whether `member` is the cluster IP.
    pub(crate) fn is_cluster_ip(&self, member: &Member) -> bool {
        let is_it = |cluster_ip: &Arc<Member>| std::ptr::eq(&**cluster_ip, member);
        self.fallback.as_ref().is_some_and(|fallback| fallback.cluster_ip.load().iter().any(is_it))
    }

    /// Like [`Pool::has_members`], but also counts the cluster IP while it is in use.
    pub(crate) async fn has_destination(&self) -> bool {
        self.has_members().await || self.active_fallback().is_some()
    }

    /// Selects a member or the cluster IP for an attempt.
    pub(super) fn select(
        &self,
        strategy: Strategy<'_>,
        settings: BalancingSettings,
        tried: &[SocketAddr],
    ) -> Option<Load> {
        let choose = || self.choose(strategy, settings, tried);
        let Some((cluster_ip, staleness)) = self.active_fallback() else { return choose() };
        let is_usable = |member: &Member| {
            !tried.contains(&member.address) && !member.is_backing_off(clock::now_ms()) && !member.is_ejected()
        };
        let member = if staleness == Staleness::Expired { None } else { choose() };
        // A failing member is a last resort if the cluster IP fails too, but one that was tried is not.
        let is_last_resort = |member: &Member| !tried.contains(&member.address) && !is_usable(&cluster_ip);
        let member = member.filter(|load| is_usable(load.member()) || is_last_resort(load.member()));
        Some(member.unwrap_or_else(|| cluster_ip.start_request()))
    }

    /// Returns which idle connections may be reused, if the members are stale.
    pub(super) fn stale_reuse_limits(&self) -> Option<ReuseLimits> {
        match self.active_fallback()? {
            (_, Staleness::Outage) => None,
            (_, Staleness::Recent | Staleness::Expired) => Some(STALE_REUSE),
        }
    }

    /// Returns whether a UDP flow may stay with its member.
    pub(crate) fn keeps_flow(&self, member: &Member) -> bool {
        match self.active_fallback() {
            // Like an open stream, it outlasts the fallback: a new source port would break a DTLS or QUIC session.
            _ if self.is_cluster_ip(member) => true,
            Some((_, Staleness::Expired)) => false,
            _ => self.targets.load().binary_search_by_key(&member.address, |member| member.address).is_ok(),
        }
    }

    /// Opens a TCP connection to the member of `load`; a `connect_ms` of 0 disables the timeout. While members are
    /// stale, a slow or failed handshake is raced against the cluster IP, which replaces `load` if it wins.
    pub(super) async fn connect_tcp(&self, load: &mut Load, connect_ms: u64) -> Result<TcpStream, ConnectError> {
        if self.fallback.is_none() {
            return load.member().connect(connect_ms).await;
        }
        let began_ms = clock::now_ms();
        let connect = |member: Arc<Member>| {
            let left_ms = connect_ms.saturating_sub(clock::now_ms() - began_ms).max(connect_ms.min(1));
            async move { member.connect(left_ms).await.map(|stream| (stream, member)) }
        };
        let mut race = FuturesUnordered::from_iter([connect(Arc::clone(load.member()))]);
        // A member that was selected while stale may be a deleted pod, even if members turn current during the
        // handshake.
        let mut joined = 0;
        let initial = self.active_fallback();
        loop {
            let delay_ms = RACE_DELAY_MS << joined;
            let delay = tokio::time::sleep(Duration::from_millis(delay_ms));
            let error = tokio::select! {
                biased;
                Some(result) = race.next() => match result {
                    Ok((stream, winner)) => {
                        if !Arc::ptr_eq(&winner, load.member()) {
                            // A refused connection has already started the backoff.
                            if !load.member().is_backing_off(clock::now_ms()) {
                                load.member().record_failure();
                            }
                            *load = winner.start_request();
                        }
                        return Ok(stream);
                    }
                    Err(_) if !race.is_empty() => continue,
                    Err(error) => Some(error),
                },
                // This also runs while members are current, because they may turn stale during the handshake.
                () = delay, if joined < RACERS_MAX => None,
            };
            // A failed member is replaced at once. The cluster IP may still lead to a pod that has stopped listening.
            let error = match error {
                Some(error) if joined > 0 || self.is_cluster_ip(load.member()) => {
                    let is_late = connect_ms > 0 && clock::now_ms() - began_ms + delay_ms >= connect_ms;
                    if is_late || joined == RACERS_MAX || self.targets.load().is_empty() {
                        return Err(error);
                    }
                    tokio::time::sleep(Duration::from_millis(delay_ms)).await;
                    Some(error)
                }
                other => other,
            };
            match (self.active_fallback().or_else(|| initial.clone()), error) {
                (Some((cluster_ip, _)), _) => {
                    race.push(connect(cluster_ip));
                    joined += 1;
                }
                (None, Some(error)) => return Err(error),
                (None, None) => {}
            }
        }
    }
}
