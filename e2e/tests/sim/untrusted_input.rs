//! These tests check that untrusted input can neither choose a file name nor remove a proxy header.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use agent::core::Effect;
use agent::volume::Volume;
use anyhow::{Result, bail, ensure};
use http::header::{CONNECTION, HOST};
use http::{HeaderMap, HeaderName, HeaderValue};
use proxy_api::Digest;
use push::Secret;
use scalwsd::protocol::headers::{RequestSource, prepare_request};
use scalwsd::protocol::validate::Authority;

const TEXTS: [&str; 9] = [
    "name",
    "../../outside",
    "../config.jsonl",
    "/absolute",
    "a/b/c",
    ".",
    "..",
    "name\nwith a line",
    "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n",
];

#[test]
fn a_secret_is_stored_under_its_digest_only() -> Result<()> {
    for text in TEXTS {
        let outer = tempfile::tempdir()?;
        let dir = outer.path().join("a/volume");
        std::fs::create_dir_all(&dir)?;
        let (mut volume, _) = Volume::open(&dir)?;
        let mut expected = files(outer.path())?;
        let digest = Digest::of(text.as_bytes());
        let effect = Effect::WriteKey { digest, bytes: Secret::new(text.as_bytes().to_vec()) };
        let written = volume.perform(&effect).is_some_and(|written| written.is_ok());
        expected.push(Path::new("a/volume/keys").join(digest.to_string()));
        expected.sort();
        let found = files(outer.path())?;
        ensure!(written && found == expected, "the secret {text:?} led to the files {found:?}");
    }
    Ok(())
}

/// Returns the sorted relative paths of all files under `top`.
fn files(top: &Path) -> Result<Vec<PathBuf>> {
    let all = e2e::secrets::files(top)?;
    let mut found =
        all.iter().map(|(path, _)| Ok(Path::new(path).strip_prefix(top)?.into())).collect::<Result<Vec<_>>>()?;
    found.sort();
    Ok(found)
}

#[test]
fn the_connection_header_cannot_remove_proxy_headers() -> Result<()> {
    let authority = Authority { written: "shop.example".to_owned(), host: "shop.example".to_owned() };
    let client: IpAddr = [192, 0, 2, 7].into();
    let options = scalwsd::protocol::headers::ForwardingOptions::default();
    let source = RequestSource::direct(router::Hop { address: client, https: true, port: 443 }, &authority, &options);
    let prepared = |mut headers: HeaderMap| {
        headers.insert(HOST, HeaderValue::from_static("shop.example"));
        prepare_request(&mut headers, &source, false);
        headers
    };
    let ours = prepared(HeaderMap::new());
    let names: Vec<HeaderName> = ours.keys().cloned().collect();
    ensure!(names.len() >= 9, "the proxy sets {names:?} only");
    let all = names.iter().map(HeaderName::as_str).collect::<Vec<_>>().join(", ");
    let lists = names.iter().map(|name| name.as_str().to_owned()).chain([all.clone(), all.to_ascii_uppercase()]);
    for list in lists {
        let mut headers = HeaderMap::new();
        headers.insert(CONNECTION, HeaderValue::from_str(&list)?);
        for name in names.iter().filter(|name| **name != HOST && name.as_str() != "x-request-id") {
            headers.insert(name, HeaderValue::from_static("forged"));
        }
        let sent = prepared(headers);
        for name in &names {
            let value = sent.get(name);
            // The request ID is random.
            if value.is_none() || (name.as_str() != "x-request-id" && value != ours.get(name)) {
                bail!("with Connection: {list} the upstream gets {name}: {value:?}");
            }
        }
    }
    Ok(())
}
