//! Translates each workload's ops into SQL statements, and executes them.

use history::{Completion, Invocation};
use serde_json::{Value, json};
use workload::sql::{Table, Terms};
use workload::store::InvalidResponse;

use super::dialect::{Upsert, quoted};
use super::lists::{self, Reads, Style, key_of};
use super::session::{QueryResponse, StatementError};
use super::shared::Shared;
use super::tables::Tables;
use super::transaction::{Stop, Transaction};

type OpResult = Result<Completion, Stop>;

/// Executes an op on the table that `terms` selects.
pub(super) async fn execute(
    on: &mut Transaction<'_>,
    terms: &Terms,
    key: &str,
    invocation: &Invocation,
    shared: &Shared,
) -> OpResult {
    let tables = &shared.tables;
    match (terms.table, &*invocation.f) {
        (Table::Registers, _) => register(on, &tables.registers, key, invocation).await,
        (Table::Lists, _) => transaction(on, invocation, shared, terms.stays_open).await,
        (Table::Counters, "read") => {
            let value = one(&on.run(&select(&tables.counters, key)).await?)?;
            read(value.unwrap_or(0).into())
        }
        (Table::Counters, _) => {
            let number = &invocation.value;
            let changed = format!("{}.value + {number}", tables.counters);
            on.alone(&upsert(on, &tables.counters, key, &number.to_string(), &changed)).await?;
            done(invocation, true)
        }
        (Table::Sets, "read") => {
            let sql =
                format!("SELECT element FROM {} WHERE id = {} ORDER BY element", tables.sets, quoted(key));
            read(numbers(&on.run(&sql).await?)?.into_iter().map(|row| row[0]).collect())
        }
        (Table::Sets, _) => {
            on.alone(&format!("INSERT INTO {} VALUES ({}, {})", tables.sets, quoted(key), invocation.value))
                .await?;
            done(invocation, true)
        }
        (Table::Ids, _) => {
            let response = on.alone(&on.dialect.new_id(&tables.ids)).await?;
            match response.generated_id {
                Some(id) => read(id.into()),
                None => read(one(&response)?.into()),
            }
        }
        (Table::Accounts(bank), "read") => {
            let mut balances = vec![i64::from(bank.opening); bank.accounts.into()];
            for (account, balance) in accounts(on, &tables.accounts, key).await? {
                *usize::try_from(account)
                    .ok()
                    .and_then(|account| balances.get_mut(account))
                    .ok_or_else(|| wrong("an account that does not exist"))? = balance;
            }
            read(balances.into())
        }
        (Table::Accounts(bank), _) => {
            let [from, to, amount] =
                ["from", "to", "amount"].map(|name| invocation.value[name].as_i64().unwrap_or(0));
            on.begin().await?;
            let known = accounts(on, &tables.accounts, key).await?;
            let balance = |account| {
                known.iter().find(|row| row.0 == account).map_or(i64::from(bank.opening), |row| row.1)
            };
            let moves = bank.overdraft || balance(from) >= amount;
            if moves && from != to {
                for (account, balance) in [(from, balance(from) - amount), (to, balance(to) + amount)] {
                    let row = format!("{}, {account}", quoted(key));
                    let balance = balance.to_string();
                    let upsert = Upsert {
                        table: &tables.accounts,
                        key: "id, account",
                        row: &row,
                        new: &balance,
                        changed: &balance,
                    };
                    on.run(&on.dialect.upsert(&upsert)).await?;
                }
            }
            on.commit().await?;
            done(invocation, moves)
        }
        (Table::Locks { expiry_ms, fencing }, _) => {
            lock(on, tables, key, invocation, expiry_ms, fencing).await
        }
    }
}

async fn register(on: &mut Transaction<'_>, table: &str, key: &str, invocation: &Invocation) -> OpResult {
    match &*invocation.f {
        "read" => read(one(&on.run(&select(table, key)).await?)?.into()),
        "cas" => {
            let from = &invocation.value[0];
            let to = &invocation.value[1];
            let key = quoted(key);
            let sql = format!("UPDATE {table} SET value = {to} WHERE id = {key} AND value = {from}");
            let changed = on.alone(&sql).await?.changed;
            done(invocation, changed > 0)
        }
        _ => {
            let value = invocation.value.to_string();
            on.alone(&upsert(on, table, key, &value, &value)).await?;
            done(invocation, true)
        }
    }
}

/// Executes a list-append transaction's steps in order. A single step is sent as one request.
async fn transaction(
    on: &mut Transaction<'_>,
    invocation: &Invocation,
    shared: &Shared,
    stays_open: u32,
) -> OpResult {
    let mut steps = invocation.value.as_array().cloned().unwrap_or_default();
    let style = Style::choose(on.dialect, &steps);
    let table = &shared.tables.lists;
    if let [only] = &mut steps[..] {
        if only[0] == "append" {
            append(on, table, only, style, true).await?;
        } else {
            read_list(on, only, style.reads, shared).await?;
        }
        return read(steps.into());
    }
    on.begin().await?;
    let mut waits = stays_open > 0;
    for step in &mut steps {
        if step[0] == "append" {
            append(on, table, step, style, false).await?;
        } else {
            read_list(on, step, style.reads, shared).await?;
            if std::mem::take(&mut waits) {
                on.extend_deadline(shared.await_commits(stays_open).await);
            }
        }
    }
    on.commit().await?;
    for step in steps.iter().filter(|step| step[0] == "append") {
        let key = key_of(step);
        if let Some(text) = shared.lists.get(&key) {
            shared.lists.insert(&key, format!("{text} {}", step[2]));
        }
    }
    read(steps.into())
}

