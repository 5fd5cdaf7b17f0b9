//! This fixture runs `examples/shop` under traffic while a test injects faults.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::until;

use super::{AllowedCertificates, Plan, Report, Target, Traffic};
use crate::http_client::metric;
use crate::process::{Options, TIMEOUT, Up};
use crate::shop::Shop;

/// `examples/shop` with traffic to hosts that the test does not change.
#[derive(Debug)]
pub struct ShopFixture {
    /// The manifests.
    pub shop: Shop,
    /// The processes.
    pub up: Up,
    /// The traffic.
    pub traffic: Traffic,
}

impl ShopFixture {
    /// Starts `up` and the traffic. `more` receives the HTTP and HTTPS ports and returns extra targets.
    pub fn start(shop: Shop, options: &Options, more: impl FnOnce(u16, u16) -> Vec<Target>) -> Result<ShopFixture> {
        let up = shop.up(options)?;
        ShopFixture::over(shop, up, more)
    }

    /// Like [`ShopFixture::start`], for a running `up`.
    pub fn over(shop: Shop, up: Up, more: impl FnOnce(u16, u16) -> Vec<Target>) -> Result<ShopFixture> {
        let (http, https) = (up.file().http, up.file().https);
        let mut targets = untouched(&shop, http, https)?;
        targets.extend(more(http, https));
        let fixture = ShopFixture { traffic: Traffic::start(Plan::of(targets))?, shop, up };
        fixture.wait_responses(100)?;
        Ok(fixture)
    }

    /// Waits for `more` successful responses.
    pub fn wait_responses(&self, more: usize) -> Result<()> {
        let wanted = self.traffic.responses() + more;
        let limit = TIMEOUT + Duration::from_millis(10) * u32::try_from(more).unwrap_or(u32::MAX);
        until(limit, "requests succeed", || Ok(self.traffic.responses() >= wanted)).with_context(|| self.up.logs())
    }

    /// Shuts down and returns the traffic report. Fails if a process panicked or does not exit cleanly.
    pub fn end(self) -> Result<Report> {
        let report = self.traffic.stop()?;
        ensure!(!self.up.logs().contains("panicked"), "{}", self.up.logs());
        self.up.stop()?;
        Ok(report)
    }

    /// Returns the sum of the controller's series that contain `labels`, such as `lane="members"`.
    pub async fn controller_metric(&self, name: &str, labels: &str) -> Result<f64> {
        metric(&self.up.file().controller_socket, name, labels).await
    }

    /// Returns the sum of a proxy's series that contain `labels`.
    pub async fn proxy_metric(&self, replica: u16, name: &str, labels: &str) -> Result<f64> {
        metric(&self.up.file().runtime_dir.join(format!("r{replica}/admin.sock")), name, labels).await
    }

    /// Returns the names of the key files on a proxy's volume.
    pub fn keys(&self, replica: u16) -> Result<Vec<String>> {
        let dir = self.up.file().runtime_dir.join(format!("r{replica}/keys"));
        let names = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        names.collect()
    }
}

fn untouched(shop: &Shop, http: u16, https: u16) -> Result<Vec<Target>> {
    let (shop_pem, blog_pem) = (shop.certificate("shop/certificate.yaml")?, shop.certificate("blog/certificate.yaml")?);
    Ok(vec![
        Target::http(http, "assets.example.com", &["shop/assets"]),
        Target::https(https, "shop.example.com", &["shop/web"], &AllowedCertificates::only(&shop_pem)?),
        Target::https(https, "blog.example.com", &["blog/blog"], &AllowedCertificates::only(&blog_pem)?),
    ])
}

/// Calls `step` at a fixed rate and returns how late the last call started.
pub fn at_rate(per_second: u32, count: u32, mut step: impl FnMut(u32) -> Result<()>) -> Result<Duration> {
    let began = Instant::now();
    let mut late = Duration::ZERO;
    for number in 0..count {
        let due = began + Duration::from_secs(1) * number / per_second;
        late = due.elapsed();
        // sleep: the rate is the input of the test.
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        step(number)?;
    }
    Ok(late)
}
