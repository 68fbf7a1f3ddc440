//! The keys of `[watch]` and `[lease]`.

use super::declare::*;
use super::forms::*;
use super::request::{Captured, Condition, HttpRequest, Results, ValueField};

words! {
    EveryChange: bool = [("every-change", true), ("latest", false)];
}

sections! { COORDINATION_SECTIONS:
    /// The HTTP requests of `--workload watch`. `delivers`, `put`, `key` and `response` are required. If a shim or
    /// `[client.etcd]` sends the requests, give only `delivers`.
    Watch "`[watch]`" {
        /// Whether a watch delivers every change, or may skip to the latest state.
        DELIVERS "delivers": EveryChange, if_missing("add delivers = \"every-change\", or \"latest\" if a watch may skip changes");
        /// Sets `{key}` to `{value}`, and captures the `revision`.
        PUT "put": CoordinationRequest;
        /// Deletes `{key}`. With `every-change`, it must capture the `revision`.
        DELETE "delete": CoordinationRequest;
        /// Discards the changes before `{revision}`.
        COMPACT "compact": CoordinationRequest;
        /// Watches `{key}`.
        KEY "key": WatchRequest;
        /// Watches all keys that start with `{key}`. `{range_end}` is the first key after them.
        PREFIX "prefix": WatchRequest;
        /// How to read the messages of a watch.
        RESPONSE "response": WatchResponse;
    }

    /// It must use `{from}`, the first revision to deliver, or `{after}`, the one before it. `{wait_ms}` is how long a long poll
    /// should wait. If it takes about a second longer, the watch is resumed on another node.
    WatchRequest "Watch request" + HttpRequest[GET PUT POST BODY HEADERS] {}

    /// A response has one or more messages, and a message has events.
    WatchResponse "`[watch.response]`" {
        /// If true, the response stays open, and each line is a JSON message. Otherwise the response is one message, and the
        /// request is repeated.
        STREAMED "streamed": bool = false;
        /// The array of events in a message. Leave it out if each message is one event.
        EVENTS "events": Captured;
        /// An event's key.
        KEY "key": ValueField, required("add where an event has its key: key = \"/key\"");
        /// An event's value. Null is a delete.
        VALUE "value": ValueField, required("add where an event has its value: value = \"/value\"");
        /// An event's revision.
        REVISION "revision": ValueField, required("add where an event has its revision: revision = \"/revision\"");
        /// The revision up to which everything has been delivered. It is required with `latest`.
        PROGRESS "progress": Captured;
        /// The oldest revision that is left after a compaction.
        OLDEST "oldest": Captured;
        /// Matches an event that is a delete.
        DELETED "deleted": Condition;
        /// Matches a message without events, such as a 404. Its `progress` counts.
        ABSENT "absent": Condition;
        /// Matches the message that reports a compaction.
        COMPACTED "compacted": Condition;
        /// Matches a message without meaning, such as a heartbeat.
        IGNORED "ignored": Condition;
        /// Matches an error inside a stream.
        ENDED "ended": Condition;
    }

    /// The HTTP requests of `--workload lease`. All three are required, unless a shim or `[client.etcd]` sends them.
    Lease "`[lease]`" {
        /// The time to live that clients ask for, from 100 ms to 60 s. The default is the shortest that etcd usually grants.
        TTL "ttl": Time = "2s";
        /// How long the server keeps a lock unavailable after its lease has ended, up to 60 s.
        LOCK_DELAY "lock_delay": Time;
        /// Takes the lock `{key}` for `{holder}` without waiting, for `{ttl_ms}` or `{ttl_s}`.
        ACQUIRE "acquire": CoordinationRequest;
        /// Restarts the time to live of `{lease_id}` or `{holder}`.
        RENEW "renew": CoordinationRequest;
        /// Frees the lock of `{lease_id}` or `{holder}`.
        RELEASE "release": CoordinationRequest;
    }

    /// A request of `[watch]` or `[lease]` that changes something.
    CoordinationRequest "Update request" + HttpRequest[GET PUT POST DELETE PATCH BODY HEADERS BEFORE] + Results[OK] {
        /// Where the response has the `revision` of a `put` or `delete`, or the `lease_id` and the fencing `token` of an `acquire`.
        /// `acquire` and `renew` can capture the granted time to live as `granted_ms` or `granted_s`.
        CAPTURE "capture": AnyTable;
        /// Matches if the lock is held, the lease has expired, or there was no key to delete. `acquire` and `renew` need it.
        REFUSED "refused": Condition;
    }
}
