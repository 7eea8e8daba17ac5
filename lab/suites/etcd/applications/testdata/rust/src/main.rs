//! A client with the crate etcd-client; see doc.go. It opens a new watch after any error.

use etcd_client::{
    Certificate, Client, ConnectOptions, Identity, LockOptions, PutOptions, TlsOptions,
    WatchOptions, WatchStream,
};
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::{env, fs, time::Duration};
use tokio::io::{stdin, AsyncBufReadExt, BufReader};
use tokio::time::{sleep, timeout};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The lease that is kept alive, or 0.
static LEASE: AtomicI64 = AtomicI64::new(0);

async fn connect() -> Result<Client> {
    let endpoints = env::var("ENDPOINTS")?;
    let password = env::var("PASSWORD")?;
    let mut options = ConnectOptions::new().with_auto_token_refresh(true);
    if !password.is_empty() {
        options = options.with_user("app", password);
    }
    if endpoints.starts_with("https") {
        let ca = Certificate::from_pem(fs::read("ca.crt")?);
        let identity = Identity::from_pem(fs::read("app.crt")?, fs::read("app.key")?);
        options = options.with_tls(TlsOptions::new().ca_certificate(ca).identity(identity));
    }
    let endpoints: Vec<&str> = endpoints.split(',').collect();
    Ok(Client::connect(endpoints, Some(options)).await?)
}

async fn keep_alive(mut client: Client) {
    loop {
        sleep(Duration::from_secs(2)).await;
        let lease = LEASE.load(Relaxed);
        if lease == 0 {
            continue;
        }
        // Opening the stream renews the lease once.
        let renewal = timeout(Duration::from_secs(3), client.lease_keep_alive(lease)).await;
        if matches!(renewal, Ok(Err(error)) if error.to_string().contains("lease not found")) {
            eprintln!("INCIDENT: the lease has expired");
            LEASE.store(0, Relaxed);
        }
    }
}

/// Returns the watch for the next job.
async fn job(client: &mut Client, watch: Option<WatchStream>, number: &str) -> Result<WatchStream> {
    if LEASE.load(Relaxed) == 0 {
        LEASE.store(client.lease_grant(30, None).await?.id(), Relaxed);
    }
    let lease = LEASE.load(Relaxed);
    let put = client.put("rust", number, Some(PutOptions::new().with_lease(lease))).await?;
    let revision = put.header().ok_or("no header")?.revision();
    let held = client.lock("rust-lock", Some(LockOptions::new().with_lease(lease))).await?;
    client.unlock(held.key()).await?;
    if let Some(watch) = watch {
        if let Ok(watch) = await_value(watch, number).await {
            return Ok(watch);
        }
    }
    let from_put = WatchOptions::new().with_start_revision(revision);
    await_value(client.watch("rust", Some(from_put)).await?, number).await
}

async fn await_value(mut watch: WatchStream, number: &str) -> Result<WatchStream> {
    loop {
        let response = watch.message().await?.ok_or("the watch has ended")?;
        if response.canceled() {
            return Err(response.cancel_reason().into());
        }
        let mut values = response.events().iter().filter_map(|event| event.kv());
        if values.any(|kv| kv.value() == number.as_bytes()) {
            return Ok(watch);
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut client = connect().await?;
    tokio::spawn(keep_alive(client.clone()));
    let mut watch = None;
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(number) = lines.next_line().await? {
        match timeout(Duration::from_secs(10), job(&mut client, watch.take(), &number)).await {
            Ok(Ok(open)) => {
                watch = Some(open);
                println!("{number} ok");
            }
            Ok(Err(error)) => println!("{number} {:?}", error.to_string()),
            Err(_) => println!("{number} timed out"),
        }
    }
    Ok(())
}
