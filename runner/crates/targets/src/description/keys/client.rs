//! The keys of `[client.*]`, and of the sections that configure its connections.

use whitewater_checker::internal::coordination::{LEASE, WATCH};

use super::declare::*;
use super::forms::*;
use super::request::{GrpcRequest, HttpRequest, RunTable};

/// The consistency of etcd reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EtcdReads {
    /// Reads are confirmed by the leader.
    #[default]
    Linearizable,
    /// Reads come from the member's local state, which may be stale.
    Serializable,
}

impl EtcdReads {
    /// The names used in target files and on the command line.
    pub const NAMES: [&str; 2] = [Self::ALL[0].0, Self::ALL[1].0];
    const ALL: [(&str, Self); 2] =
        [("linearizable", Self::Linearizable), ("serializable", Self::Serializable)];

    /// Looks up a variant by name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(known, _)| *known == name).map(|(_, reads)| *reads)
    }
}

words! {
    EtcdRead: EtcdReads = EtcdReads::ALL;
    OnlyLeader: bool = [("any", false), ("leader", true)];
    ShimOperation: &'static str = Operations::SECTION.names().into_iter()
        .chain([HttpClient::TXN.name, WATCH, "watch_prefix", "compact", LEASE])
        .map(|name| (name, name));
}

pub(crate) struct Operation;

impl Form for Operation {
    const SHAPE: Shape = Shape::Operation;
}

pub(crate) struct OneClient;

impl Form for OneClient {
    const SHAPE: Shape = Shape::OneOf(Client::SECTION);
}

