//! The wire protocol: `kv` for clients, `raft` for peers, and `admin` for operators and the test
//! runner. `etcd` is the part of etcd's API that the runner needs to test etcd.
//!
//! The code in `generated/` is generated from the `.proto` files, and `tests/generated.rs` checks
//! that it is up to date. Only the server's `rpc` module and the runner's client crate should use
//! these types.

/// The client API: get, put, delete, cas, append, sessions.
pub mod kv {
    include!("generated/whitewater.kv.v1.rs");
}

/// The peer RPCs of the Raft paper.
pub mod raft {
    include!("generated/whitewater.raft.v1.rs");
}

/// The admin API: status, leadership transfer, membership changes and compaction.
pub mod admin {
    include!("generated/whitewater.admin.v1.rs");
}

/// The subset of etcd's v3 API used by the etcd target and the benchmark.
pub mod etcd {
    include!("generated/etcdserverpb.rs");
}

/// The subset of etcd's v3 API used by the watch and lease workloads.
#[doc(hidden)]
pub mod etcd_coordination {
    include!("generated/etcd_coordination.rs");
}
