//! Who writes the status of ProxyFleets, how often, and what an API server that fails does to it.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use fake_apiserver::http::Running;
use fake_apiserver::{Kind, Server, Verb, What};
use translate::objects::FleetCondition;
use translate::{Change, Engine, Object, Settings};

use super::*;
use crate::report::AgentNews;

const RESOURCE: &str = "proxyfleets.scalws.io";

/// An API server that knows one ProxyFleet.
struct Api(Running);

impl Api {
    async fn start() -> Api {
        let mut server = Server::default();
        server.define(Kind::custom(FLEET_GROUP, &[FLEET_VERSION], "ProxyFleet", "proxyfleets", true));
        server.apply(0, object()).unwrap();
        Api(Running::start(server).await.unwrap())
    }

    fn client(&self) -> Client {
        let mut config = kube::Config::new(self.0.url().parse().unwrap());
        config.default_retry = false;
        Client::try_from(config).unwrap()
    }

    /// A replica that leads, and knows nothing yet.
    fn writer(&self) -> Writer {
        Writer { client: self.client(), term: Arc::new(Term::endless()), known: BTreeMap::new() }
    }

    fn breaks(&self, what: What) {
        self.0.with(|server| server.faults.add(fake_apiserver::Fault::of(RESOURCE, what).verb(Verb::Patch)));
    }

    fn mend(&self) {
        self.0.with(|server| server.faults.clear());
    }

    /// How many writes came, done or not.
    fn writes(&self) -> u64 {
        self.0.with(|server| server.counts.of(Verb::Patch, RESOURCE))
    }

    fn requests(&self) -> u64 {
        self.0.with(|server| server.counts.total())
    }

    /// What is said of the agents.
    fn agents(&self) -> Option<i64> {
        self.0.with(|server| server.object(RESOURCE, "proxies", "edge").unwrap()["status"]["agents"].as_i64())
    }
}

fn object() -> Value {
    json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": { "namespace": "proxies", "name": "edge" },
        "spec": { "workload": { "kind": "DaemonSet", "name": "edge" } },
    })
}

/// What a replica has to say that counts so many agents.
fn saying(agents: i64) -> Vec<(FleetName, ProxyFleetStatus)> {
    let conditions = vec![condition("Accepted", "True", "")];
    vec![(FleetName::new("proxies", "edge"), ProxyFleetStatus { agents, conditions, ..ProxyFleetStatus::default() })]
}

/// The time to try again has come.
fn is_due(writer: &mut Writer) {
    writer.known.values_mut().for_each(|known| known.next = Instant::now());
}

#[tokio::test]
async fn each_change_is_written_once_and_a_new_leader_repeats_nothing() {
    let api = Api::start().await;
    let mut first = api.writer();
    for (agents, writes) in [(1, 1), (1, 1), (2, 2), (2, 2)] {
        assert_eq!(first.round(saying(agents)).await, None, "nothing is left to do");
        assert_eq!((api.agents(), api.writes()), (Some(agents), writes));
    }
    assert_eq!(api.requests(), 3, "one look, and one write for each change");

    let mut second = api.writer();
    for _ in 0..2 {
        assert_eq!(second.round(saying(2)).await, None);
    }
    assert_eq!((api.requests(), api.writes()), (4, 2), "it looks once");
}

#[tokio::test]
async fn a_write_that_failed_is_repeated_at_a_pace_and_one_whose_answer_was_lost_is_not() {
    let api = Api::start().await;
    let mut writer = api.writer();
    api.breaks(What::Refuse(500, None));
    for tries in 1..=3 {
        let begun = Instant::now();
        // Many changes meanwhile change nothing about the pace.
        for agents in 0..20 {
            let next = writer.round(saying(agents)).await.unwrap();
            assert!(next >= begun + AGAIN, "it is tried again after {:?}", next - begun);
        }
        assert_eq!(api.writes(), tries);
        is_due(&mut writer);
    }
    api.mend();
    api.breaks(What::LoseAnswer);
    assert!(writer.round(saying(7)).await.is_some(), "it cannot know that this was written");
    assert_eq!((api.agents(), api.writes()), (Some(7), 4));
    is_due(&mut writer);
    assert_eq!(writer.round(saying(7)).await, None);
    assert_eq!(api.writes(), 4, "it looks before it writes again");
}

