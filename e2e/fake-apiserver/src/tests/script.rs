//! Compares this server's responses with the kube-apiserver recording, with and without sockets.

use std::collections::BTreeMap;

use serde_json::Value;
use tokio::net::TcpStream;

use crate::http::Running;
use crate::script::client::Client;
use crate::script::{Api, differences, responses, run};
use crate::{Next, Reply, Request, Response, Server, WatchId};

/// The server without sockets. Virtual time advances whenever a watch waits.
#[derive(Default)]
struct Core {
    server: Server,
    watches: BTreeMap<String, WatchId>,
    now: u64,
}

impl Api for Core {
    async fn call(&mut self, request: &Request) -> Result<Response, String> {
        match self.server.request(self.now, request.clone()) {
            Reply::Response(response) => Ok(response),
            other => Err(format!("expected a response, got {other:?}")),
        }
    }

    async fn watch(&mut self, name: &str, request: &Request) -> Result<Option<Response>, String> {
        match self.server.request(self.now, request.clone()) {
            Reply::Watch(id) => {
                self.watches.insert(name.to_owned(), id);
                Ok(None)
            }
            Reply::Response(response) => Ok(Some(response)),
            Reply::Dropped => Err("the response was dropped".to_owned()),
        }
    }

    async fn event(&mut self, name: &str) -> Result<Option<Value>, String> {
        loop {
            match self.server.next(self.now, self.watches[name]) {
                Next::Bytes(line) => return serde_json::from_slice(&line).map(Some).map_err(|error| error.to_string()),
                Next::Wait(until) => self.now = until,
                Next::End => return Ok(None),
                Next::Aborted => return Err("the stream broke".to_owned()),
            }
        }
    }

    fn close(&mut self, name: &str) {
        self.watches.remove(name).into_iter().for_each(|id| self.server.close(id));
    }

    async fn compact(&mut self) -> Result<(), String> {
        self.server.compact();
        Ok(())
    }

    async fn pause(&mut self) {
        self.now += 1;
    }
}

fn assert_as_recorded(found: &[Value]) {
    let differences = differences(&responses().unwrap(), found);
    assert!(differences.is_empty(), "the responses differ from kube-apiserver's:\n{differences}");
}

#[tokio::test]
async fn the_core_matches_the_recording() {
    let found = run(&mut Core::default()).await.unwrap();
    assert_as_recorded(&found);
}

#[tokio::test]
async fn the_http_server_matches_the_recording() {
    let running = Running::start(Server::default()).await.unwrap();
    let address = running.address();
    let compact = || {
        running.with(Server::compact);
        Ok(())
    };
    let found = run(&mut Client::new(
        || async move { TcpStream::connect(address).await.map_err(|error| error.to_string()) },
        compact,
    ))
    .await
    .unwrap();
    assert_as_recorded(&found);
}

#[tokio::test]
async fn the_same_requests_at_the_same_times_give_the_same_bytes() {
    let play = async || {
        let mut core = Core::default();
        run(&mut core).await.unwrap();
        core.server.objects("configmaps").map(Value::to_string).collect::<Vec<_>>()
    };
    assert_eq!(play().await, play().await);
}
