//! Runs a job that only one program at a time may run.

use std::time::Duration;

use rumormill_lock::Client;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::new(["127.0.0.1:8501", "127.0.0.1:8502", "127.0.0.1:8503"]);
    let session = client.open_session("backup", Duration::from_secs(15)).await?;
    let lock = session.lock("jobs/backup").await?; // waits in the queue
    tokio::select! {
        () = lock.lost() => println!("the lock is lost"),
        () = work(lock.token()) => println!("done"),
    }
    session.close().await;
    Ok(())
}

/// Stands for the job. The protected resource receives the token, and rejects smaller ones.
async fn work(token: u64) {
    println!("at work, with token {token}");
    tokio::time::sleep(Duration::from_secs(10)).await;
}
