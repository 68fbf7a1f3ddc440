//! The `whitewater` binary.

/// The server makes dozens of small allocations per request. mimalloc handles them in half the time
/// of the C library's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    whitewater::main()
}
