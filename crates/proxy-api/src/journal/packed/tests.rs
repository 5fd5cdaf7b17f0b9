//! Compares the packed tables with ordinary maps and trees.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;

use super::{Changes, Digests, MemberSets, Resource, Resources};
use crate::journal::members::MemberSet;
use crate::{Digest, Key, MemberTree, Tree, digest};

/// Returns keys of common and other kinds that fall into only two buckets.
fn crowded_keys() -> Vec<Key> {
    let kinds = ["host", "fragment", "a-new-kind", "hos"];
    let keys = (0..).map(|n: usize| Key::new(kinds[n % 4], &format!("{n}{}", "é".repeat(n % 90))));
    keys.filter(|key| key.bucket() < 2).take(16).collect()
}

fn resource(key: &Key, body: Vec<u8>) -> Resource {
    let secrets = body.iter().take(body.len() % 3).map(|byte| Digest([*byte; 32])).collect();
    Resource { key: key.clone(), leaf: digest::leaf(key, &body), body: body.into(), secrets }
}

fn tree_of(all: &BTreeMap<Key, Resource>) -> Tree {
    let mut tree = Tree::default();
    for (key, resource) in all {
        tree.insert(key.clone(), resource.leaf);
    }
    tree
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn resources_match_a_map_and_its_tree(
        steps in prop::collection::vec(
            prop::collection::btree_map(0..16usize, prop::option::of(prop::collection::vec(any::<u8>(), 0..2_000)), 0..10),
            1..8,
        ),
    ) {
        let keys = crowded_keys();
        let (mut packed, mut expected) = (Resources::default(), BTreeMap::new());
        for step in steps {
            let (before, mut changes) = (tree_of(&expected), Changes::default());
            for (number, body) in step {
                let key = &keys[number];
                match body.map(|body| resource(key, body)) {
                    Some(put) => {
                        changes.puts.insert(key, put.leaf, &put.secrets, &put.body);
                        expected.insert(key.clone(), put);
                    }
                    None => {
                        changes.removes.insert(key.clone());
                        expected.remove(key);
                    }
                }
            }
            let root = tree_of(&expected).root();
            prop_assert_eq!(changes.puts.root_over(&packed, &changes.removes), root);
            prop_assert_eq!(changes.puts.root_over(&before, &changes.removes), root);
            changes.apply_to(&mut packed);
            prop_assert_eq!((packed.current_root(), packed.len()), (root, expected.len()));
            for key in &keys {
                prop_assert_eq!(packed.get(key).map(|found| found.unpack()), expected.get(key).cloned());
            }
        }
        packed.retain(|resource| resource.body_len() % 2 == 0);
        expected.retain(|_, resource| resource.body.len() % 2 == 0);
        prop_assert_eq!(packed.current_root(), tree_of(&expected).root());
        prop_assert_eq!(packed, expected.into_values().collect::<Resources>());
    }
}

#[test]
fn a_body_larger_than_the_compression_window_round_trips() {
    let body: Vec<u8> = (0..40_000u32).flat_map(|n| (n % 20_011).to_string().into_bytes()).collect();
    let large = resource(&Key::new("policy", "large"), body);
    assert_eq!(Resources::from_iter([large.clone()]).iter().collect::<Vec<_>>(), [large]);
}

#[test]
fn a_plain_ingress_takes_less_than_half_of_its_journal_records() {
    let (mut resources, routes) = (Resources::default(), 500);
    for (kind, name, body) in [
        (
            "fragment",
            "Ingress/team-1/app-17/app-17.example.com",
            concat!(
                r#"{"origin":[{"kind":"Ingress","namespace":"team-1","name":"app-17"}],"claims":{"listeners":["tcp"#,
                r#"/443","tcp/80"],"host":"app-17.example.com","matches":[{"path":{"prefix":"/17"},"key":{"rank":["#,
                r#"1,3],"created":1798761600,"tie":["team-1","app-17",0]}},{"path":{"prefix":"/17/v0"},"key":{"ran"#,
                r#"k":[1,6],"created":1798761600,"tie":["team-1","app-17",1]}}]},"body":{"actions":[{"action":{"fo"#,
                r#"rward":{"shares":[{"pool":{"name":"team-1/app-17/80/","weight":1}}]}}},{"action":{"forward":{"s"#,
                r#"hares":[{"pool":{"name":"team-1/app-17/80/","weight":1}}]}}}]}}"#,
            ),
        ),
        (
            "host",
            "tcp/443/app-17.example.com",
            concat!(
                r#"{"origin":[{"kind":"Ingress","namespace":"team-1","name":"app-17"}],"body":{"owner":"team-1","t"#,
                r#"ls":{"terminate":{}}}}"#,
            ),
        ),
        (
            "host",
            "tcp/80/app-17.example.com",
            r#"{"origin":[{"kind":"Ingress","namespace":"team-1","name":"app-17"}],"body":{"owner":"team-1"}}"#,
        ),
        (
            "pool",
            "team-1/app-17/80/",
            concat!(
                r#"{"origin":[{"kind":"Service","namespace":"team-1","name":"app-17"}],"body":{"members":{"set":"t"#,
                r#"eam-1/app-17:80/tcp"}}}"#,
            ),
        ),
    ] {
        for route in 0..routes {
            let fill = |text: &str| text.replace("app-17", &format!("app-{route}"));
            resources.insert(&Key::new(kind, &fill(name)), Digest([0; 32]), &[], fill(body).as_bytes());
        }
    }
    assert!(resources.allocated() / routes < 600, "{} bytes per route", resources.allocated() / routes);
}

#[test]
fn member_sets_match_their_tree() {
    let (mut sets, mut tree) = (MemberSets::default(), MemberTree::default());
    let set = |n: usize| {
        let name: Arc<str> = format!("demo/web-{}:80/tcp", n % 400).into();
        let members = (0..n % 7).map(|member| format!("10.0.0.{member}:{n}").into()).collect();
        (MemberSet::new(&name, members), name)
    };
    for (set, name) in (0..600).map(set) {
        sets.insert(&name, &set);
        tree.insert(name.clone(), set.digest);
        assert_eq!(sets.get(&name), Some(set));
    }
    for (_, name) in (0..600).step_by(3).map(set) {
        sets.remove(&name);
        tree.remove(&name);
    }
    assert_eq!(sets.current_root(), tree.root());
    assert!(
        sets.iter().map(|(name, set)| (name, set.digest)).eq(tree.iter().map(|(name, leaf)| (name.clone(), *leaf)))
    );
}
