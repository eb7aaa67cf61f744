//! Retries a transaction after a conflict.
//!
//! The transaction adds 1 to a counter of 100. During its first attempt, another connection adds
//! 10. The database needs `transactions = "concurrent"`.

use libsql::{Builder, Connection, Error};

async fn read(db: &Connection) -> Result<i64, Error> {
    db.query("SELECT n FROM counter", ()).await?.next().await?.expect("it has a row").get(0)
}

async fn increment(db: &Connection, other: Option<&Connection>) -> Result<(), Error> {
    let tx = db.transaction().await?;
    let n = read(&tx).await?;
    if let Some(other) = other {
        other.execute("UPDATE counter SET n = n + 10", ()).await?;
    }
    tx.execute("UPDATE counter SET n = ?1", [n + 1]).await?;
    tx.commit().await
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let url = std::env::var("SYNCLINE_URL").expect("the node's address");
    let database = Builder::new_remote(url, String::new()).build().await?;
    let (db, other) = (database.connect()?, database.connect()?);
    db.execute_batch("DROP TABLE IF EXISTS counter; CREATE TABLE counter AS SELECT 100 AS n")
        .await?;

    for attempt in 1.. {
        match increment(&db, (attempt == 1).then_some(&other)).await {
            Err(error) if error.to_string().contains("SQLITE_BUSY_SNAPSHOT") && attempt < 20 => {}
            Err(error) => return Err(error),
            Ok(()) => {
                println!("libsql: {attempt} attempts, {}", read(&db).await?);
                break;
            }
        }
    }
    Ok(())
}
