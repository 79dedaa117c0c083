//! Executes the transfers and balance queries that test `event-store`'s projections.

use std::sync::Arc;
use std::time::Duration;

use checker::projection::{ALL, Op, Ret, Transfer};
use history::Key;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use wire::event_store::client::streams::read_resp::{Content, RecordedEvent};
use wire::read_models::queries_client::QueriesClient;
use wire::read_models::{CreateRequest, GetRequest, ReplaceRequest, Wanted};
use workload::store::InvalidResponse;

use super::{Client, OpOutcome, READ_ALL_TIMEOUT, append_of, error_message, read};
use crate::clients::grpc::{CREATE, REPLACE};
use crate::settings::options::Reads;

/// The name of the projection under test, which computes account balances from transfers.
const NAME: &str = "balances";
const DEFINITION: &str = r#"name = "balances"
emit_from = "start"

[[rule]]
type = "transferred"
key = "data.from"
sum.balance = "-data.amount"
emit.type = "receipt"
emit.data.transfer = "position"

[[rule]]
type = "transferred"
key = "data.to"
sum.balance = "data.amount"
"#;

/// How long to wait for the projection to emit a receipt event for every transfer.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Each client replaces the projection with an equivalent version after this many queries.
const REPLACED_EVERY: u64 = 100;

/// The gRPC clients for the projection services.
pub(super) struct ReadModels {
    channel: Channel,
    client: QueriesClient<Channel>,
    /// The number of queries so far. The client creates the projection before the first one.
    queries: u64,
    reads: Reads,
}

impl ReadModels {
    pub(super) fn new(channel: Channel, reads: Reads) -> ReadModels {
        ReadModels { client: QueriesClient::new(channel.clone()), channel, queries: 0, reads }
    }

    /// Returns an account's JSON record, if any, and the position that the projection has reached.
    async fn balance(&mut self, account: &Key, after: Option<u64>) -> Result<(Option<String>, u64), Status> {
        if self.queries == 0 {
            match CREATE.call(&self.channel, CreateRequest { definition: DEFINITION.to_owned() }).await {
                // Ignore `AlreadyExists`. It means that another client has created the projection and changed
                // its definition since.
                Err(status) if status.code() == Code::AlreadyExists => {}
                created => drop(created?),
            }
        }
        self.queries += 1;
        if self.queries.is_multiple_of(REPLACED_EVERY) {
            self.replace();
        }
        let (projection, key) = (NAME.to_owned(), account.as_str().to_owned());
        let state = Some(Wanted { projection, after: after.unwrap_or(0), as_of: None });
        let mut request = Request::new(GetRequest { state, key });
        if self.reads == Reads::Local {
            request.metadata_mut().insert("requires-leader", MetadataValue::from_static("false"));
        }
        let found = self.client.get(request).await?.into_inner();
        Ok((found.record, found.state.unwrap_or_default().position))
    }
}

impl ReadModels {
    /// Replaces the projection with an equivalent new version in the background. Queries continue meanwhile,
    /// and each transfer must still get exactly one receipt.
    fn replace(&self) {
        let definition = format!("{}# {}", DEFINITION.replace("emit_from = \"start\"\n", ""), self.queries);
        let channel = self.channel.clone();
        // Ignore the result, because an interrupted replacement must be harmless too.
        tokio::spawn(async move {
            REPLACE.call(&channel, ReplaceRequest { definition, version: None }).await.is_ok()
        });
    }
}

fn invalid(what: impl Into<String>) -> InvalidResponse {
    InvalidResponse(what.into())
}

impl Client {
    /// Executes an op of the `projection` workload.
    pub(super) async fn transfer_or_query(
        &mut self,
        key: &Key,
        op: &Op,
        limit: Duration,
    ) -> Result<OpOutcome<Ret>, InvalidResponse> {
        match op {
            Op::Transfer(transfer) => self.transfer(key, transfer, limit).await,
            Op::Query { .. } if key.as_str() == ALL => {
                match timeout(READ_ALL_TIMEOUT, self.transfers()).await {
                    Ok(Ok(all)) => Ok(OpOutcome::Answer(Ret::Transfers(Arc::new(all?)))),
                    Ok(Err(status)) => Ok(OpOutcome::Failed(error_message(&status))),
                    Err(_elapsed) => {
                        Ok(OpOutcome::Failed(format!("no response within {READ_ALL_TIMEOUT:?}")))
                    }
                }
            }
            Op::Query { after } => match timeout(limit, self.read_models.balance(key, *after)).await {
                Ok(Ok((record, position))) => {
                    let record = record.map(|text| serde_json::from_str::<Value>(&text)).transpose();
                    let record = record.map_err(|why| invalid(why.to_string()))?;
                    // Treat a missing record as a zero balance, because an account gets its record with its
                    // first transfer.
                    let balance = record.map_or(Some(0), |record| record["balance"].as_i64());
                    let balance = balance.ok_or_else(|| invalid("a record without a balance"))?;
                    Ok(OpOutcome::Answer(Ret::Balance { balance, position }))
                }
                Ok(Err(status)) => Ok(OpOutcome::Failed(error_message(&status))),
                Err(_elapsed) => Ok(OpOutcome::Failed(format!("no response within {limit:?}"))),
            },
        }
    }

