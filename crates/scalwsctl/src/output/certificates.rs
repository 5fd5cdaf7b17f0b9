//! Renders tables of certificate expiry and of the ACME state of hosts.

use std::collections::BTreeSet;

use status::{AcmeState, AcmeStatus, CertificateStatus, Expiry, ObjectStatus};

use super::Paint;
use super::columns::{self, Style, cell, styled};

/// Renders each non-empty table, preceded by a blank line.
pub(crate) fn render(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    let tables = [in_use(objects, wide, paint), acme(objects, wide, paint)];
    tables.iter().filter(|table| !table.is_empty()).flat_map(|table| ["\n", table]).collect()
}

/// Renders the certificates in order of expiry.
fn in_use(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    let mut all = Vec::from_iter(objects.iter().flat_map(|object| &object.certificates).collect::<BTreeSet<_>>());
    let rest = columns::truncate(&mut all, wide, |certificate| certificate.state == Expiry::Valid);
    let row = |certificate: &CertificateStatus| {
        let style: Style = match certificate.state {
            Expiry::Valid => Paint::good,
            Expiry::Expiring => Paint::warn,
            Expiry::Expired => Paint::bad,
        };
        [cell(&certificate.secret), cell(&certificate.not_after), styled(certificate.state.as_str(), style)]
    };
    columns::render(["CERTIFICATE", "EXPIRES", "STATE"], &all.into_iter().map(row).collect::<Vec<_>>(), paint) + &rest
}

/// Renders each host once: failures first, then open orders, then issued certificates.
fn acme(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    let is_issued = |it: &&AcmeStatus| it.state == AcmeState::Issued;
    let mut all: Vec<&AcmeStatus> = objects.iter().flat_map(|object| &object.acme).collect();
    all.sort_by_key(|it| (!it.state.is_warning(), is_issued(it), &it.host, &it.message));
    all.dedup();
    let rest = columns::truncate(&mut all, wide, is_issued);
    let row = |it: &AcmeStatus| {
        let style: Style = match it.state {
            AcmeState::Issued => Paint::good,
            state if state.is_warning() => Paint::bad,
            _ => Paint::warn,
        };
        [cell(&it.host), styled(it.state.as_str(), style), cell(&it.message)]
    };
    columns::render(["ACME HOST", "STATE", "DETAIL"], &all.into_iter().map(row).collect::<Vec<_>>(), paint) + &rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_acme_host_is_listed_once_with_failures_first_and_the_error_sanitized() {
        let host = |host, state, message| json!({ "host": host, "state": state, "message": message });
        let objects = json!([
            { "acme": [host("a.test", "issued", "valid"), host("b.test", "ordering", "validating")] },
            { "acme": [host("a.test", "issued", "valid"), host("c.test", "failed", "no\x1b[2J\nd.test issued")] },
        ]);
        let wanted = "
ACME HOST  STATE     DETAIL
c.test     failed    no\u{fffd}[2J\u{fffd}d.test issued
b.test     ordering  validating
a.test     issued    valid
";
        assert_eq!(render(&serde_json::from_value::<Vec<_>>(objects).unwrap(), false, Paint::plain()), wanted);
    }
}
