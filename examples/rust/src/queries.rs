//! A transaction, a streamed result and an error, with the `libsql` crate.

use std::env::var;

use libsql::{Builder, Error, params};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let url = var("SYNCLINE_URL").expect("such as http://127.0.0.1:8080, or https://");
    let token = var("SYNCLINE_TOKEN").unwrap_or_default();
    let db = Builder::new_remote(url, token).build().await?.connect()?;

    db.execute_batch(
        "DROP TABLE IF EXISTS rs_orders;
         CREATE TABLE rs_orders (id INTEGER PRIMARY KEY, item TEXT NOT NULL, quantity INTEGER NOT NULL);",
    )
    .await?;

    // It sees its own writes; dropped without a commit, it is undone.
    let tx = db.transaction().await?;
    for (item, quantity) in [("apple", 3), ("pear", 4)] {
        let insert = "INSERT INTO rs_orders (item, quantity) VALUES (?1, ?2)";
        tx.execute(insert, params![item, quantity]).await?;
    }
    tx.commit().await?;

    // Rows come while the statement runs, however many there are.
    let mut rows = db.query("SELECT item, quantity FROM rs_orders ORDER BY id", ()).await?;
    while let Some(row) = rows.next().await? {
        println!("{}: {}", row.get_str(0)?, row.get::<i64>(1)?);
    }

    let twice =
        db.execute("INSERT INTO rs_orders (id, item, quantity) VALUES (1, 'plum', 1)", ()).await;
    println!("{}", twice.unwrap_err().to_string().contains("UNIQUE"));
    Ok(())
}
