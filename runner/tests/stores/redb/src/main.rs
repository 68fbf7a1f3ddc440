//! Gives `store.py` access to redb, which has no current Python binding.
//!
//! Usage: `redb-store FILE on|off`, where `off` disables syncing. Each input line is `KEY` for a read or `KEY VALUE` for a
//! write. Each output line is `ok VALUE` or `error MESSAGE`.

use std::error::Error;
use std::{env, io};

use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};

const TABLE: TableDefinition<&str, &str> = TableDefinition::new("kv");

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [path, sync] = &arguments[..] else { return Err("usage: redb-store FILE on|off".into()) };
    let durability = if sync == "off" { Durability::None } else { Durability::Immediate };
    let database = Database::create(path)?;
    let transaction = database.begin_write()?;
    transaction.open_table(TABLE)?;
    transaction.commit()?;
    for line in io::stdin().lines() {
        match execute(&database, durability, &line?) {
            Ok(value) => println!("ok {value}"),
            Err(error) => println!("error {error}"),
        }
    }
    Ok(())
}

fn execute(database: &Database, durability: Durability, line: &str) -> Result<String, redb::Error> {
    let Some((key, value)) = line.split_once(' ') else {
        let table = database.begin_read()?.open_table(TABLE)?;
        let value = table.get(line)?;
        return Ok(value.map(|value| value.value().to_owned()).unwrap_or_default());
    };
    let mut transaction = database.begin_write()?;
    transaction.set_durability(durability)?;
    transaction.open_table(TABLE)?.insert(key, value)?;
    transaction.commit()?;
    Ok(String::new())
}
