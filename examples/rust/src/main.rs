//! Writes and reads raw keys: `cargo run`. docs/use/clients.md lists the faults of this client.

use tikv_client::{RawClient, Result};

#[tokio::main]
async fn main() -> Result<()> {
    let schedulers = std::env::var("SHOAL_PD").unwrap_or("127.0.0.1:2379".to_owned());
    let client = RawClient::new(schedulers.split(',').collect()).await?;
    client.put("greeting/rust".to_owned(), "hello").await?;
    match client.get("greeting/rust".to_owned()).await? {
        Some(value) => println!("{}", String::from_utf8_lossy(&value)),
        None => println!("not found"),
    }
    Ok(())
}
