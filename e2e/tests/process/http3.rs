//! `scalwsctl up` serves HTTP/3 with the ProxyFleet of the guide, and `explain` says so.

use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use e2e::http3_client::{Connection, read_body};
use e2e::operator::Operator;
use e2e::process::Options;
use e2e::shop::Shop;

const GUIDE: &str = include_str!("../../../docs/guides/http3.md");

#[tokio::test]
async fn each_of_two_proxies_keeps_its_connections_and_explain_names_the_udp_port() -> Result<()> {
    let section = GUIDE.split_once("### Without a cluster").context("the guide has no such section")?.1;
    let block = section.split("```").nth(1).and_then(|block| block.strip_prefix("yaml"));
    let shop = Shop::copy()?;
    shop.write("fleet.yaml", block.context("the section has no YAML")?)?;
    let up = shop.up(&Options { replicas: 2, ..Options::default() })?;
    let port = up.file().https;

    for _ in 0..8 {
        let tls = testkit::trust_all_client().with_no_client_auth();
        let proxy = (Ipv4Addr::LOCALHOST, port).into();
        let mut connection = Connection::open(Ipv4Addr::LOCALHOST, proxy, "shop.example.com", tls).await?;
        let request = http::Request::get(format!("https://shop.example.com:{port}/")).body(())?;
        let mut stream = connection.requests.send_request(request).await?;
        stream.finish().await?;

        let response = stream.recv_response().await?;
        ensure!(response.status() == 200 && !read_body(&mut stream).await?.is_empty(), "{response:?}");
        ensure!(response.headers()["alt-svc"] == format!("h3=\":{port}\"; ma=300"), "{response:?}");
    }

    let operator = Operator::new(None)?;
    let explain = |url: &str, code, wanted: &str| {
        operator.run(&format!("explain {url} --state {} -o wide", shop.state().display()), code, &[wanted])
    };
    explain("https://shop.example.com/", 0, "also HTTP/3")?;
    explain(&format!("udp://localhost:{port}"), 1, "this port serves only HTTP/3")?;
    explain("udp://localhost:1", 1, "the fleet has no udp listener on this port")?;
    up.stop()
}
