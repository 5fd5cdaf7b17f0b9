//! Each test gets a private copy of `examples/shop`, and can generate more manifests for it.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::process::{Options, Up};

/// A copy of the example.
#[derive(Debug)]
pub struct Shop {
    dir: TempDir,
    /// Reserves the two endpoint subnets against tests in other processes.
    _reservation: TcpListener,
}

impl Shop {
    /// Copies the example and moves its endpoints to loopback subnets that no other test uses.
    pub fn copy() -> Result<Shop> {
        Shop::copy_of("shop")
    }

    /// Like [`Shop::copy`], for another directory of `examples` that uses the same subnets.
    pub fn copy_of(example: &str) -> Result<Shop> {
        let reserve = |slot: u32| {
            let (second, third) = (slot % 250 + 2, slot / 250 % 125 * 2);
            Some((second, third, TcpListener::bind(format!("127.{second}.{third}.254:19999")).ok()?))
        };
        let (second, third, _reservation) =
            (std::process::id()..).take(1_000).find_map(reserve).context("no free subnet in 127.0.0.0/8")?;
        let shop = Shop { dir: tempfile::tempdir()?, _reservation };
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples").join(example);
        fs::create_dir(shop.manifests())?;
        copy(&example, &shop.manifests(), &|text| {
            text.replace("127.0.10.", &format!("127.{second}.{third}."))
                .replace("127.0.20.", &format!("127.{second}.{}.", third + 1))
        })
        .with_context(|| example.display().to_string())?;
        Ok(shop)
    }

    /// Starts `scalwsctl up` on this copy and waits until it is live.
    pub fn up(&self, options: &Options) -> Result<Up> {
        let up = Up::start(&self.manifests(), &self.state(), options)?;
        up.wait()?;
        Ok(up)
    }

    /// Returns the manifest directory.
    pub fn manifests(&self) -> PathBuf {
        self.dir.path().join("manifests")
    }

    /// Returns the state directory.
    pub fn state(&self) -> PathBuf {
        self.dir.path().join("state")
    }

    /// Reads a manifest file.
    pub fn read(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.manifests().join(name)).with_context(|| name.to_owned())
    }

    /// Writes a manifest atomically.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.manifests().join(name);
        let part = path.with_extension("part");
        fs::write(&part, text)?;
        Ok(fs::rename(part, path)?)
    }

    /// Deletes a manifest.
    pub fn remove(&self, name: &str) -> Result<()> {
        fs::remove_file(self.manifests().join(name)).with_context(|| name.to_owned())
    }

    /// Returns the PEM certificate in a Secret manifest.
    pub fn certificate(&self, name: &str) -> Result<String> {
        let text = self.read(name)?;
        let secret: serde_json::Value = serde_saphyr::from_str(&text)?;
        Ok(secret["stringData"]["tls.crt"].as_str().context("no certificate")?.to_owned())
    }
}

fn copy(from: &Path, to: &Path, change: &impl Fn(&str) -> String) -> Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            fs::create_dir(&target)?;
            copy(&entry.path(), &target, change)?;
        } else {
            fs::write(&target, change(&fs::read_to_string(entry.path())?))?;
        }
    }
    Ok(())
}

/// Returns an Ingress manifest that routes `/` of one host.
pub fn ingress(namespace: &str, name: &str, host: &str, service: &str, port: u16) -> String {
    format!(
        "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {{name: {name}, namespace: {namespace}}}\nspec:\n  \
         ingressClassName: nginx\n  rules:\n  - host: {host}\n    http:\n      paths:\n      - path: /\n        \
         pathType: Prefix\n        backend: {{service: {{name: {service}, port: {{number: {port}}}}}}}\n"
    )
}

/// Returns the manifest of the default fleet with this `tenancy.hostReservationSeconds`.
pub fn reservation_setting(seconds: u32) -> String {
    format!(
        "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleet\nmetadata: {{name: default, namespace: scalws}}\nspec:\n  \
         workload: {{kind: Deployment, name: proxies}}\n  settings: {{tenancy: {{hostReservationSeconds: {seconds}}}}}\n"
    )
}

/// A self-signed certificate and its private key.
#[derive(Debug)]
pub struct Pair {
    /// The certificate in PEM.
    pub certificate: String,
    /// The private key in PEM.
    pub key: String,
}

impl Pair {
    /// Generates a pair for `host`.
    pub fn new(host: &str) -> Result<Pair> {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = rcgen::CertificateParams::new(vec![host.to_owned()])?.self_signed(&key)?.pem();
        Ok(Pair { certificate, key: key.serialize_pem() })
    }

    /// Generates a pair for `host` that is valid from January 1 of one year to January 1 of another.
    pub fn valid_in(host: &str, years: std::ops::Range<i32>) -> Result<Pair> {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut parameters = rcgen::CertificateParams::new(vec![host.to_owned()])?;
        parameters.not_before = rcgen::date_time_ymd(years.start, 1, 1);
        parameters.not_after = rcgen::date_time_ymd(years.end, 1, 1);
        Ok(Pair { certificate: parameters.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    /// Returns a TLS Secret manifest with this certificate and `key`, which need not match it.
    pub fn secret(&self, namespace: &str, name: &str, key: &str) -> String {
        let block = |text: &str| text.trim_end().lines().map(|line| format!("    {line}\n")).collect::<String>();
        format!(
            "apiVersion: v1\nkind: Secret\ntype: kubernetes.io/tls\nmetadata: {{name: {name}, namespace: {namespace}}}\n\
             stringData:\n  tls.crt: |\n{}  tls.key: |\n{}",
            block(&self.certificate),
            block(key)
        )
    }
}

/// Returns a new certificate for `host` in PEM, and a TLS Secret manifest with it and its key.
pub fn tls_secret(namespace: &str, name: &str, host: &str) -> Result<(String, String)> {
    let pair = Pair::new(host)?;
    Ok((pair.certificate.clone(), pair.secret(namespace, name, &pair.key)))
}

/// Like [`ingress`], with TLS from a Secret.
pub fn ingress_tls(namespace: &str, name: &str, host: &str, service: &str, port: u16, secret: &str) -> String {
    let tls = format!("spec:\n  tls: [{{hosts: [{host}], secretName: {secret}}}]\n");
    ingress(namespace, name, host, service, port).replace("spec:\n", &tls)
}
