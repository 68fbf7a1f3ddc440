//! Writes the history of one counter or one grow-only set to standard output, for benchmarks:
//!
//! ```text
//! cargo run --release -p whitewater-history --example accumulate -- \
//!     model=counter,operations=1000000,amounts=0..4,info=1,plant=stale-read > counter.jsonl
//! ```

use std::io::{BufWriter, Write};

use whitewater_history::generate::Accumulating;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let settings = std::env::args().nth(1).ok_or("usage: accumulate NAME=VALUE,...")?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    let is_planted = settings.parse::<Accumulating>()?.write(&mut out)?;
    out.flush()?;
    if is_planted { Ok(()) } else { Err("the history is too short to plant the violation".into()) }
}
