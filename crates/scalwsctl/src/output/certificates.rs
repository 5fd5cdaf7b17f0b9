//! Renders tables of certificate expiry and of hosts that lack a certificate.

use std::collections::BTreeSet;

use status::{CertificateStatus, Expiry, ObjectStatus};

use super::Paint;
use super::columns::{self, Style, cell, styled};

/// Renders each non-empty table, preceded by a blank line.
pub(crate) fn render(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    let tables = [in_use(objects, wide, paint), candidates(objects, wide, paint)];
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

fn candidates(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    let all: BTreeSet<_> = objects.iter().flat_map(|object| &object.issuance_candidates).collect();
    let mut rows: Vec<_> = all.into_iter().map(|candidate| [cell(&candidate.host), cell(&candidate.secret)]).collect();
    let rest = columns::truncate(&mut rows, wide, |_| false);
    columns::render(["CANDIDATE FOR ISSUANCE", "MISSING SECRET"], &rows, paint) + &rest
}