sections! { CLIENT_SECTIONS:
    /// A target file has exactly one kind of client, unless it tests only elections.
    Client "`[client]`" {
        /// HTTP requests.
        HTTP "http": HttpClient;
        /// Calls of the server's own gRPC API.
        GRPC "grpc": GrpcClient;
        /// Commands in the Redis protocol.
        RESP "resp": RunClient;
        /// A program of yours that uses your client library.
        SHIM "shim": ShimClient;
        /// A command-line client that is started for each operation. This is slow, but quick to set up.
        COMMAND "command": RunClient;
        /// The gRPC API of etcd v3.
        ETCD "etcd": EtcdClient;
        /// SQL statements in PostgreSQL's protocol.
        POSTGRES "postgres": PostgresClient;
    }

    /// A client needs only the operations of one workload, such as `read` and `write`, or `enqueue` and `dequeue`.
    Operations "Operations" {
        /// Reads `{key}`.
        READ "read": Operation, if_missing("add the request that reads a key: read = { get = \"/kv/{key}\", value = \"/value\" }");
        /// Sets `{key}` to `{value}`.
        WRITE "write": Operation, if_missing("add the request that sets a key: write = { put = \"/kv/{key}\", body = \"{value}\" }");
        /// Sets `{key}` to `{new}` if it holds `{old}`.
        CAS "cas": Operation;
        /// Appends `{value}` to `{key}`.
        APPEND "append": Operation;
        /// Adds `{value}` to the set `{key}`. `read` must return the whole set.
        ADD "add": Operation;
        /// Adds the number `{value}` to the counter `{key}`. `read` must return the total.
        INCREMENT "increment": Operation;
        /// Adds `{value}` to the end of the queue `{key}`.
        ENQUEUE "enqueue": Operation;
        /// Removes the first element of the queue `{key}`, and returns it.
        DEQUEUE "dequeue": Operation;
        /// Acquires the lock `{key}`. `{value}` is a unique name for the holder.
        ACQUIRE "acquire": Operation;
        /// Releases the lock `{key}`.
        RELEASE "release": Operation;
        /// Reads `{key}` from the node's own state, even if that is stale. At the end of a run it compares the newest 2,000
        /// keys on all replicas, unless their state hashes are equal.
        READ_LOCAL "read_local": Operation;
        /// Deletes `{key}`. A run then deletes some of its cold keys.
        DELETE "delete": Operation;
    }

    /// Each operation is an [HTTP request](#http-request).
    HttpClient "`[client.http]`" ..Operations (operation: Some(HttpRequest::SHAPE)) {
        /// Executes the steps in `{txn}`, a JSON array, in one transaction. Its `value` is the same array with the reads
        /// filled in.
        TXN "txn": Operation;
        /// With `leader`, requests go only to the node that `[status]` reports as leader. Use this if a follower's response
        /// cannot be distinguished from a lost write.
        TO "to": OnlyLeader = "any";
        /// Headers for every request of the client.
        HEADERS "headers": Map<Text>;
    }

    /// Each operation is a [gRPC call](#grpc-call).
    GrpcClient "`[client.grpc]`" + HttpClient[TXN TO HEADERS] ..Operations (operation: Some(GrpcRequest::SHAPE)) {}

    /// Each operation is a command, or a [table with `run`](#command-request).
    RunClient "`[client.resp]` and `[client.command]`" + HttpClient[TXN TO] ..Operations (operation: Some(<Or<Commands, RunTable>>::SHAPE)) {}

    /// A shim reads one JSON request per line on stdin, and writes one response per line on stdout.
    ShimClient "`[client.shim]`" + HttpClient[TO] {
        /// Starts the shim. Each client has its own process.
        COMMAND "command": Command, required("add the command that starts the shim: command = \"python3 {here}/shim.py\"");
        /// The operations that it supports besides `read` and `write`. The default is `cas`.
        OPERATIONS "operations": Vec<ShimOperation>;
        /// All operations of a shim that lacks `read` or `write`. It replaces `operations`.
        ONLY "only": Vec<ShimOperation>;
    }

    /// This client has its operations built in, and classifies etcd's errors itself.
    EtcdClient "`[client.etcd]`" {
        /// With `serializable`, a member answers from its local state. That is stale by design, so it makes a good positive
        /// control.
        READS "reads": EtcdRead = "linearizable";
        /// Whether to check the previous value that a put returns, and the count of a delete.
        PREVIOUS "previous": bool = false;
    }

    /// Each operation is one SQL statement, whose placeholders are sent as parameters. `read`, `read_local` and `dequeue`
    /// return the value in the first column of one row; no row or NULL means that the key is absent. `write`, `append`,
    /// `add`, `increment` and `enqueue` must change a row, so they must create a key that is absent. `cas`, `acquire` and
    /// `release` succeed if they change a row, or if they are a `SELECT` that returns true. False, NULL and no row are a miss.
    PostgresClient "`[client.postgres]`" + HttpClient[TO] ..Operations (operation: Some(Text::SHAPE)) {
        /// The user name. The default is `postgres`.
        USER "user": Text;
        /// The password. The methods trust, password, md5 and scram-sha-256 are supported, also over TLS.
        PASSWORD "password": Text;
        /// The database. The default is the user name.
        DATABASE "database": Text;
        /// Statements that create the schema. One client runs them before the first operation. They run again if a table is
        /// missing on a new connection, and "already exists" errors are ignored.
        SETUP "setup": Vec<Text>;
        /// Statements for the start of each connection, such as `SET lock_timeout = '100ms'`.
        SESSION "session": Vec<Text>;
        /// The statement that starts a transaction. It enables `--workload txn`, whose steps are `read` and `append`.
        BEGIN "begin": Text;
    }

    /// Without this section, the server is asked for its API by reflection.
    Grpc "`[grpc]`" {
        /// The `.proto` files with the services.
        PROTO "proto": OneOrMore<Text>;
        /// Further folders in which to look for imports.
        INCLUDE "include": OneOrMore<Text>;
    }

    /// TLS applies to everything that Whitewater sends to these ports. Shims and commands open their own connections. The
    /// files are in PEM format, and a relative path starts at the target file. They are read at the first connection, so
    /// `prepare_first` can create them in `{cluster.dir}`.
    Tls "`[tls]`" {
        /// The CA's certificate, or the server's own, which is then accepted under any name. The server's certificate must be
        /// X.509 version 3.
        CA "ca": Text, required("add the certificate of the CA or of the server: ca = \"ca.pem\"");
        /// The client's certificate, which may be version 1. It needs `key`.
        CERTIFICATE "certificate": Text, if_missing("add the certificate that belongs to `key`");
        /// The client's private key.
        KEY "key": Text, if_missing("add the private key that belongs to `certificate`");
        /// The name in the server's certificate: a subject alternative name, or the common name if it has none. It is also
        /// the `Host` of HTTP requests, unless `headers` has one.
        SERVER_NAME "server_name": String = "localhost";
        /// The ports that use TLS. The default is the first one.
        PORTS "ports": Vec<String>;
    }
}
