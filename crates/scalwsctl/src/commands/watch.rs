//! Starts the watch of `tail` or `top`.

use anyhow::Result;
use traffic_views::{Frame, Subject, WatchRequest};

use super::why;
use crate::cli::reference::Scope;
use crate::client::{Controller, Watch};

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
