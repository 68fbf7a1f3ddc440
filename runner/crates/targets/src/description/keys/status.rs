//! The keys of `[status.*]` and `[state.*]`.

use super::declare::*;
use super::forms::*;
use super::request::{AdminRequest, Field, GrpcRequest, HttpRequest, Pointer, Role, RunTable};

/// The fields of a status that hold numbers, and last the one of a state.
pub(crate) const NUMBER_FIELDS: [&str; 7] =
    ["term", "commit", "last_index", "last_term", "applied", "snapshot_index", "at"];

words! {
    StatusNumber: &'static str = NUMBER_FIELDS[..6].iter().map(|it| (*it, *it));
    StateNumber: &'static str = [("at", "at")];
    LogNumber: &'static str = [("term", "term")];
}

sections! { STATUS_SECTIONS:
    /// With a status, Whitewater aims faults at the leader, and checks terms and leaders. Define one source.
    Statuses "`[status]`" {
        /// The polling interval. The default is 75 ms, or 1 s for `[status.command]`.
        EVERY "every": Time;
        /// An HTTP response.
        HTTP "http": HttpStatus;
        /// A gRPC response.
        GRPC "grpc": GrpcStatus;
        /// The output of a command.
        COMMAND "command": RunStatus;
        /// The node's log.
        LOG "log": LogStatus;
        /// A reply in the Redis protocol.
        RESP "resp": RunStatus;
        /// The messages between Maelstrom nodes.
        WIRE "wire": WireStatus;
    }

    /// A polled status needs at least one of `leads`, `leader`, `term` and `commit`. Each further field enables more checks.
    /// The values must be current, and not refreshed on a timer.
    PolledFields "Status fields" {
        /// The node's current term.
        TERM "term": Field;
        /// The leader that it knows of, as a node's number, name or address. For other ids, set `[events] node_id`.
        LEADER "leader": Field;
        /// Its commit index.
        COMMIT "commit": Field;
        /// The node that it voted for in this term, in the same form as `leader`. A response without it means that the node has not voted.
        VOTE "vote": Field;
        /// The index of its last log entry.
        LAST_INDEX "last_index": Field;
        /// The term of its last log entry.
        LAST_TERM "last_term": Field;
        /// The index of the last entry that it applied. It must count every entry, including no-ops.
        APPLIED "applied": Field;
        /// The index of the last entry in its snapshot.
        SNAPSHOT_INDEX "snapshot_index": Field;
        /// A hash of the state machine at exactly `applied`, with which replicas are compared throughout the run. The server
        /// must read both under one lock. If it cannot, use `[state]`.
        HASH "hash": Field;
        /// The fields that are hexadecimal. A number that starts with `0x` always is.
        HEX "hex": Vec<StatusNumber>;
    }

    /// A request, and the fields of its response. Numbers may be in Prometheus's notation, such as `1.5e+06`.
    HttpStatus "`[status.http]`" + AdminRequest[PORT] + HttpRequest[GET POST BODY HEADERS] ..PolledFields {
        /// Whether the node is the leader.
        LEADS "leads": Role;
        /// Whether the node is a candidate that has raised its term. Do not match a pre-vote.
        CAMPAIGNS "campaigns": Role;
        /// For a node in several Raft groups: an object with one member for each group. The other pointers are then relative
        /// to that member. Each group is checked, and faults hit the leader of the first.
        GROUPS "groups": Pointer;
    }

    /// A call, and the fields of its response.
    GrpcStatus "`[status.grpc]`" + AdminRequest[PORT] + GrpcRequest[CALL BODY] + HttpRequest[HEADERS] + HttpStatus[LEADS CAMPAIGNS GROUPS] ..PolledFields {}

    /// A command, and patterns for its output.
    RunStatus "`[status.resp]` and `[status.command]`" + RunTable[RUN] + AdminRequest[PORT] ..PolledFields {
        /// A pattern that matches if the node is the leader.
        LEADS "leads": Field;
        /// A pattern that matches if the node is a candidate that has raised its term.
        CAMPAIGNS "campaigns": Field;
    }

    /// The last matching line of the log counts, so the server must flush each line. A node has a status only while its first
    /// port accepts connections, unless the target has no client and `ready` is a log pattern.
    LogStatus "`[status.log]`" {
        /// Matches when the node becomes leader. If it has a group named `term`, and `[events]` has no patterns, each such line
        /// is also a `leader` event, so that no leader is missed between two polls.
        LEADS "leads": Regex;
        /// Matches when the node stops being leader.
        FOLLOWS "follows": Regex;
        /// Captures the node's current term.
        TERM "term": Regex;
        /// The fields that are hexadecimal.
        HEX "hex": Vec<LogNumber>;
    }

    /// These keys refer to the bodies of the messages between Maelstrom nodes.
    WireStatus "`[status.wire]`" {
        /// The sender's term.
        TERM "term": Pointer, required("add where a message has its sender's term: term = \"/term\"");
        /// Matches messages that only a leader sends, as `{ path = "/type", equals = "append_entries" }` does.
        LEADS "leads": Role;
    }

    /// All nodes must end a run with the same state hash. Define one source. It needs `[status]`.
    States "`[state]`" {
        /// An HTTP response.
        HTTP "http": HttpState;
        /// A gRPC response.
        GRPC "grpc": GrpcState;
        /// The output of a command.
        COMMAND "command": RunState;
    }

    /// A request, and the fields of its response.
    HttpState "`[state.http]`" + AdminRequest[PORT] + HttpRequest[GET POST BODY] {
        /// A hash of the replicated data. If it covers local metadata, or changes between versions, correct nodes are reported
        /// as diverged.
        HASH "hash": Field, required("add where the response has the hash");
        /// The node's applied index. Only hashes at the same index are compared. It is required if reads may be stale. Without
        /// it, the nodes that served a final read are compared.
        AT "at": Field;
        /// The fields that are hexadecimal.
        HEX "hex": Vec<StateNumber>;
    }

    /// A call, and the fields of its response.
    GrpcState "`[state.grpc]`" + AdminRequest[PORT] + GrpcRequest[CALL BODY] + HttpRequest[HEADERS] ..HttpState {}

    /// A command, and patterns for its output.
    RunState "`[state.command]`" + RunTable[RUN] ..HttpState {}
}
