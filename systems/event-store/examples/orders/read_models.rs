//! The read models: the projections that serve queries.

use events::{Event, NewEvent};
use projections::{Changes, Codes, Projection};
use serde_json::{Value, json};

use super::order::{self, Order};

/// The definitions of all projections.
pub(crate) const DEFINITIONS: [&str; 3] = [
    // The state of each order, keyed by stream. Commands load this state instead of replaying all of the
    // order's events.
    "name = 'orders'\ncode = 'orders-1'",
    // The number and total value of each customer's paid orders.
    "name = 'customers'
[[rule]]
type = 'order-paid'
key = 'data.customer'
count = 'orders'
sum.cents = 'data.cents'",
    // Emits a `mail-due` event for each shipped order. A mailer can subscribe to these events.
    "name = 'order-mails'
[[rule]]
type = 'order-shipped'
emit.type = 'mail-due'
emit.data.to = 'data.customer'
emit.data.order = 'stream'",
];

/// Registers the projections that are written in Rust, under the names that a definition's `code` refers to.
pub(crate) fn codes() -> Codes {
    Codes::default().with("orders-1", Orders)
}

/// The projection that keeps the current state of each order.
struct Orders;

impl Projection for Orders {
    fn apply(&self, event: &Event, changes: &mut Changes<'_>) -> Result<(), String> {
        let stream = String::from_utf8_lossy(&event.stream);
        let kind = String::from_utf8_lossy(&event.sent.kind);
        // Skip other streams, and system events such as the tombstone of a deleted stream.
        if !stream.starts_with("order-") || !kind.starts_with("order-") {
            return Ok(());
        }
        let data = serde_json::from_slice(&event.sent.data).map_err(|why| why.to_string())?;
        let mut order = Order::default();
        if let Some(record) = changes.get(&stream) {
            order = read(&json!(record));
        }
        order.apply(&kind, &data);
        changes.set(&*stream, "state", order.state);
        changes.set(&*stream, "customer", order.customer);
        changes.set(&*stream, "cents", order.cents);
        changes.set(&*stream, "revision", event.revision);
        Ok(())
    }

    fn upcast(&self, event: &Event) -> Result<Option<Event>, String> {
        if event.sent.kind != "order-placed" {
            return Ok(None);
        }
        let data = serde_json::from_slice(&event.sent.data).map_err(|why| why.to_string())?;
        Ok(order::upcast("order-placed", &data).map(|data| {
            let sent = NewEvent { data: data.to_string().into(), ..event.sent.clone() };
            Event { sent, ..event.clone() }
        }))
    }
}

/// Converts a record of the `orders` projection to an [`Order`].
pub(crate) fn read(record: &Value) -> Order {
    let text = |field: &str| record[field].as_str().unwrap_or_default().to_owned();
    Order { state: text("state"), customer: text("customer"), cents: record["cents"].as_i64().unwrap_or(0) }
}
