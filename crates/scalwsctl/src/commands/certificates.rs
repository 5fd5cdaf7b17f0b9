//! Renders tables of certificate expiry and of hosts that lack a certificate.

use std::collections::BTreeSet;

use status::{CertificateStatus, Expiry, ObjectStatus};

use super::columns::{self, Tone, cell, toned};
use crate::output::Paint;

/// Renders each non-empty table, preceded by a blank line.
pub(super) fn render(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    let tables = [in_use(objects, wide, paint), candidates(objects, wide, paint)];
    tables.iter().filter(|table| !table.is_empty()).flat_map(|table| ["\n", table]).collect()
}

/// Renders the certificates in order of expiry.
fn in_use(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    let mut all = Vec::from_iter(objects.iter().flat_map(|object| &object.certificates).collect::<BTreeSet<_>>());
    let rest = columns::shorten(&mut all, wide, |certificate| certificate.state == Expiry::Valid);
    let row = |certificate: &CertificateStatus| {
        let tone: Tone = match certificate.state {
            Expiry::Valid => Paint::good,
            Expiry::Expiring => Paint::fair,
            Expiry::Expired => Paint::bad,
        };
        [cell(&certificate.secret), cell(&certificate.not_after), toned(certificate.state.as_str(), tone)]
    };
    columns::render(["CERTIFICATE", "ENDS", "STATE"], &all.into_iter().map(row).collect::<Vec<_>>(), paint) + &rest
}

fn candidates(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    let all: BTreeSet<_> = objects.iter().flat_map(|object| &object.issuance_candidates).collect();
    let mut rows: Vec<_> = all.into_iter().map(|candidate| [cell(&candidate.host), cell(&candidate.secret)]).collect();
    let rest = columns::shorten(&mut rows, wide, |_| false);
    columns::render(["CANDIDATE FOR ISSUANCE", "MISSING SECRET"], &rows, paint) + &rest
}
