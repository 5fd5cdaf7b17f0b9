//! Caps the orders of each namespace, so that one tenant cannot use up the orders of the fleet's account. Times are Unix seconds.

use std::collections::HashMap;

/// The period over which orders are counted.
const WINDOW: i64 = 3_600;

/// How far the clocks of replicas may differ. A time beyond this was recorded by a wrong clock.
pub(super) const SKEW_MAX: i64 = 300;

/// The times of the recent orders of each namespace.
#[derive(Debug)]
pub(super) struct Quota {
    limit: usize,
    orders: HashMap<String, Vec<i64>>,
}

/// Returns whether an order still counts.
pub(super) fn is_recent(time: i64, now: i64) -> bool {
    time > now - WINDOW && time <= now + SKEW_MAX
}

impl Quota {
    pub(super) fn new(limit: usize) -> Quota {
        Quota { limit, orders: HashMap::new() }
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    /// Counts the orders of an earlier leader.
    pub(super) fn restore(&mut self, namespace: &str, times: &[i64]) {
        self.orders.entry(namespace.to_owned()).or_default().extend(times);
    }

    /// Counts an order, or returns when the next is allowed.
    pub(super) fn take(&mut self, namespace: &str, now: i64) -> Result<(), i64> {
        self.orders.retain(|_, times| {
            times.retain(|time| is_recent(*time, now));
            !times.is_empty()
        });
        let times = self.orders.entry(namespace.to_owned()).or_default();
        if times.len() < self.limit {
            times.push(now);
            return Ok(());
        }
        times.sort_unstable();
        Err(times.get(times.len() - self.limit).map_or(now, |time| *time).saturating_add(WINDOW))
    }

    /// Forgets an order that did not reach the CA.
    pub(super) fn refund(&mut self, namespace: &str, time: i64) {
        if let Some(times) = self.orders.get_mut(namespace)
            && let Some(index) = times.iter().position(|other| *other == time)
        {
            times.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_at_its_cap_waits_for_its_oldest_order_and_delays_no_other() {
        let mut quota = Quota::new(2);
        quota.restore("a", &[10]);
        assert_eq!([quota.take("a", 20), quota.take("a", 30), quota.take("b", 30)], [Ok(()), Err(3_610), Ok(())]);
        assert_eq!([quota.take("a", 3_610), quota.take("a", 3_611)], [Ok(()), Err(3_620)]);
        quota.refund("a", 3_610);
        assert_eq!(quota.take("a", 3_612), Ok(()));
    }

    #[test]
    fn a_lowered_cap_waits_until_enough_orders_have_expired_but_not_for_those_of_a_wrong_clock() {
        let mut quota = Quota::new(1);
        quota.restore("a", &[30, 10, 20, 1_000_000]);
        assert_eq!(quota.take("a", 40), Err(3_630));
    }
}
