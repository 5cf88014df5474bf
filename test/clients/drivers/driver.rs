//! Performs the commands of driver_test.go with the client for Rust.

use std::env;

use tikv_client::{
    Config, Key, KvPair, RawClient, Result, Snapshot, Transaction, TransactionClient,
    TransactionOptions, Value,
};

const SCAN_LIMIT: u32 = 10240;

fn key(word: &&str) -> Key {
    word.to_string().into()
}

fn found(key: Key, value: Option<Value>) -> Vec<KvPair> {
    Vec::from_iter(value.map(|value| KvPair::new(key, value)))
}

async fn perform_raw(client: &RawClient, command: &[&str]) -> Result<Vec<KvPair>> {
    match command {
        ["get", k] => return Ok(found(key(k), client.get(key(k)).await?)),
        ["batch_get", keys @ ..] => return client.batch_get(keys.iter().map(key)).await,
        ["scan", start, end] => return client.scan(key(start)..key(end), SCAN_LIMIT).await,
        ["put", k, value] => client.put(key(k), *value).await?,
        ["batch_put", words @ ..] => {
            let pairs = words.chunks(2).map(|pair| (key(&pair[0]), pair[1]));
            client.batch_put(pairs).await?
        }
        ["delete", k] => client.delete(key(k)).await?,
        ["batch_delete", keys @ ..] => client.batch_delete(keys.iter().map(key)).await?,
        ["delete_range", start, end] => client.delete_range(key(start)..key(end)).await?,
        _ => panic!("unknown command {command:?}"),
    }
    Ok(vec![])
}

fn options(mode: &str) -> TransactionOptions {
    match mode.split_once('+') {
        None if mode == "optimistic" => TransactionOptions::new_optimistic(),
        None if mode == "pessimistic" => TransactionOptions::new_pessimistic(),
        Some((locking, "async")) => options(locking).use_async_commit(),
        Some((locking, "1pc")) => options(locking).try_one_pc(),
        _ => panic!("unknown mode {mode}"),
    }
}

async fn snapshot(client: &TransactionClient) -> Result<Snapshot> {
    Ok(client.snapshot(client.current_timestamp().await?, options("optimistic")))
}

async fn perform_txn(
    client: &TransactionClient,
    open: &mut Option<Transaction>,
    command: &[&str],
) -> Result<Vec<KvPair>> {
    match (command, open.as_mut()) {
        (["batch_get", keys @ ..], _) => {
            let mut now = snapshot(client).await?;
            return Ok(now.batch_get(keys.iter().map(key)).await?.collect());
        }
        (["scan", start, end], _) => {
            let mut now = snapshot(client).await?;
            return Ok(now.scan(key(start)..key(end), SCAN_LIMIT).await?.collect());
        }
        (["begin", mode], None) => *open = Some(client.begin_with_options(options(mode)).await?),
        (["get", k], Some(txn)) => return Ok(found(key(k), txn.get_for_update(key(k)).await?)),
        (["put", k, value], Some(txn)) => txn.put(key(k), *value).await?,
        (["commit"], Some(txn)) => _ = txn.commit().await?,
        (["rollback"], Some(txn)) => txn.rollback().await?,
        (["drop"], _) => *open = None,
        _ => panic!("unexpected command {command:?}"),
    }
    Ok(vec![])
}

async fn serve(mut perform: impl AsyncFnMut(&[&str]) -> Result<Vec<KvPair>>) -> Result<()> {
    for line in std::io::stdin().lines() {
        match perform(&Vec::from_iter(line?.split(' '))).await {
            Ok(rows) => {
                let words = rows.into_iter().flat_map(|row| [row.0.into(), row.1]);
                let text = Vec::from_iter(words).join(&b' ');
                println!("ok {}", String::from_utf8_lossy(&text));
            }
            Err(error) => println!("error {error:?}"),
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut config = Config::default();
    if let [Ok(ca), Ok(cert), Ok(key)] = ["SHOAL_CACERT", "SHOAL_CERT", "SHOAL_KEY"].map(env::var) {
        config = config.with_security(ca, cert, key);
    }
    if let Some(keyspace) = env::args().nth(2) {
        config = config.with_keyspace(&keyspace);
    }
    let schedulers = env::var("SHOAL_PD").expect("SHOAL_PD names the schedulers");
    let schedulers = schedulers.split(',').collect();
    if env::args().nth(1).as_deref() == Some("raw") {
        let client = RawClient::new_with_config(schedulers, config).await?;
        return serve(async |command| perform_raw(&client, command).await).await;
    }
    let client = TransactionClient::new_with_config(schedulers, config).await?;
    let mut open = None;
    serve(async |command| perform_txn(&client, &mut open, command).await).await
}
