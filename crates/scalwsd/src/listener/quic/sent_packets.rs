//! Counts the sent packets of which quinn keeps a record. Only the congestion controller can observe that.
//!
//! Packets that only acknowledge are not limited by the congestion window, so a client that acknowledges nothing could
//! make these records grow.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quinn_proto::congestion::{Controller, ControllerFactory, Cubic};
use quinn_proto::{Connection, RttEstimator};

/// The packet numbers of one connection. It is also the factory of the connection's controllers.
#[derive(Debug, Default)]
pub(super) struct SentPackets {
    last_sent: AtomicU64,
    last_acknowledged: AtomicU64,
}

/// CUBIC (RFC 9438), unchanged.
#[derive(Clone)]
struct ObservedCubic {
    cubic: Cubic,
    packets: Arc<SentPackets>,
}

impl SentPackets {
    /// Returns the numbers that the controller of `connection` updates.
    pub(super) fn of(connection: &Connection) -> Arc<SentPackets> {
        let controller = connection.congestion_state().clone_box().into_any().downcast::<ObservedCubic>();
        controller.map_or_default(|controller| controller.packets)
    }

    /// Returns the number of packets after the last acknowledged one. Earlier ones soon count as lost.
    pub(super) fn outstanding(&self) -> u64 {
        self.last_sent.load(Ordering::Relaxed).saturating_sub(self.last_acknowledged.load(Ordering::Relaxed))
    }
}

impl ControllerFactory for SentPackets {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        Box::new(ObservedCubic { cubic: Cubic::new(Arc::default(), now, current_mtu), packets: self })
    }
}

impl Controller for ObservedCubic {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        self.packets.last_sent.store(last_packet_number, Ordering::Relaxed);
        self.cubic.on_sent(now, bytes, last_packet_number);
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, app_limited: bool, largest_acknowledged: Option<u64>) {
        self.packets.last_acknowledged.store(largest_acknowledged.unwrap_or(0), Ordering::Relaxed);
        self.cubic.on_end_acks(now, in_flight, app_limited, largest_acknowledged);
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, app_limited: bool, rtt: &RttEstimator) {
        self.cubic.on_ack(now, sent, bytes, app_limited, rtt);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, is_persistent: bool, lost_bytes: u64) {
        self.cubic.on_congestion_event(now, sent, is_persistent, lost_bytes);
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.cubic.on_mtu_update(new_mtu);
    }

    fn window(&self) -> u64 {
        self.cubic.window()
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use quinn_proto::crypto::rustls::QuicClientConfig;
    use quinn_proto::{ClientConfig, Endpoint, TransportConfig};

    use super::*;

    #[test]
    fn the_packets_of_a_connection_are_outstanding_until_a_later_one_is_acknowledged() {
        let tls = QuicClientConfig::try_from(testkit::trust_all_client().with_no_client_auth()).unwrap();
        let mut transport = TransportConfig::default();
        transport.congestion_controller_factory(Arc::new(SentPackets::default()));
        let mut config = ClientConfig::new(Arc::new(tls));
        config.transport_config(Arc::new(transport));

        let mut now = Instant::now();
        let mut endpoint = Endpoint::new(Arc::default(), None, false, None);
        let (_, mut connection) = endpoint.connect(now, config, ([127, 0, 0, 1], 443).into(), "a.example").unwrap();
        let packets = SentPackets::of(&connection);
        while connection.stats().path.sent_packets < 5 {
            while connection.poll_transmit(now, 1, &mut Vec::new()).is_some() {}
            now = connection.poll_timeout().unwrap();
            connection.handle_timeout(now);
        }
        let last = connection.stats().path.sent_packets - 1;
        assert_eq!(packets.outstanding(), last);

        connection.congestion_state().clone_box().on_end_acks(now, 0, false, Some(last - 1));
        assert_eq!(packets.outstanding(), 1);
    }
}
