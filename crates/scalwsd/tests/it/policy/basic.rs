//! Passwords. The hashes were made by `openssl passwd`, crypt(3) and Python's hashlib.

use proxy_api::admin::codes;
use serde_json::json;

use super::{ALI, Guarded, login};
use crate::fixture::policy;

#[tokio::test]
async fn every_kind_of_hash_passes_with_its_password_and_with_no_other() {
    let mut guarded = Guarded::new().await;
    for (hash, password) in [
        ("$2a$04$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy", "open sesame"),
        ("$2b$04$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy", "open sesame"),
        ("$2y$05$abcdefghijklmnopqrstuupx2xBUC4954936wVIjyyPHmUBFu0wCW", "open sesame"),
        ("$apr1$saltsalt$HIDXe7D36X22w1CH4M1cQ.", "open sesame"),
        ("$apr1$a$lsAcX0kKaMIVmrCtUuk5b0", ""),
        ("$apr1$abc$tLWd.c/34Rsoiri04ZE1I.", "a password: longer than two digests, with ü"),
        ("$1$saltsalt$Yo6tRKYGO/jWyb1etwHDS/", "open sesame"),
        ("{SHA}W8r/fyL/UzygmbNAjq2HbA67qac=", "open sesame"),
        ("{SSHA}hN5uxFJUEWCPg56kk42tnVCdJ61zYWx0", "open sesame"),
        ("$5$saltsalt$yrhPKxCqiWcCE9h0g86j6Ugz7SDFdFm.BjU.d8RaQnC", "open sesame"),
        ("$5$rounds=1000$salt$fn6nUx.sE0fgz/VX03yrwL05pkenQ/0yTOmQ37f3fd4", "open sesame"),
        (
            "$6$saltsalt$e/5XKibXPLqVcfjpD.ouauaJrAOL5V0uo80Lt7n7EbRdRiCx3HbQ90yjOHr.G0T.mx79PEMRy8nmtr0qSYhQp1",
            "open sesame",
        ),
    ] {
        let users = guarded.fixture.write_key(&format!("# users\r\n\r\nali:{hash}\r\nbob:{hash}:a comment\nno colon"));
        guarded.set_policy(json!({"basic": {"users": users}})).await;
        for (name, more, expected) in
            [("ali", "", 200), ("ali", "", 200), ("ali", "x", 401), ("bob", "", 200), ("Ali", "", 401)]
        {
            let reply = guarded.get(&[&login(&format!("{name}:{password}{more}"))]).await;
            assert_eq!(reply.status, expected, "{name} with {password}{more} against {hash}");
        }
    }
}

#[tokio::test]
async fn a_hash_that_is_unknown_cut_or_commented_out_never_passes() {
    let mut guarded = Guarded::new().await;
    let unknown = ["", "open sesame", "{PLAIN}open sesame", "ab/G8gtZdMwak"];
    for hash in unknown.into_iter().chain(["{SHA}", "$apr1$saltsalt$", "$5$saltsalt$", "$5$saltsalt$yrhP", "$2y$05$"]) {
        let users = guarded.fixture.write_key(&format!("#{ALI}\nali:{hash}\n{ALI}"));
        guarded.set_policy(json!({"basic": {"users": users}})).await;
        for shown in ["ali:open sesame", "#ali:open sesame", &format!("ali:{hash}")] {
            assert_eq!(guarded.get(&[&login(shown)]).await.status, 401, "{shown} against {hash}");
        }
    }
}

#[tokio::test]
async fn whatever_is_not_one_login_of_bearable_length_gets_the_challenge() {
    let mut guarded = Guarded::new().await;
    // bcrypt reads 72 bytes, so each longer run of this letter is right.
    let users = guarded.fixture.write_key(&format!("{ALI}\nlong:{}", bcrypt::hash("a".repeat(72), 4).unwrap()));
    guarded.set_policy(json!({"basic": {"users": users, "realm": r#"a "cave" \"#}})).await;
    let (right, long) = (login("ali:open sesame"), |bytes| login(&format!("long:{}", "a".repeat(bytes))));
    for header in [right.replace("Basic", "bASIC "), long(256)] {
        assert_eq!(guarded.get(&[&header]).await.status, 200, "{header}");
    }
    let (bearer, twice) = (right.replace("Basic", "Bearer"), format!("{right}\r\n{right}"));
    for header in
        ["X: none", "Authorization: Basic", "Authorization: Basic !", &login("ali"), &bearer, &twice, &long(257)]
    {
        let reply = guarded.get(&[header]).await;
        assert_eq!(
            (reply.status, reply.header("www-authenticate")),
            (401, Some(r#"Basic realm="a \"cave\" \\""#)),
            "{header}"
        );
    }
    assert_eq!(guarded.denied("basic"), 7);
}

#[tokio::test]
async fn a_login_ends_with_its_file_and_a_missing_file_closes_the_route() {
    let mut guarded = Guarded::new().await;
    let right = login("ali:open sesame");
    for (file, expected) in [(ALI, 200), ("ali:$apr1$a$lsAcX0kKaMIVmrCtUuk5b0", 401), ("", 401), (ALI, 200)] {
        guarded.set_policy(json!({"basic": {"users": guarded.fixture.write_key(file)}})).await;
        assert_eq!(guarded.get(&[&right]).await.status, expected, "{file}");
    }
    let missing = json!({"basic": {"users": proxy_api::Digest::of(b"never written").to_string()}});
    assert_eq!(guarded.fixture.commit([policy("p", &missing)]).await.not_live[0].code, codes::KEY_MISSING);
    assert_eq!(guarded.get(&[&right]).await.status, 503);
}
