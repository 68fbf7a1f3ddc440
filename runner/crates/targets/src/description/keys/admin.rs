//! The keys of `[admin]` and `[faults.NAME]`.

use super::declare::*;
use super::forms::*;
use super::request::{AdminRequest, Field, HttpRequest, Request, Truth};
use crate::faults::{CustomFaultNodes, Rejoin};

words! {
    // The second part says whether the node joins by itself.
    RejoinMethod: (Rejoin, bool) = [
        ("with-data", (Rejoin::WithData, false)),
        ("start-empty-then-add", (Rejoin::StartEmptyThenAdd, false)),
        ("add-then-start-empty", (Rejoin::AddThenStartEmpty, false)),
        ("automatic", (Rejoin::StartEmptyThenAdd, true)),
    ];
    FaultNodes: CustomFaultNodes = [
        ("any", CustomFaultNodes::Any),
        ("leader", CustomFaultNodes::Leader),
        ("follower", CustomFaultNodes::Follower),
    ];
}

sections! { ADMIN_SECTIONS:
    /// These requests enable the `membership` and `transfer` faults. All but `snapshot` go to the leader. `{member.X}` is the
    /// node that a request is about, `{member_id}` is the server's own id for it, and `{voters.X}` lists the voters after the change.
    Admin "`[admin]`" {
        /// Adds a node, as a learner if the server has learners.
        ADD "add": Request;
        /// Makes a learner a voter. Leave it out if `add` adds a voter.
        PROMOTE "promote": Request;
        /// Makes a voter a learner. Without it, a run removes the node and adds it again.
        DEMOTE "demote": Request;
        /// Makes `{voters.X}` the voters, and the other members learners. A run sends it instead of several `promote` and `demote`
        /// requests that are due together.
        SET_VOTERS "set_voters": Request;
        /// Removes a node.
        REMOVE "remove": Request;
        /// Transfers leadership. If it names no member, the server chooses one, and the faults that need a chosen successor are
        /// left out.
        TRANSFER "transfer": Request;
        /// Transfers leadership to a node that the server chooses, if `transfer` names one.
        TRANSFER_ANY "transfer_any": Request;
        /// Makes a node take a snapshot. It counts as a custom fault.
        SNAPSHOT "snapshot": Request;
        /// How to list the members. Every request that changes them needs this.
        MEMBERS "members": Members;
        /// How a removed node becomes a member again. With `with-data`, it keeps running and is added with its data. Otherwise it
        /// may exit, and is wiped. It is then started and added in the given order; etcd needs `add-then-start-empty`. With
        /// `automatic` it joins by itself, `add` and `promote` are optional, and a run first waits until all nodes are voters.
        REJOIN "rejoin": RejoinMethod = "with-data";
        /// Extra arguments for every start of a node after it was wiped, so that it creates no new cluster. They replace `join`.
        REJOIN_ARGUMENTS "rejoin_arguments": Command;
        /// Set this to false if the leader refuses its own removal. It is then neither removed nor demoted.
        REMOVES_LEADER "removes_leader": bool = true;
        /// Gives a voter the address with which it has just been restarted. It keeps its id and its data. The fault needs three voters.
        READDRESS "readdress": Request;
        /// The port that changes for `readdress`. It cannot be the first one, and counts twice toward the limit of eight.
        READDRESS_PORT "readdress_port": String;
    }

    /// The leader is asked for the members with each status poll, and must respond within 5 s. Without a request, they are read
    /// from the status response.
    Members "`[admin.members]`" + HttpRequest[GET POST HEADERS] + AdminRequest[BODY PORT RUN RESP SHIM CALL] {
        /// An array or an object of voters. Without `node`, each element or key names a node. A pattern matches each voter, and
        /// can have the groups `node`, `id` and `port`.
        VOTERS "voters": Field, required("add where the response lists the voters: voters = \"/voters\"");
        /// A separate list of learners. It may also contain the voters.
        LEARNERS "learners": Field;
        /// The second set of voters during joint consensus. If the server stays in a joint configuration, the request is repeated.
        OUTGOING "outgoing": Field;
        /// Within each member: its node's number, name or address.
        NODE "node": Field;
        /// Within each member: the value of `{member_id}`.
        ID "id": Field;
        /// Within each member: whether it is a learner.
        LEARNER "learner": Truth;
        /// The log index of this membership, which is committed when the status's `commit` reaches it. Without this and
        /// `committed`, the status needs `commit` and `last_index`.
        INDEX "index": Field;
        /// Set this instead of `index` if the server lists only committed members. If that is not so, a run can wipe a voter and
        /// report a false violation. If the status has `applied`, a new leader's list counts once it has applied the entries
        /// that it inherited.
        COMMITTED "committed": bool = false;
        /// Whether a node lists only its peers. The leader then counts as a voter, and is never removed.
        OMITS_SELF "omits_self": bool = false;
    }

    /// A custom fault, such as a failpoint or a compaction. Its name has up to 40 letters, digits, `-` and `_`.
    Fault "`[faults.NAME]`" {
        /// Starts the fault on one node.
        START "start": Request, required("add the request that starts the fault: start = { post = \"/compact\" }");
        /// Ends the fault. If it fails, it is sent again after the last fault, unless the node has been restarted. If that fails
        /// too, the run is undecided.
        STOP "stop": Request;
        /// The nodes into which it may be injected.
        NODES "nodes": FaultNodes = "any";
        /// Whether the node is expected to crash. It is then restarted.
        MAY_EXIT "may_exit": bool = false;
        /// Whether the node may stop serving while the fault lasts. The cluster must still serve while another node leads.
        DISRUPTS "disrupts": bool = true;
    }
}
