//! The `quorate` program. All of its code is in the library.

/// mimalloc releases memory to the system soon after a burst of requests. The system's own allocator may keep
/// gigabytes.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate_server::cli::main()
}
