//! Writes and reads an entry of `faults` in `results.json`.
//!
//! Every engine writes the fault's name, targets and times. A real run adds the fault's parameters, such as a
//! clock's `skew`, and the evidence of its effect. Reading these additions never fails, so that a run still
//! opens if another release spelled them differently.

use nemesis::{Effect, Fault, Kind, Nodes, RequestFault, Time};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use crate::{InjectedFault, InterceptedRequest, Targets};

#[derive(Serialize, Deserialize)]
#[serde(expecting = "a fault")]
struct Keys {
    fault: String,
    targets: Targets,
    began: Time,
    effective: Time,
    heal_requested: Time,
    heal_effective: Time,
    took_effect: Option<bool>,
    text: String,
    /// An object with the keys that only a real run writes.
    #[serde(flatten)]
    additions: Value,
}

impl Serialize for InjectedFault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let keys = Keys {
            fault: self.name().to_owned(),
            targets: self.targets.clone(),
            began: self.began,
            effective: self.effective,
            heal_requested: self.heal_requested,
            heal_effective: self.heal_effective,
            took_effect: self.effect.as_ref().map(Effect::is_observed),
            text: self.to_string(),
            additions: additions(self),
        };
        keys.serialize(serializer)
    }
}

fn additions(injected: &InjectedFault) -> Value {
    let Some(effect) = &injected.effect else { return json!({}) };
    let mut keys = json!(injected.fault);
    if let Value::Object(parameters) = &mut keys {
        parameters.shift_remove("fault");
    }
    keys["ops"] = json!(injected.ops);
    keys["because"] = json!(effect.reason());
    // The documented key `bite` repeats `took_effect` and `because`.
    if injected.fault.kind().is_generic() {
        keys["bite"] = json!({ "bit": effect.is_observed(), "because": effect.reason() });
    }
    if let Some(request) = &injected.request {
        keys["request"] = json!(request);
    }
    keys
}

impl<'de> Deserialize<'de> for InjectedFault {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<InjectedFault, D::Error> {
        let keys = Keys::deserialize(deserializer)?;
        let additions = &keys.additions;
        let reason = additions["because"].as_str().or(additions["bite"]["because"].as_str());
        let effect = keys.took_effect.map(|took_effect| {
            let effect = if took_effect { Effect::Observed } else { Effect::NotObserved };
            effect(reason.unwrap_or_default().to_owned())
        });
        Ok(InjectedFault {
            fault: parse_fault(&keys),
            ops: additions["ops"].as_u64().unwrap_or_default(),
            request: InterceptedRequest::deserialize(&additions["request"]).ok(),
            targets: keys.targets,
            began: keys.began,
            effective: keys.effective,
            heal_requested: keys.heal_requested,
            heal_effective: keys.heal_effective,
            effect,
            description: Some(keys.text),
        })
    }
}

/// Returns the fault that the keys describe, or else a custom fault with the same name and nodes.
fn parse_fault(keys: &Keys) -> Fault {
    let name = keys.fault.as_str();
    let nodes = Nodes::deserialize(&keys.additions["nodes"]).unwrap_or_else(|_| keys.targets.nodes.clone());

    let mut parameters = keys.additions.clone();
    parameters["fault"] = json!(name);
    parameters["nodes"] = json!(nodes);
    if let Ok(generic) = Fault::deserialize(parameters) {
        return generic;
    }

    // The other faults store only their name and their nodes.
    let at_request = [RequestFault::LoseResponse, RequestFault::LoseRequest, RequestFault::DelayRequest];
    if let Some(kind) = at_request.into_iter().find(|kind| kind.name() == name) {
        Fault::Request { kind, nodes, hit: None }
    } else if name == Kind::Maintenance.name() {
        Fault::Maintenance { nodes, command: None }
    } else {
        Fault::Custom { name: name.to_owned(), nodes }
    }
}

/// Returns the values of the keys that a fault from an earlier release may lack.
pub(super) fn defaults(stored: &Value) -> Value {
    json!(Keys {
        fault: String::new(),
        targets: Targets::default(),
        began: Time::default(),
        effective: Time::default(),
        heal_requested: Time::default(),
        heal_effective: Time::default(),
        took_effect: stored["bite"]["bit"].as_bool(),
        text: String::new(),
        additions: json!({}),
    })
}
