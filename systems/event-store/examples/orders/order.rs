//! The business rules of an order.
//!
//! This is the *aggregate*: it decides whether a command is allowed, and doesn't depend on the store.

use serde_json::{Value, json};

/// The state of an order, which follows from its events.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Order {
    /// `placed`, `paid` or `shipped`; empty before the first event.
    pub(crate) state: String,
    pub(crate) customer: String,
    pub(crate) cents: i64,
}

/// A request to change an order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Command {
    Place { customer: String, cents: i64 },
    Pay,
    Ship,
}

/// An event: its type and its data.
pub(crate) type Event = (&'static str, Value);

/// Upgrades an old `order-placed` event, whose price was in euros, to cents. Returns `None` for any other
/// event.
pub(crate) fn upcast(kind: &str, data: &Value) -> Option<Value> {
    if kind != "order-placed" {
        return None;
    }
    let euros = data["euros"].as_i64()?;
    Some(json!({ "customer": data["customer"], "cents": euros.saturating_mul(100) }))
}

impl Order {
    /// Validates a command against the order's state, and returns the event to append. Fails with the reason
    /// if the command is not allowed.
    pub(crate) fn decide(&self, command: &Command) -> Result<Event, String> {
        match (command, &self.state[..]) {
            (Command::Place { cents, .. }, "") if *cents <= 0 => Err("the price must be positive".to_owned()),
            (Command::Place { customer, cents }, "") => {
                Ok(("order-placed", json!({ "customer": customer, "cents": cents })))
            }
            (Command::Pay, "placed") => {
                Ok(("order-paid", json!({ "customer": self.customer, "cents": self.cents })))
            }
            (Command::Ship, "paid") => Ok(("order-shipped", json!({ "customer": self.customer }))),
            (_, "") => Err("there is no such order".to_owned()),
            (Command::Place { .. }, _) => Err("the order exists already".to_owned()),
            (_, state) => Err(format!("the order is {state}")),
        }
    }

    /// Applies an event of the order.
    pub(crate) fn apply(&mut self, kind: &str, data: &Value) {
        match kind {
            "order-placed" => {
                let customer = data["customer"].as_str().unwrap_or_default().to_owned();
                *self = Order {
                    state: "placed".to_owned(),
                    customer,
                    cents: data["cents"].as_i64().unwrap_or(0),
                };
            }
            "order-paid" => "paid".clone_into(&mut self.state),
            "order-shipped" => "shipped".clone_into(&mut self.state),
            _ => {}
        }
    }
}
