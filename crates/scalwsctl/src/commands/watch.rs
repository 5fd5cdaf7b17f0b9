//! Parses the scope and starts the watch of `tail` or `top`.

use anyhow::Result;
use traffic_views::{Frame, Subject, WatchRequest};

use super::why;
use crate::cli::reference::Scope;
use crate::client::{Controller, Target, Watch};
use crate::output::print_error;

/// Parses OBJECT and the value of `-n`. If they name nothing that has requests, prints an error and returns `None`.
pub(super) fn scope(object: &[String], namespace: Option<&str>, target: &Target) -> Option<Scope> {
    Scope::with_requests(object, namespace, target.default_namespace()).inspect_err(|error| print_error(error)).ok()
}

/// Returns the watch and its first frame. If the object does not exist, prints an error and returns `None`.
pub(super) async fn start(controller: Controller, scope: &Scope, subject: Subject) -> Result<Option<(Watch, Frame)>> {
    let mut controller = controller.or_tenant(Some(&scope.namespace));
    // The watch of a misspelled object would look like an object without requests.
    if let Some(object) = &scope.object
        && why::fetch(&mut controller, object).await?.is_none()
    {
        return Ok(None);
    }

    let request =
        WatchRequest { namespace: scope.namespace.clone(), object: scope.object.clone(), subject, after: None };
    Ok(Some(Watch::start(controller, request).await?))
}
