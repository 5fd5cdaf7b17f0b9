//! The Gateway API input selects its objects and reports that they are not served yet. It never imports `ingress`.

mod class;
mod status;

pub(crate) use class::fleet_of;
pub(crate) use status::draft;