async fn append(
    on: &mut Transaction<'_>,
    table: &str,
    step: &Value,
    style: Style,
    is_alone: bool,
) -> Result<(), Stop> {
    for sql in lists::append(on.dialect, table, style, &key_of(step), &step[2]) {
        let response = if is_alone { on.alone(&sql).await? } else { on.run(&sql).await? };
        if response.changed > 0 {
            break;
        }
    }
    Ok(())
}

async fn read_list(
    on: &mut Transaction<'_>,
    step: &mut Value,
    reads: Reads,
    shared: &Shared,
) -> Result<(), Stop> {
    let table = &shared.tables.lists;
    let key = key_of(step);
    let expected = shared.lists.get(&key).filter(|_| reads == Reads::Comparing);
    let is_expected = match &expected {
        Some(text) => on.run(&lists::compare(table, &key, text)).await?.changed == 0,
        None => false,
    };
    let found = if is_expected {
        expected.clone()
    } else {
        text(&on.run(&lists::read(table, &key, reads)).await?).map(str::to_owned)
    };
    if let Some(text) = found.filter(|text| !text.is_empty()) {
        let list: Result<Vec<i64>, _> = text.split_whitespace().map(str::parse).collect();
        step[2] = list.map_err(|_| wrong(&text))?.into();
        shared.lists.insert(&key, text);
    }
    if reads == Reads::Comparing && !is_expected {
        // Roll back, because the upsert didn't confirm the expected list and a `SELECT` was needed. Reports
        // assume that a committed `Comparing` transaction read only through its upsert.
        return Err(StatementError::RolledBack("the list was not as the client expected").into());
    }
    Ok(())
}

async fn lock(
    on: &mut Transaction<'_>,
    tables: &Tables,
    key: &str,
    invocation: &Invocation,
    expiry_ms: u64,
    fencing: bool,
) -> OpResult {
    let Tables { locks, registers, .. } = tables;
    let id = quoted(key);
    let number = &invocation.value;
    let now = on.dialect.now();
    match &*invocation.f {
        "acquire" => {
            on.begin().await?;
            let expires = format!("{now} + {expiry_ms}");
            let taken = format!(
                "UPDATE {locks} SET holder = {number}, expires = {expires}, token = token + 1 \
                 WHERE id = {id} AND expires <= {now}"
            );
            let mut changed = on.run(&taken).await?.changed;
            if changed == 0 {
                let new = on.dialect.insert_new(locks, &format!("{id}, {number}, {expires}, 1"));
                changed = on.run(&new).await?.changed;
            }
            let token = on.run(&format!("SELECT token FROM {locks} WHERE id = {id}")).await?;
            on.commit().await?;
            if changed == 0 || !fencing {
                return done(invocation, changed > 0);
            }
            Ok(Completion { value: invocation.value.clone(), result: Some(one(&token)?.into()) })
        }
        "release" => {
            let sql = format!("UPDATE {locks} SET expires = 0 WHERE id = {id} AND holder = {number}");
            let changed = on.alone(&sql).await?.changed;
            done(invocation, changed > 0)
        }
        _ => {
            let id = quoted(&format!("{key}-register"));
            // Execute a fenced write, which stores the fencing token unless the register holds a higher
            // token. Try to insert the row first. Rows are never deleted, so if it already exists, the update
            // alone decides the outcome.
            let new = on.dialect.insert_new(registers, &format!("{id}, {number}"));
            let mut changed = on.alone(&new).await?.changed;
            if changed == 0 {
                let write =
                    format!("UPDATE {registers} SET value = {number} WHERE id = {id} AND value <= {number}");
                changed = on.alone(&write).await?.changed;
            }
            done(invocation, changed > 0)
        }
    }
}

async fn accounts(on: &mut Transaction<'_>, table: &str, key: &str) -> Result<Vec<(i64, i64)>, Stop> {
    let sql = format!("SELECT account, value FROM {table} WHERE id = {}", quoted(key));
    let rows = numbers(&on.run(&sql).await?)?;
    Ok(rows.into_iter().filter_map(|row| Some((*row.first()?, *row.get(1)?))).collect())
}

fn select(table: &str, key: &str) -> String {
    format!("SELECT value FROM {table} WHERE id = {}", quoted(key))
}

fn upsert(on: &Transaction<'_>, table: &str, key: &str, new: &str, changed: &str) -> String {
    on.dialect.upsert(&Upsert { table, key: "id", row: &quoted(key), new, changed })
}

/// Builds the outcome of a completed write. Its result is `false` if it had no effect.
#[expect(clippy::unnecessary_wraps, reason = "it is the last expression of ops that can fail")]
fn done(invocation: &Invocation, took_effect: bool) -> OpResult {
    Ok(Completion { value: invocation.value.clone(), result: (!took_effect).then_some(Value::Bool(false)) })
}

#[expect(clippy::unnecessary_wraps, reason = "it is the last expression of ops that can fail")]
fn read(value: Value) -> OpResult {
    Ok(Completion { value, result: None })
}

fn text(response: &QueryResponse) -> Option<&str> {
    response.rows.first()?.first()?.as_deref()
}

/// Parses the first column of the first row as an integer. Returns `None` if there is no row or the value is
/// NULL.
fn one(response: &QueryResponse) -> Result<Option<i64>, Stop> {
    text(response).map(|text| text.parse().map_err(|_| wrong(text))).transpose()
}

fn numbers(response: &QueryResponse) -> Result<Vec<Vec<i64>>, Stop> {
    let number = |text: &Option<String>| {
        let text = text.as_deref().unwrap_or("NULL");
        text.parse().map_err(|_| wrong(text))
    };
    response.rows.iter().map(|row| row.iter().map(number).collect()).collect()
}

fn wrong(found: &str) -> Stop {
    Stop::Invalid(InvalidResponse(json!(found).to_string()))
}
