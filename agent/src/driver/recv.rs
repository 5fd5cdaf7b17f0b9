//! Waits for whatever the stream to a controller has to say.

use push::agent_session as session;

use super::Stream;

/// What a stream has to say.
pub(super) enum Heard {
    Message(session::Input),
    /// It takes a message that waits.
    Room,
    End,
}

/// Waits for ever when there is no stream.
pub(super) async fn hear(stream: &mut Option<Stream>) -> Heard {
    let Some(stream) = stream else { return std::future::pending().await };
    let waits = !stream.outbox.is_empty();
    tokio::select! {
        message = stream.link.receive.message() => match message {
            Ok(Some(message)) => Heard::Message(session::Input::Received(message)),
            Ok(None) => Heard::End,
            Err(status) => {
                tracing::info!(error = status.message(), repeats = !stream.served, "the stream broke");
                Heard::End
            }
        },
        // The permit is given back at once: there is one sender only.
        permit = stream.link.send.reserve(), if waits => match permit {
            Ok(_) => Heard::Room,
            Err(_) => Heard::End,
        },
    }
}
