//! Runs the `topic` workload on an event store. Each log is a stream, each message is an event, and a
//! message's offset is the event's revision.

use std::collections::BTreeMap;

use checker::events::{Expected, Ret};
use history::{Completion, Invocation, Key};
use serde_json::{Value, json};
use tokio::time::timeout;
use wire::event_store::client::streams::read_req::{options, stream_options};

use super::{Client, OpOutcome, append, error_message, read};
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::ClientError;

/// The maximum number of events that a poll returns.
const MAX_POLLED: u64 = 500;

/// The revision that a client polls next, by stream.
pub(super) type Positions = BTreeMap<Key, u64>;

impl Client {
    /// Executes a `send`, `poll` or `assign`.
    pub(super) async fn execute_topic_op(
        &mut self,
        stream: &Key,
        Invocation { f, value }: &Invocation,
        pending: &mut PendingOp,
    ) -> Result<(), ClientError> {
        let limit = pending.timeout;
        let late = || format!("no response within {limit:?}");
        let heard = match f.as_str() {
            "send" => {
                let message = value.as_u64().expect("the workload sends numbers");
                match timeout(limit, self.append(append(stream, Expected::Any, &[message]))).await {
                    Ok(Ok(OpOutcome::Answer(Ret::Appended { revision, .. }))) => {
                        OpOutcome::Answer((value.clone(), Some(json!({ "offset": revision }))))
                    }
                    Ok(Ok(OpOutcome::Answer(_))) => OpOutcome::Failed("wrong expected version".to_owned()),
                    Ok(Ok(OpOutcome::Failed(why))) => OpOutcome::Failed(why),
                    Ok(Ok(OpOutcome::Indeterminate(why))) => OpOutcome::Indeterminate(why),
                    Ok(Err(invalid)) => return Err(invalid.into()),
                    Err(_elapsed) => OpOutcome::Indeterminate(late()),
                }
            }
            "assign" => {
                self.positions.insert(stream.clone(), value["from"].as_u64().unwrap_or(0));
                OpOutcome::Answer((Value::Null, None))
            }
            _ => {
                let mut request = read(stream, None);
                let wanted = request.options.as_mut().expect("a read has options");
                wanted.count_option = Some(options::CountOption::Count(MAX_POLLED));
                if let Some(options::StreamOption::Stream(from)) = &mut wanted.stream_option {
                    let position = self.positions.get(stream).copied().unwrap_or(0);
                    from.revision_option = Some(stream_options::RevisionOption::Revision(position));
                }
                match timeout(limit, self.read(stream, request)).await {
                    Ok(Ok(events)) => {
                        let events = events?;
                        self.positions.extend(events.last().map(|last| (stream.clone(), last.revision + 1)));
                        OpOutcome::Answer((
                            events.iter().map(|event| json!([event.revision, event.event])).collect(),
                            None,
                        ))
                    }
                    Ok(Err(status)) => OpOutcome::Failed(error_message(&status)),
                    Err(_elapsed) => OpOutcome::Failed(late()),
                }
            }
        };
        match heard {
            OpOutcome::Answer((value, result)) => pending.record_completion(&Completion { value, result })?,
            OpOutcome::Failed(why) => pending.failed(why),
            OpOutcome::Indeterminate(why) => pending.unknown(why),
        }
        Ok(())
    }
}
