//! Orders charges for eviction: idle connections first, and then the work of the heaviest user.
//!
//! A charge has up to three users: a client, a namespace and a backend. Charges are compared by the usage of their
//! heaviest user, then of the second and the third. A user that has all the traffic, such as a load balancer or the
//! only namespace, is common to all charges and so decides nothing. Among equals, the oldest goes first.
//!
//! A response or tunnel in progress weighs less for its namespace and backend than for its client. A site with many
//! WebSockets therefore outlasts a smaller attack by one client, or the waiting requests of a stuck backend.
//!
//! A burst of unfinished heads goes before any response or tunnel in progress, whatever their weights. A few such
//! connections are spared, because any of them may bring the request of a light namespace.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::LazyLock;

/// How long a client connection is treated like a request. Otherwise a proxy that is full of requests would close every
/// new connection before reading from it.
const IDLE_GRACE_NS: u64 = 1_000_000_000;
/// An HTTP/2 connection that holds this many bytes, beside its streams, has stopped reading or has an incomplete head.
/// A response that does is blocked or compressed.
const STALLED_BYTES: u64 = 256 << 10;
/// A response in progress counts with this fraction. It is not zero, because an attack can consist of such responses.
const RESPONDING_DIVISOR: u64 = 4;

/// Identifies a Service and its namespace by keyed hashes, which a request can copy without a shared write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackendId {
    pub(super) namespace: u64,
    service: u64,
}

impl BackendId {
    /// Returns the same value for the same names throughout the process.
    pub fn new(namespace: &str, service: &str) -> BackendId {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        BackendId { namespace: HASHER.hash_one(namespace), service: HASHER.hash_one((namespace, service)) }
    }

    /// Stands for any Service of a namespace.
    pub(super) fn of_namespace(namespace: u64) -> BackendId {
        BackendId { namespace, service: namespace }
    }
}

/// What the owner of a charge is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// A connection without a complete request head.
    Idle,
    /// A client connection that has had its response, and has not begun another request.
    KeepAlive,
    /// A request, tunnel or TCP stream, with its backend once that is known.
    Request(Option<BackendId>),
    /// A request whose backend has begun to respond, or a tunnel or TCP stream that is connected.
    Responding(BackendId),
    /// An HTTP/2 connection with open streams, which have their own charges. It counts for the namespace of the last.
    Multiplexing,
    /// Not evictable.
    Pinned,
}

impl Activity {
    pub(super) fn is_idle(self) -> bool {
        matches!(self, Activity::Idle | Activity::KeepAlive)
    }
}

/// The use of one resource by one charge.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    /// What an eviction would free.
    pub(super) amount: u64,
    pub(super) activity: Activity,
    /// When the activity began.
    pub(super) since_ns: u64,
    pub(super) client: Option<IpAddr>,
    /// The namespace of the last request with a backend, or 0.
    pub(super) namespace: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum User {
    Client(IpAddr),
    Namespace(u64),
    Service(u64),
    /// All work without a backend, so that a flood from many addresses weighs as much as a namespace of its size.
    Unrouted,
}

impl Usage {
    fn is_evictable(&self) -> bool {
        self.amount > 0 && self.activity != Activity::Pinned
    }

    fn is_expendable(&self, now_ns: u64) -> bool {
        let is_new = self.client.is_some() && now_ns.saturating_sub(self.since_ns) < IDLE_GRACE_NS;
        self.activity.is_idle() && !is_new
    }

    fn has_unfinished_head(&self) -> bool {
        // HTTP/2 reports the start of a head only by the memory that it charges.
        self.activity == Activity::Idle || (self.activity == Activity::KeepAlive && self.amount >= STALLED_BYTES)
    }

    fn is_in_progress(&self) -> bool {
        matches!(self.activity, Activity::Responding(_) | Activity::Multiplexing) && self.amount < STALLED_BYTES
    }

    /// Returns the amount that counts for `user`, in fractions of [`RESPONDING_DIVISOR`].
    fn weight(&self, user: User) -> u64 {
        let is_discounted = self.is_in_progress() && !matches!(user, User::Client(_));
        if is_discounted { self.amount } else { self.amount * RESPONDING_DIVISOR }
    }

