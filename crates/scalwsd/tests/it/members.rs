//! Tests member set updates, least-request balancing and topology hints.

use std::collections::{BTreeMap, BTreeSet};

use config::{Action, UpstreamProtocol};
use proxy_api::AdminClient;
use proxy_api::admin::PatchMembers;
use scalwsd::upstream::Locality;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backend::{Backend, refusing};
use crate::client::{connect, get, send, until, within};
use crate::fixture::{Edit, Fixture, act, forward_to, fragment, pool, set_name};

#[tokio::test]
async fn members_change_without_a_reload_or_a_lost_connection() {
    let mut fixture = Fixture::new().await;
    let (one, two) = (Backend::start("one").await, Backend::start("two").await);
    fixture.serve("a.example", &[&one.address], |_| {}).await;
    let mut stream = connect(fixture.http).await;
    let request = "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n";
    assert_eq!(send(&mut stream, request).await.header("x-backend"), Some("one"));
    fixture.members("a.example", &[&two.address]);
    assert_eq!(send(&mut stream, request).await.header("x-backend"), Some("two"));
    fixture.members("a.example", &[]);
    assert_eq!(send(&mut stream, request).await.status, 503);
    fixture.members("a.example", &[&one.address]);
    assert_eq!(send(&mut stream, request).await.header("x-backend"), Some("one"));
}

#[tokio::test]
async fn an_in_flight_request_completes_on_a_removed_member() {
    let mut fixture = Fixture::new().await;
    let one = Backend::start("one").await;
    fixture.serve("a.example", &[&one.address], |_| {}).await;
    let port = fixture.http;
    let waiting = tokio::spawn(async move { get(port, "a.example", "/gate").await });
    until(|| one.requests() > 0).await;
    fixture.members("a.example", &[]);
    one.gate.add_permits(1);
    assert_eq!(waiting.await.unwrap().status, 200);
}

#[tokio::test]
async fn a_routed_request_completes_after_its_pool_and_member_set_are_removed() {
    let mut fixture = Fixture::new().await;
    let (old, new) = (Backend::start("old").await, Backend::start("new").await);
    fixture.serve("a.example", &[&old.address], |_| {}).await;
    // The proxy has routed the request when it asks for the body, and selects a member after buffering it.
    let mut stream = connect(fixture.http).await;
    let head = "POST / HTTP/1.1\r\nHost: a.example\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    within(stream.read_exact(&mut [0; b"HTTP/1.1 100 Continue\r\n\r\n".len()])).await.unwrap();

    fixture.members("new", &[&new.address]);
    let Edit::Put(old_pool) = pool("a.example", UpstreamProtocol::Http1) else { panic!("a pool is put") };
    let route = fragment(&[fixture.http], "a.example", vec![("/", act(Action::Forward(forward_to("new"))))]);
    fixture.commit([pool("new", UpstreamProtocol::Http1), route, Edit::Remove(old_pool.id)]).await;
    assert!(fixture.worker.members.remove(set_name("a.example").to_name().as_str()));
    assert_eq!(send(&mut stream, "x").await.header("x-backend"), Some("old"));
    assert_eq!(get(fixture.http, "a.example", "/").await.header("x-backend"), Some("new"));
}

#[tokio::test]
async fn requests_are_spread_over_members() {
    let mut fixture = Fixture::new().await;
    let backends = [Backend::start("one").await, Backend::start("two").await, Backend::start("three").await];
    fixture.serve("a.example", &backends.each_ref().map(|b| b.address.as_str()), |_| {}).await;
    let mut stream = connect(fixture.http).await;
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for _ in 0..300 {
        let reply = send(&mut stream, "GET / HTTP/1.1\r\nHost: a.example\r\n\r\n").await;
        *counts.entry(reply.header("x-backend").unwrap().to_owned()).or_default() += 1;
    }
    // The mean is 100. A member loses its turn if its last response still counts as in flight.
    assert!(counts.len() == 3 && counts.values().all(|n| *n > 40), "{counts:?}");
}

#[tokio::test]
async fn a_busy_member_gets_less() {
    let mut fixture = Fixture::new().await;
    let (busy, free) = (Backend::start("busy").await, Backend::start("free").await);
    fixture.serve("a.example", &[&busy.address], |_| {}).await;
    let port = fixture.http;
    let waiting = tokio::spawn(async move { get(port, "a.example", "/gate").await });
    until(|| busy.requests() > 0).await;
    fixture.members("a.example", &[&busy.address, &free.address]);
    for _ in 0..20 {
        assert_eq!(get(fixture.http, "a.example", "/").await.header("x-backend"), Some("free"));
    }
    busy.gate.add_permits(1);
    assert_eq!(waiting.await.unwrap().status, 200);
}

