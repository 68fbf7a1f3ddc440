//! The tracer for x86-64 Linux.

mod breakpoints;
mod calls;
mod delays;
mod digest;
mod file_times;
mod filter;
mod hardware_random;
mod injection;
mod instructions;
mod kernel;
mod launch;
mod lifecycle;
mod network;
mod poller;
mod private_folders;
mod procfs;
mod rarity;
mod sandbox;
mod scheduler;
mod spinning;
mod stack;
mod state;
mod stops;
mod thread;
mod timer;
mod vdso;

pub use launch::trace;