    fn users(&self) -> [Option<User>; 3] {
        let client = self.client.map(User::Client);
        match self.activity {
            Activity::Request(Some(id)) | Activity::Responding(id) => {
                [client, Some(User::Namespace(id.namespace)), Some(User::Service(id.service))]
            }
            Activity::Request(None) | Activity::Idle | Activity::KeepAlive => [client, Some(User::Unrouted), None],
            Activity::Multiplexing if self.amount >= STALLED_BYTES => [client, Some(User::Unrouted), None],
            Activity::Multiplexing if self.namespace != 0 => [client, Some(User::Namespace(self.namespace)), None],
            Activity::Multiplexing | Activity::Pinned => [client, None, None],
        }
    }
}

/// The weight of each user's work.
#[derive(Debug)]
struct Weights(HashMap<User, u64>);

impl Weights {
    fn new(usages: &[Usage], now_ns: u64) -> Weights {
        let mut weights = HashMap::new();
        for usage in usages.iter().filter(|usage| usage.is_evictable() && !usage.is_expendable(now_ns)) {
            for user in usage.users().into_iter().flatten() {
                *weights.entry(user).or_default() += usage.weight(user);
            }
        }
        Weights(weights)
    }

    fn of(&self, user: Option<User>) -> u64 {
        user.and_then(|user| self.0.get(&user).copied()).unwrap_or(0)
    }

    /// Returns the indices of the expendable connections by age, and of all other evictable charges by weight.
    fn order(&self, usages: &[Usage], now_ns: u64) -> [Vec<usize>; 2] {
        let evictable = (0..usages.len()).filter(|at| usages[*at].is_evictable());
        let (mut idle, mut busy): (Vec<_>, Vec<_>) = evictable.partition(|at| usages[*at].is_expendable(now_ns));
        idle.sort_by_key(|at| usages[*at].since_ns);
        busy.sort_by_cached_key(|at| {
            let mut weights = usages[*at].users().map(|user| Reverse(self.of(user)));
            weights.sort_unstable();
            (weights, usages[*at].since_ns)
        });
        [idle, busy]
    }
}

/// Returns the indices of the evictable charges in the order of eviction, in three groups:
///
/// 1. The expendable connections.
/// 2. The work that outweighs every response in progress, and then the unfinished heads beyond the `spared` amount.
/// 3. All other work.
pub(super) fn order(usages: &[Usage], spared: u64, now_ns: u64) -> [Vec<usize>; 3] {
    let [idle, mut heaviest] = Weights::new(usages, now_ns).order(usages, now_ns);
    let first_in_progress = heaviest.iter().position(|at| usages[*at].is_in_progress());
    let mut others = heaviest.split_off(first_in_progress.unwrap_or(heaviest.len()));

    // The heads that would be evicted last are spared, and at least one of them.
    let mut total = 0;
    let mut lightest_heads = others.iter().enumerate().rev().filter(|(_, at)| usages[**at].has_unfinished_head());
    let last_of_burst = lightest_heads.find(|(_, at)| {
        let is_lightest = total == 0;
        total += usages[**at].amount;
        total > spared && !is_lightest
    });

    if let Some((end, _)) = last_of_burst {
        heaviest.extend(others.extract_if(..=end, |at| usages[*at].has_unfinished_head()));
    }
    [idle, heaviest, others]
}

/// What the next eviction would free of one resource, and from whom.
#[derive(Debug)]
pub(super) struct Forecast {
    pub(super) made_ns: u64,
    /// The total at that time.
    pub(super) used: u64,
    /// The amount of the idle connections that would be closed before any work is ended.
    pub(super) expendable: u64,
    weights: Weights,
    /// The last, and so the lightest, work that would be ended without those connections.
    last_ended: Option<Usage>,
}

impl Forecast {
    /// `batch` is the amount that an eviction frees.
    pub(super) fn new(usages: &[Usage], used: u64, batch: u64, now_ns: u64) -> Forecast {
        let weights = Weights::new(usages, now_ns);
        let [idle, busy] = weights.order(usages, now_ns);
        let expendable = idle.iter().map(|at| usages[*at].amount).sum();

        let mut freed = 0;
        let last_ended = busy.iter().map(|at| usages[*at]).find(|usage| {
            freed += usage.amount;
            freed >= batch
        });
        Forecast { made_ns: now_ns, used, expendable, weights, last_ended }
    }

