//! A queue in a table of PostgreSQL. Adding, claiming and deleting an item are one committed statement each.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::try_join_all;
use tokio::time::sleep;
use tokio_postgres::{Client, NoTls, Statement};

use crate::messages::ITEM;
use crate::replica::WorkQueue;
use crate::workload::Workload;

/// The handlers of a replica share this many connections, and so do its producers. With three replicas, that is within PostgreSQL's
/// default limit of 100.
const CONNECTIONS: usize = 10;
/// How long a handler waits if it finds no item.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

pub const CREATE: &str = "
    CREATE TABLE items (id bigserial PRIMARY KEY, data bytea NOT NULL, claimed_at timestamptz);
    CREATE INDEX ON items (id) WHERE claimed_at IS NULL";
pub const DROP: &str = "DROP TABLE items";
const FILL: &str = "INSERT INTO items (data) SELECT $1 FROM generate_series(1, $2::bigint)";
const PUT: &str = "INSERT INTO items (data) VALUES ($1)";
const CLAIM: &str = "
    UPDATE items SET claimed_at = now()
    WHERE id = (SELECT id FROM items WHERE claimed_at IS NULL ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
    RETURNING id, data";
const DELETE: &str = "DELETE FROM items WHERE id = $1";

pub struct PostgresTable {
    for_handlers: Vec<Connection>,
    for_producers: Vec<Connection>,
}

struct Connection {
    client: Client,
    put: Statement,
    claim: Statement,
    delete: Statement,
}

impl PostgresTable {
    pub async fn connect(settings: &str) -> Result<Self> {
        let open_all = || try_join_all((0..CONNECTIONS).map(|_| Connection::open(settings)));
        Ok(Self { for_handlers: open_all().await?, for_producers: open_all().await? })
    }
}

impl Connection {
    async fn open(settings: &str) -> Result<Self> {
        let client = connect(settings).await?;
        let (put, claim, delete) =
            tokio::try_join!(client.prepare(PUT), client.prepare(CLAIM), client.prepare(DELETE))?;
        Ok(Self { client, put, claim, delete })
    }
}

pub async fn connect(settings: &str) -> Result<Client> {
    let (client, driver) = tokio_postgres::connect(settings, NoTls).await?;
    tokio::spawn(driver);
    Ok(client)
}

impl WorkQueue for PostgresTable {
    async fn fill(&self, items: u32) -> Result<()> {
        let client = &self.for_producers[0].client;
        client.execute(FILL, &[&ITEM.as_slice(), &i64::from(items)]).await?;
        Ok(client.batch_execute("VACUUM ANALYZE items").await?)
    }

    async fn depth(&self) -> Result<u64> {
        let row = self.for_producers[0].client.query_one("SELECT count(*) FROM items", &[]).await?;
        Ok(row.try_get::<_, i64>(0)?.try_into()?)
    }

    async fn put(&self, index: usize) -> Result<()> {
        let Connection { client, put, .. } = &self.for_producers[index % CONNECTIONS];
        client.execute(put, &[&ITEM.as_slice()]).await?;
        Ok(())
    }

    async fn consume(&self, index: usize, workload: Arc<Workload>) -> Result<()> {
        let Connection { client, claim, delete, .. } = &self.for_handlers[index % CONNECTIONS];
        loop {
            let Some(item) = client.query_opt(claim, &[]).await? else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            workload.handle().await;
            client.execute(delete, &[&item.try_get::<_, i64>("id")?]).await?;
        }
    }
}
