//! Tests that list-and-watch clients converge under random writes and faults.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{Method, Next, Reply, Request, Response, Server, Settings, WatchId};

const MAPS: &str = "/api/v1/namespaces/shop/configmaps";
/// Selects all objects, one label, or one name.
const SELECTORS: [&str; 3] = ["", "&labelSelector=on%3Dyes", "&fieldSelector=metadata.name%3Db"];

#[derive(Clone, Debug)]
enum Operation {
    /// The name index, whether the label is set, and a value.
    Write(usize, bool, u8),
    Delete(usize),
    Compact,
    Aborted,
    End,
    Truncate,
    /// Writes to other kinds.
    Pass,
    /// Advances one client.
    Step(usize),
}

struct Client {
    selector: &'static str,
    /// Whether to use streaming lists instead of pagination.
    streams: bool,
    known: BTreeMap<String, Value>,
    /// The last synced resourceVersion; `None` before the first list.
    version: Option<String>,
    /// The continue token.
    page: Option<String>,
    /// The items of an incomplete list.
    building: BTreeMap<String, Value>,
    watch: Option<WatchId>,
    /// Whether the watch is still sending initial events.
    initial: bool,
}

fn respond(server: &mut Server, target: &str) -> Result<WatchId, Response> {
    match server.request(0, Request::new(Method::Get, target)) {
        Reply::Watch(id) => Ok(id),
        Reply::Response(response) => Err(response),
        Reply::Dropped => panic!("unexpected dropped response"),
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Client {
    fn new(selector: &'static str, streams: bool) -> Client {
        let (known, building) = Default::default();
        Client { selector, streams, known, version: None, page: None, building, watch: None, initial: false }
    }

    fn reset(&mut self) {
        (self.version, self.page, self.watch, self.initial) = (None, None, None, false);
        self.building.clear();
    }

    /// Takes one step. Returns `false` if the client is idle.
    fn step(&mut self, server: &mut Server) -> bool {
        if let Some(id) = self.watch {
            return self.read(server, id);
        }
        let selector = self.selector;
        match &self.version {
            Some(version) => {
                let target = format!("{MAPS}?watch=1&allowWatchBookmarks=true&resourceVersion={version}{selector}");
                self.watch = Some(respond(server, &target).unwrap());
            }
            None if self.streams => {
                let initial = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
                self.watch = Some(respond(server, &format!("{MAPS}?watch=1&{initial}{selector}")).unwrap());
                self.initial = true;
            }
            None => self.list(server),
        }
        true
    }

    fn list(&mut self, server: &mut Server) {
        let page = self.page.take().map_or_else(String::new, |token| format!("&continue={token}"));
        let response = respond(server, &format!("{MAPS}?limit=1{page}{}", self.selector)).unwrap_err();
        let list = response.object();
        if response.code == 410 {
            self.reset();
            return;
        }
        assert_eq!(response.code, 200, "{list}");
        for item in list["items"].as_array().unwrap() {
            self.building.insert(text(&item["metadata"]["name"]), item.clone());
        }
        match list["metadata"]["continue"].as_str() {
            Some(token) => self.page = Some(token.to_owned()),
            None => {
                self.known = std::mem::take(&mut self.building);
                self.version = Some(text(&list["metadata"]["resourceVersion"]));
            }
        }
    }

    fn read(&mut self, server: &mut Server, id: WatchId) -> bool {
        let line = match server.next(0, id) {
            Next::Bytes(line) => line,
            Next::Wait(_) => return false,
            Next::End | Next::Aborted => {
                self.watch = None;
                if self.initial {
                    self.reset();
                }
                return true;
            }
        };
        // A truncated event is followed by an abort.
        let Ok(event) = serde_json::from_slice::<Value>(&line) else { return true };
        let object = &event["object"];
        let (name, version) = (text(&object["metadata"]["name"]), text(&object["metadata"]["resourceVersion"]));
        let objects = if self.initial { &mut self.building } else { &mut self.known };
        match event["type"].as_str().unwrap() {
            "ADDED" | "MODIFIED" => drop(objects.insert(name, object.clone())),
            "DELETED" => drop(objects.remove(&name)),
            "BOOKMARK" if self.initial => {
                assert_eq!(object["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
                self.initial = false;
                self.known = std::mem::take(&mut self.building);
            }
            "BOOKMARK" => {}
            _ => {
                assert_eq!(object["code"], 410, "{event}");
                server.close(id);
                self.reset();
                return true;
            }
        }
        if !self.initial {
            self.version = Some(version);
        }
        true
    }
}

fn apply(server: &mut Server, clients: &mut [Client], operation: &Operation) {
    let name = |index: usize| ["a", "b", "c", "d"][index];
    match *operation {
        Operation::Write(index, on, x) => {
            let labels = if on { json!({"on": "yes"}) } else { json!({}) };
            let metadata = json!({"name": name(index), "namespace": "shop", "labels": labels});
            let object =
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"x": x.to_string()}});
            server.apply(0, object).unwrap();
        }
        Operation::Delete(index) => {
            server.remove("configmaps", "shop", name(index));
        }
        Operation::Compact => server.compact(),
        Operation::Aborted => server.abort_watches(None),
        Operation::End => server.end_watches(None),
        Operation::Truncate => server.truncate_watches("configmaps"),
        Operation::Pass => server.skip_versions(3),
        Operation::Step(client) => {
            clients[client].step(server);
        }
    }
}

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    let operation = prop_oneof![
        6 => (0..4_usize, any::<bool>(), 0..3_u8).prop_map(|(index, on, x)| Operation::Write(index, on, x)),
        2 => (0..4_usize).prop_map(Operation::Delete),
        1 => Just(Operation::Compact),
        1 => Just(Operation::Aborted),
        1 => Just(Operation::End),
        1 => Just(Operation::Truncate),
        1 => Just(Operation::Pass),
        12 => (0..6_usize).prop_map(Operation::Step),
    ];
    vec(operation, 0..120)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn every_client_converges(operations in operations(), history in 1..12_usize) {
        let mut server = Server::new(Settings { history, ..Settings::default() });
        let mut clients: Vec<_> =
            SELECTORS.iter().flat_map(|selector| [true, false].map(|streams| Client::new(selector, streams))).collect();
        for operation in &operations {
            apply(&mut server, &mut clients, operation);
        }
        for client in &mut clients {
            // The bound is far above the steps needed.
            let settled = (0..1000).any(|_| !client.step(&mut server));
            prop_assert!(settled, "a client has always something to do");
            let list = respond(&mut server, &format!("{MAPS}?x{}", client.selector)).unwrap_err().object();
            let strip = |object: &Value| (object["metadata"].clone(), object["data"].clone());
            let stored: Vec<_> = list["items"].as_array().unwrap().iter().map(strip).collect();
            let known: Vec<_> = client.known.values().map(strip).collect();
            prop_assert_eq!(known, stored, "selector {:?}, streams {}", client.selector, client.streams);
        }
    }
}
