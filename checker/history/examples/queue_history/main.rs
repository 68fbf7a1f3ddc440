//! Writes the history of a simulated queue to standard output, for benchmarks.
//!
//! ```text
//! cargo run --release -p whitewater-history --example queue_history -- operations=1000000 timeouts=1 fault=lost
//! ```
//!
//! | setting | default | meaning |
//! |---|---|---|
//! | `operations` | 10000 | number of operations |
//! | `clients` | 10 | concurrent clients |
//! | `order` | `fifo` | `fifo` or `any` |
//! | `enqueues` | 48 | percentage of enqueues; above 50 the backlog grows, below 50 the queue is often empty |
//! | `timeouts` | 0 | percentage of operations with an unknown outcome |
//! | `initial` | 0 | number of elements in the queue at the start |
//! | `values` | 0 | number of different elements; 0 makes every element new |
//! | `retries` | `false` | whether a client repeats an enqueue that timed out |
//! | `drain` | `false` | whether the history ends with a drain |
//! | `tick` | 1 | clock resolution in nanoseconds; an operation takes 100 to 1000 |
//! | `fault` | `none` | `lost`, `duplicated`, `reordered` or `empty`, injected once after 90% of the operations |
//! | `format` | `jsonl` | `jsonl`, or `intervals` for lines of `enq|deq VALUE START END` |
//! | `seed` | 1 | seed of the RNG |

mod simulation;

use std::io::{BufWriter, Write};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let text = std::env::args().skip(1).collect::<Vec<_>>().join(" ");
    // An error from `main` is printed with `Debug`, which would hide the message.
    let settings = text.parse::<simulation::Settings>().map_err(|error| error.to_string())?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    simulation::write(&settings, &mut out)?;
    Ok(out.flush()?)
}