#[tokio::test]
async fn hints_for_the_node_or_zone_apply_while_they_name_a_usable_member() {
    let mut fixture = Fixture::new().await;
    fixture.worker.members.set_locality(Locality { node: "n1.example".into(), zone: "east".into() });
    let [a, b, c] =
        [Backend::start("a").await, Backend::start("b").await, Backend::start("c").await].map(|b| b.address);
    let (web, dead) = (set_name("web"), refusing());
    let (node, zone) = (web.for_node("n1.example").service, web.for_zone("east").service);
    // A subset may arrive before its set.
    fixture.members(&zone, &[&a, &b]);
    fixture.serve("web", &[&a, &b, &c], |_| {}).await;
    let reached = async || {
        let mut names = BTreeSet::new();
        for _ in 0..12 {
            names.insert(get(fixture.http, "web", "/").await.header("x-backend").unwrap().to_owned());
        }
        names.into_iter().collect::<String>()
    };
    for (set, members, expected) in [
        (&*web.for_zone("west").service, &[&*c][..], "ab"),
        (&node, &[&a], "a"),
        ("web", &[&b, &c, &dead], "b"),
        (&zone, &[&dead], "bc"),
        (&zone, &[&c], "c"),
    ] {
        fixture.members(set, members);
        assert_eq!(reached().await, expected, "after {set} became {members:?}");
    }
    fixture.worker.members.remove(&web.for_zone("east").to_string());
    assert_eq!(reached().await, "bc");
}

#[tokio::test]
async fn the_admin_api_puts_patches_and_drops_sets() {
    let fixture = Fixture::new().await;
    let socket = fixture.dir.path().join("admin");
    tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let mut client = AdminClient::connect(&socket).await.unwrap();
    let set = set_name("s").to_name();
    let members = |list: &[&str]| list.iter().map(|m| (*m).to_owned()).collect::<Vec<_>>();
    let first = client.put_members(set.as_str(), members(&["10.0.0.1:80", "10.0.0.2:80"])).await.unwrap();
    let patch = PatchMembers { base: first, add: members(&["10.0.0.3:80"]), remove: members(&["10.0.0.1:80"]) };
    let second = client.patch_members(set.as_str(), &patch).await.unwrap();
    let conflict = client.patch_members(set.as_str(), &patch).await.unwrap_err();
    assert!(matches!(conflict, proxy_api::admin::AdminError::Conflict { digest } if digest == second), "{conflict}");
    let found = client.upstream(set.as_str()).await.unwrap().unwrap();
    assert_eq!((found.digest, found.members), (second, members(&["10.0.0.2:80", "10.0.0.3:80"])));
    let all = client.upstreams().await.unwrap();
    assert_eq!(all.sets, [(set.as_str().to_owned(), second)]);
    let mut tree = proxy_api::MemberTree::default();
    tree.insert(set.as_str().into(), second);
    assert_eq!(all.root, tree.root());
    let refused = client.put_members(set.as_str(), members(&["somewhere"])).await.unwrap_err();
    assert!(refused.to_string().contains("somewhere"), "{refused}");
    client.delete_members(set.as_str()).await.unwrap();
    assert_eq!(client.upstream(set.as_str()).await.unwrap(), None);
    assert_eq!(client.upstreams().await.unwrap().root, proxy_api::MemberTree::default().root());
}

#[tokio::test]
async fn the_admin_api_puts_all_sets_of_a_batch_or_none() {
    let fixture = Fixture::new().await;
    let socket = fixture.dir.path().join("admin");
    tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let mut client = AdminClient::connect(&socket).await.unwrap();
    let batch = |members: [&str; 2]| proxy_api::admin::PutMemberSets {
        sets: ["a", "b"].into_iter().zip(members).map(|(set, member)| (set.into(), [member.into()].into())).collect(),
    };
    let digests = client.put_member_sets(&batch(["10.0.0.1:80", "10.0.0.2:80"])).await.unwrap();
    let refused = client.put_member_sets(&batch(["10.0.0.3:80", "somewhere"])).await.unwrap_err();
    assert!(refused.to_string().contains("somewhere"), "{refused}");
    let all = client.upstreams().await.unwrap();
    assert_eq!(all.sets, [("a".to_owned(), digests[0]), ("b".to_owned(), digests[1])]);
    assert_eq!(client.upstreams_unless(all.root).await.unwrap(), None);
    assert_eq!(client.upstreams_unless(digests[0]).await.unwrap(), Some(all.sets));
}