#[tokio::test]
async fn who_leads_no_more_writes_nothing_and_what_was_under_way_overwrites_nothing() {
    let api = Api::start().await;
    let (mut old, mut new) = (api.writer(), api.writer());
    old.round(saying(1)).await;
    api.breaks(What::Hang);
    let late = tokio::spawn(async move {
        old.round(saying(2)).await;
        old
    });
    while api.writes() < 2 {
        tokio::task::yield_now().await;
    }
    // Another one leads meanwhile, whose way to the API server is a better one.
    api.0.with(|server| {
        let mut object = server.object(RESOURCE, "proxies", "edge").unwrap().clone();
        object["status"]["agents"] = 3.into();
        server.apply(0, object).unwrap();
    });
    api.mend();
    let mut old = late.await.unwrap();
    assert_eq!(api.agents(), Some(3), "what came late was refused");
    assert_eq!(new.round(saying(3)).await, None);

    old.term = Arc::new(Term::none());
    let writes = api.writes();
    for agents in 4..8 {
        is_due(&mut old);
        old.round(saying(agents)).await;
    }
    assert_eq!((api.agents(), api.writes()), (Some(3), writes));
}

#[tokio::test]
async fn a_new_leader_says_nothing_before_the_agents_have_come_to_it() {
    let api = Api::start().await;
    let fleet = FleetName::new("proxies", "edge");
    let mut engine = Engine::new(Settings { fleets_are_fixed: false, ..Settings::local(80, 443) });
    let hub = Arc::new(Hub::new([], 1));
    let changes = vec![Change::Put(Arc::new(Object::from_value(object()).unwrap()))];
    hub.changed(&changes, &[]);
    hub.publish(engine.apply(changes));
    let role = watch::Sender::new(Role::Standby);
    let writing = tokio::spawn(run(Arc::clone(&hub), role.subscribe(), Arc::new(Term::endless()), api.client()));
    role.send_replace(Role::Leading);
    // sleep: agents need a moment to find a new leader.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let hello = AgentNews::Hello { session: 1, uid: "u".to_owned(), scalwsd_version: "1".to_owned() };
    hub.news(&fleet, "a", hello);
    hub.news(&fleet, "a", AgentNews::Welcomed { session: 1 });
    let written = async {
        while api.writes() == 0 {
            // sleep: looks again until it holds, within the limit.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), written).await.unwrap();
    assert_eq!(api.agents(), Some(1), "the first thing that it writes");
    // It ends with the lead, whatever is under way, and with the process.
    api.breaks(What::Hang);
    hub.news(&fleet, "a", AgentNews::Gone { session: 1, why: "lost".to_owned(), silent: false });
    role.send_replace(Role::Standby);
    drop(role);
    tokio::time::timeout(Duration::from_secs(20), writing).await.unwrap().unwrap();
    assert_eq!(api.agents(), Some(1));
}

fn condition(kind: &str, status: &str, time: &str) -> FleetCondition {
    FleetCondition {
        kind: kind.to_owned(),
        status: status.to_owned(),
        last_transition_time: time.to_owned(),
        ..FleetCondition::default()
    }
}

#[test]
fn a_condition_keeps_the_time_at_which_its_status_became_this_one() {
    let of = |conditions: Vec<FleetCondition>| ProxyFleetStatus { conditions, ..ProxyFleetStatus::default() };
    let before = of(vec![condition("Accepted", "True", "then"), condition("Consented", "False", "then")]);
    let wanted =
        of(vec![condition("Accepted", "True", ""), condition("Consented", "True", ""), condition("New", "False", "")]);
    let new = with_times(wanted.clone(), &before, "now");
    let times: Vec<_> = new.conditions.iter().map(|condition| condition.last_transition_time.as_str()).collect();
    assert_eq!(times, ["then", "now", "now"]);
    assert_eq!(with_times(wanted, &new, "later"), new, "nothing changed, so nothing is written");
}

#[test]
fn a_status_that_was_written_is_read_as_the_same() {
    let status = ProxyFleetStatus {
        agents: 3,
        lag_seconds: 0.017,
        conditions: vec![condition("Accepted", "True", "2026-12-01T12:00:00Z")],
        ..ProxyFleetStatus::default()
    };
    let text = serde_json::to_string(&status).unwrap();
    assert_eq!(serde_json::from_str::<ProxyFleetStatus>(&text).unwrap(), status);
}