    /// Returns whether even the lightest work that would be ended has a client, namespace or backend that, without that
    /// work, holds `margin` more than its counterpart of `newcomer`.
    pub(super) fn ends_only_heavier_users(&self, newcomer: &Usage, margin: u64) -> bool {
        let Some(ended) = &self.last_ended else { return false };
        ended.users().into_iter().zip(newcomer.users()).any(|(user, counterpart)| {
            let remaining = user.map_or(0, |user| self.weights.of(Some(user)) - ended.weight(user));
            remaining > self.weights.of(counterpart) + margin * RESPONDING_DIVISOR
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const NOW: u64 = 10 * IDLE_GRACE_NS;
    const SPARED: u64 = 2;

    fn usage(client: u32, activity: Activity, since_ns: u64) -> Usage {
        Usage { amount: 1, activity, since_ns, client: Some(Ipv4Addr::from_bits(client).into()), namespace: 0 }
    }

    fn request(client: u32, namespace: &str, service: impl ToString) -> Usage {
        usage(client, Activity::Request(Some(BackendId::new(namespace, &service.to_string()))), NOW)
    }

    #[test]
    fn idle_connections_go_first_by_age_unless_they_are_new() {
        let usages = [
            usage(1, Activity::Pinned, 0),
            usage(2, Activity::Idle, NOW),
            usage(1, Activity::Multiplexing, 0),
            request(1, "a", "a"),
            request(1, "a", "a"),
            usage(2, Activity::Idle, 7),
            usage(3, Activity::Idle, 5),
            Usage { client: None, ..usage(0, Activity::Idle, NOW) },
        ];
        assert_eq!(order(&usages, SPARED, NOW).concat(), [6, 5, 7, 3, 4, 2, 1]);
    }

    /// Returns 100 tunnels of different clients, followed by `others`.
    fn beside_tunnels(others: impl IntoIterator<Item = Usage>) -> Vec<Usage> {
        let tunnel = |client: u32| usage(1_000 + client, Activity::Responding(BackendId::new("a", "a")), 0);
        (0..100).map(tunnel).chain(others).collect()
    }

    #[test]
    fn a_burst_of_unfinished_heads_goes_before_tunnels_and_spares_the_lightest_and_newest() {
        let heads = [1, 2, 2, 2, 2].into_iter().zip(NOW..).map(|(client, since)| usage(client, Activity::Idle, since));
        let usages = beside_tunnels(heads);
        for (spared, burst) in [(0, &[101, 102, 103, 104][..]), (2, &[101, 102, 103]), (5, &[])] {
            let [_, first, rest] = order(&usages, spared, NOW);
            assert_eq!(first, burst, "{spared}");
            assert_eq!(rest[..100], (0..100).collect::<Vec<_>>(), "{spared}");
        }
    }

    #[test]
    fn a_connection_between_requests_joins_a_burst_only_with_an_unfinished_head() {
        for (amount, burst) in [(STALLED_BYTES - 1, 0), (STALLED_BYTES, 4)] {
            let mut usages = beside_tunnels([Usage { amount, ..usage(1, Activity::KeepAlive, NOW) }; 5]);
            for tunnel in &mut usages[..100] {
                tunnel.amount = STALLED_BYTES - 1;
            }
            let [_, first, _] = order(&usages, 0, NOW);
            assert_eq!(first.len(), burst);
        }
    }

    #[test]
    fn a_stuck_backend_goes_before_a_smaller_burst() {
        let stuck = (100..140).map(|client| request(client, "b", "b"));
        let usages = beside_tunnels(stuck.chain([usage(1, Activity::Idle, NOW); 10]));
        let [_, first, _] = order(&usages, SPARED, NOW);
        assert_eq!(first, (100..148).collect::<Vec<_>>());
    }

    #[test]
    fn a_forecast_counts_old_idle_connections_as_expendable_and_never_as_work() {
        let usages = [usage(1, Activity::Idle, 0), usage(1, Activity::Idle, 0), usage(2, Activity::Idle, NOW)];
        let forecast = Forecast::new(&usages, 0, 1, NOW);
        assert_eq!(forecast.expendable, 2);
        assert!(!forecast.ends_only_heavier_users(&request(3, "a", "a"), 0));
    }

    #[test]
    fn a_client_is_heavier_than_a_newcomer_only_beyond_the_margin() {
        let usages: Vec<_> = [1, 1, 1, 2, 3].map(|client| request(client, "a", "a")).into();
        let forecast = Forecast::new(&usages, 0, 1, NOW);
        assert!(forecast.ends_only_heavier_users(&request(4, "a", "a"), 1));
        assert!(!forecast.ends_only_heavier_users(&request(4, "a", "a"), 2));
        assert!(!forecast.ends_only_heavier_users(&request(1, "a", "a"), 0));
    }

    #[test]
    fn heavier_clients_admit_a_newcomer_only_if_they_cover_the_whole_eviction() {
        let usages: Vec<_> = [1, 1, 2, 2, 3, 4, 5].map(|client| request(client, "a", "a")).into();
        for (batch, expected) in [(4, true), (5, false), (8, false)] {
            let forecast = Forecast::new(&usages, 0, batch, NOW);
            assert_eq!(forecast.ends_only_heavier_users(&request(6, "a", "a"), 0), expected, "{batch}");
        }
    }

    #[test]
    fn http_2_connections_count_for_the_namespace_of_their_streams() {
        let [a, b] = ["a", "b"].map(|name| BackendId::new(name, name));
        let tunnels = (0..10).map(|client| Usage { amount: 34, ..usage(client, Activity::Responding(a), 0) });
        let streams = (10..20).map(|client| Usage { amount: 14, ..usage(client, Activity::Responding(b), 0) });
        let connections = (10..20).map(|client| Usage {
            amount: 68,
            namespace: b.namespace,
            ..usage(client, Activity::Multiplexing, 0)
        });
        let usages: Vec<_> = tunnels.chain(streams).chain(connections).collect();
        assert_eq!(order(&usages, SPARED, NOW).concat(), (10..30).chain(0..10).collect::<Vec<_>>());
    }

    #[test]
    fn stalled_http_2_connections_of_many_clients_weigh_together() {
        let stalled = |client| Usage { amount: STALLED_BYTES, ..usage(client, Activity::Multiplexing, 0) };
        let usages = [Usage { amount: 2 * STALLED_BYTES, ..request(0, "a", "a") }, stalled(1), stalled(2), stalled(3)];
        assert_eq!(order(&usages, SPARED, NOW).concat(), [1, 2, 3, 0]);
    }

    #[test]
    fn responses_in_progress_outlast_smaller_attacks_but_not_ordinary_traffic() {
        fn responding(client: u32) -> Usage {
            usage(client, Activity::Responding(BackendId::new("a", "a")), 0)
        }
        type Group = (u32, fn(u32) -> Usage);
        let cases: [(&str, Group, Group); 6] = [
            ("one client", (30, |_| request(0, "b", "b")), (70, |n| responding(n + 1))),
            ("the tunnels of one client", (30, |_| responding(0)), (70, |n| responding(n + 1))),
            ("a stuck backend", (30, |n| request(n + 100, "b", "b")), (70, responding)),
            ("a stuck backend behind a load balancer", (30, |_| request(0, "a", "b")), (70, |_| responding(0))),
            ("a flood of tunnels", (85, responding), (15, |n| request(n + 100, "b", "b"))),
            (
                "blocked responses",
                (60, |n| Usage { amount: STALLED_BYTES, ..responding(n) }),
                (40, |n| Usage { amount: STALLED_BYTES, ..request(n + 100, "b", "b") }),
            ),
        ];
        for (name, (count, first), (others, last)) in cases {
            let usages: Vec<_> = (0..others).map(last).chain((0..count).map(first)).collect();
            assert!(
                order(&usages, SPARED, NOW).concat()[..count as usize].iter().all(|at| *at >= others as usize),
                "{name}"
            );
        }
    }

    #[test]
    fn the_heaviest_user_goes_first_whatever_it_shares_with_the_others_and_whoever_came_first() {
        type Work = fn(u32) -> Usage;
        let cases: [(&str, Work, Work); 7] = [
            ("a client of the only backend", |_| request(0, "a", "a"), |n| request(n + 1, "a", "a")),
            ("a client of many namespaces", |n| request(0, &n.to_string(), ""), |n| request(n + 1, "a", "a")),
            ("a backend behind a load balancer", |_| request(0, "a", "a"), |_| request(0, "a", "b")),
            ("a backend beside a busy client", |n| request(n + 1, "a", "a"), |_| request(0, "b", "b")),
            ("a namespace with many backends", |n| request(0, "a", n), |_| request(0, "b", "b")),
            ("new connections of many clients", |n| usage(n + 1, Activity::Idle, NOW), |_| request(0, "a", "a")),
            ("a backend beside new connections", |_| request(0, "a", "a"), |_| usage(0, Activity::Idle, NOW)),
        ];
        for (name, heavy, light) in cases {
            for since_ns in [NOW - 1, NOW + 1] {
                let light = (0..30).map(light).map(|usage| Usage { since_ns, ..usage });
                let usages: Vec<_> = light.chain((0..70).map(heavy)).collect();
                assert!(order(&usages, SPARED, NOW).concat()[..70].iter().all(|at| *at >= 30), "{name}");
            }
        }
    }
}