    async fn transfer(
        &mut self,
        stream: &Key,
        transfer: &Transfer,
        limit: Duration,
    ) -> Result<OpOutcome<Ret>, InvalidResponse> {
        use checker::events::{Expected, Ret as Event};
        let Transfer { event, from, to, amount } = transfer;
        let data = json!({ "from": from, "to": to, "amount": amount }).to_string();
        let request = append_of("transferred", stream, Expected::Any, vec![(*event, data)]);
        let heard = match timeout(limit, self.append(request)).await {
            Ok(heard) => heard?,
            Err(_elapsed) => OpOutcome::Indeterminate(format!("no response within {limit:?}")),
        };
        match heard {
            OpOutcome::Answer(Event::Appended { position, .. }) => {
                Ok(OpOutcome::Answer(Ret::Appended { position }))
            }
            OpOutcome::Answer(_) => Err(invalid("an unconditional append was rejected")),
            OpOutcome::Failed(why) => Ok(OpOutcome::Failed(why)),
            OpOutcome::Indeterminate(why) => Ok(OpOutcome::Indeterminate(why)),
        }
    }

    /// Waits until the projection has emitted a receipt event for every transfer. Returns the transfers with
    /// their log positions, in order.
    async fn transfers(&mut self) -> Result<Result<Vec<(u64, Transfer)>, InvalidResponse>, Status> {
        let end = Instant::now() + RECEIPT_TIMEOUT;
        loop {
            match self.transfers_and_receipts().await? {
                Ok((all, missing)) if missing.is_none() => return Ok(Ok(all)),
                Ok((_, Some(position))) if Instant::now() > end => {
                    return Ok(Err(invalid(format!("no receipt for the transfer at position {position}"))));
                }
                Ok(_) => sleep(Duration::from_millis(50)).await,
                Err(why) => return Ok(Err(why)),
            }
        }
    }

    /// Reads all transfers, and checks that their receipts appear in the same order.
    async fn transfers_and_receipts(&mut self) -> Result<Result<Receipts, InvalidResponse>, Status> {
        let request = Request::new(read(&Key::new(ALL), None));
        let mut messages = self.streams.read(request).await?.into_inner();
        let (mut all, mut receipts): (Vec<(u64, Transfer)>, _) = (Vec::new(), 0);
        while let Some(message) = messages.message().await? {
            let Some(Content::Event(event)) = message.content else { continue };
            if let Some(receipt) = event.event.as_ref().filter(|event| is_receipt(event)) {
                let data: Value = serde_json::from_slice(&receipt.data).unwrap_or_default();
                let expected = all.get(receipts).map(|(position, _)| *position);
                if data["transfer"].as_u64() != expected {
                    let position = receipt.commit_position;
                    let why = format!("receipt {data} at position {position}, where {expected:?} was due");
                    return Ok(Err(invalid(why)));
                }
                receipts += 1;
                continue;
            }
            match event.event.and_then(transferred) {
                Some(transfer) => all.push(transfer),
                None => return Ok(Err(invalid("an event that no client appended"))),
            }
        }
        let missing = all.get(receipts).map(|(position, _)| *position);
        Ok(Ok((all, missing)))
    }
}

/// All transfers with their log positions, and the position of the first transfer that has no receipt.
type Receipts = (Vec<(u64, Transfer)>, Option<u64>);

/// True if this event is a receipt, which the `balances` projection emits for each transfer.
fn is_receipt(recorded: &RecordedEvent) -> bool {
    let stream = recorded.stream_identifier.as_ref().map(|stream| &stream.stream_name[..]);
    stream.is_some_and(|stream| stream.starts_with(b"emitted-balances-"))
}

fn transferred(recorded: RecordedEvent) -> Option<(u64, Transfer)> {
    let data: Value = serde_json::from_slice(&recorded.data).ok()?;
    let position = recorded.commit_position;
    let event = super::seen(recorded, false)?.event;
    let account = |name: &str| data[name].as_str().map(Key::new);
    let amount = data["amount"].as_u64().and_then(|amount| u32::try_from(amount).ok());
    Some((position, Transfer { event, from: account("from")?, to: account("to")?, amount: amount? }))
}
