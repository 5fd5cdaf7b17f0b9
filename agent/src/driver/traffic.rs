//! Fetches the samples of traffic that the controller asks for during a staged rollout.

use std::path::PathBuf;

use proxy_api::AdminClient;
use proxy_api::traffic::TrafficSample;
use tokio::sync::mpsc;

/// Makes one call at a time, on a connection of its own.
pub(super) struct Sampler {
    requests: mpsc::Sender<()>,
    pub(super) samples: mpsc::Receiver<TrafficSample>,
}

impl Sampler {
    pub(super) fn spawn(socket: PathBuf) -> Sampler {
        let (requests, mut queue) = mpsc::channel(1);
        let (results, samples) = mpsc::channel(1);
        tokio::spawn(async move {
            while queue.recv().await.is_some() {
                // The other client tasks log connection errors.
                if let Ok(sample) = async { AdminClient::connect(&socket).await?.sample_traffic().await }.await {
                    let _gone = results.send(sample).await;
                }
            }
        });
        Sampler { requests, samples }
    }

    /// Requests a sample, unless a request is already waiting.
    pub(super) fn request(&self) {
        let _full = self.requests.try_send(());
    }
}
