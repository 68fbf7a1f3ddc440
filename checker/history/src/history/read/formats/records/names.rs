//! The names and words that recorders commonly use. All are normalized, and separated by spaces.

use std::borrow::Cow;

use super::mapping::{Role, normalized};

pub(super) fn is_in(list: &str, name: &str) -> bool {
    rank(list, name).is_some()
}

pub(super) fn rank(list: &str, name: &str) -> Option<usize> {
    list.split_whitespace().position(|it| it == name)
}

pub(super) const INPUT: &str = "input in args arg arguments params request req cmd command op operation \
    invoke invocation call";
pub(super) const OUTPUT: &str =
    "output out result res response resp reply ret return observed outcome completion";
/// An event has the input or the output in one of these.
pub(super) const PAYLOAD: &str = "value data payload body";
pub(super) const PREVIOUS: &str = "previous previousvalue prev prevvalue prevval old oldvalue";
pub(super) const EVENT: &str =
    "event eventtype eventkind ev type kind action phase stage status state";

/// The names for a role, best first. The first list is the standard for Porcupine's `Operation`.
pub(super) fn of(role: Role) -> [&'static str; 2] {
    match role {
        Role::Id => ["", "opid operationid callid id requestid reqid invocationid seq"],
        Role::Client => [
            "clientid client process",
            "processid proc worker workerid thread threadid session sessionid actor \
             cid pid tid clerk",
        ],
        Role::Call => ["call", ""],
        Role::Return => ["return ret", ""],
        Role::Op => [
            "op f operation kind type",
            "optype opkind opname operationtype function func fn method cmd command \
             action verb iswrite isread isput input request invoke",
        ],
        Role::Key => ["key", "k register reg"],
        Role::Value => [
            "value val arg1 input",
            "v in arg argument inputvalue inputval invalue inval writevalue writeval \
             written putvalue delta amount element",
        ],
        Role::Expected => [
            "expected expect old oldvalue from arg1",
            "expectedvalue expectedval expectvalue exp oldval compare cmp casold \
             casfrom casexpected",
        ],
        Role::New => ["new newvalue to arg2", "newval casnew casto"],
        Role::Result => [
            "output",
            "out result res response resp reply ret observed got outputvalue \
             outputval outvalue outval readvalue readval resultvalue returnvalue \
             retval returned observedvalue gotvalue",
        ],
        Role::Found => {
            ["found exists", "present hasvalue outfound outputfound resultfound readfound"]
        }
        Role::Absent => ["", "absent notfound missing isnil"],
        Role::Swapped => ["swapped", "casapplied casok cassuccess cassucceeded matched"],
        Role::Current => ["current", "currentvalue actual"],
        Role::Ok => ["succeeded success ok", "acked acknowledged completed outok outputok"],
        Role::Unknown => [
            "unknown timeout timedout indeterminate failed",
            "uncertain ambiguous pending maybe incomplete",
        ],
        Role::Outcome => ["", "outcome status state statuscode httpstatus code cas casresult"],
        Role::Error => ["err error", "errmsg errormsg errormessage errorcode errcode exception"],
        _ => ["", ""],
    }
}

pub(super) fn has_role(role: Role, name: &str) -> bool {
    of(role).iter().any(|list| is_in(list, name))
}

/// Ranks a name such as `invoked_at_ns` as the time of a call, of a return or of an event.
pub(super) fn time_rank(role: Role, name: &str) -> Option<usize> {
    fn is_suffix(text: &str) -> bool {
        const PARTS: &str = "d ed ns nano us micro ms milli sec second s time stamp at unix mono \
         monotonic wall tick seq step index t";
        text.is_empty() || PARTS.split(' ').any(|it| text.strip_prefix(it).is_some_and(is_suffix))
    }
    let stems = match role {
        Role::Call => "call invoke invocation inv start begin t0",
        // The last few can also name a result.
        Role::Return => "end complete completion finish done t1 return ret response respond resp",
        _ => "mono time ts at t nanos ns tick wall unix",
    };
    let names = ["", "t", "ts", "time"].map(|prefix| name.strip_prefix(prefix));
    let fits = |stem| names.iter().flatten().any(|it| it.strip_prefix(stem).is_some_and(is_suffix));
    // The length limits the recursion.
    (name.len() < 40).then(|| stems.split(' ').position(fits))?
}

/// Whether a field only identifies or measures a request.
pub(super) fn is_label(name: &str) -> bool {
    const STARTS: &str = "client req seq node server metadata opid index latency duration";
    is_in("id term leader endpoint attempt attempts retries runid seed", name)
        || STARTS.split(' ').any(|it| name.starts_with(it))
}

/// Distinguishes a list of operations from other lists, such as faults, by its name and its first member.
pub(super) fn is_list_of_records(path: &str, first: &[(Cow<'_, str>, &str)]) -> bool {
    let has = |role| first.iter().any(|it| has_role(role, &normalized(&it.0)));
    is_in("ops operations history records", &normalized(path)) && !first.is_empty()
        || has(Role::Op) && [Role::Client, Role::Key, Role::Value].into_iter().any(has)
}

/// The meaning of a word, if recorders agree on it.
pub(super) fn meaning(role: Role, word: &str) -> Option<&'static str> {
    let meanings: &[(&str, &str)] = match role {
        Role::Event => &[
            ("call", "call invoke invoked invocation inv start begin request callevent"),
            (
                "return",
                "return returned ret response resp reply complete completed completion \
                 end finish returnevent",
            ),
        ],
        Role::Op => &[
            ("read", "r load opget opread"),
            ("write", "w set store opput opwrite"),
            ("delete", "del opdelete"),
            ("cas", "compareandswap compareandset opcas"),
            ("increment", "inc"),
            ("enqueue", "enq"),
            ("dequeue", "deq"),
        ],
        _ => &[
            (
                "ok",
                "ok success succeeded done complete completed committed applied ack acked \
                 acknowledged found swapped",
            ),
            ("fail", "fail"),
            (
                "unknown",
                "unknown info timeout timedout indeterminate ambiguous uncertain maybe \
                 errmaybe pending incomplete error err",
            ),
            ("absent", "notfound keynotfound nokey errnokey absent missing"),
            ("mismatch", "mismatch casmismatch casfailed casfail comparefailed preconditionfailed"),
        ],
    };
    let word = normalized(word);
    meanings.iter().find(|it| is_in(it.1, &word)).map(|it| it.0)
}

/// The meaning that a part of a word hints at. It is only suggested, never assumed.
pub(super) fn hint(role: Role, word: &str) -> Option<&'static str> {
    let parts: &[(&str, &str)] = match role {
        Role::Outcome => &[
            ("absent", "notfound nokey nil 404"),
            ("mismatch", "mismatch conflict 409 412"),
            ("unknown", "unknown time indefinite"),
            ("fail", "fail reject refuse abort noeffect notapplied notsent"),
            ("unknown", "err leader unavailable cancel crash retry unack notok"),
            ("ok", "ok success value 200 201 204"),
        ],
        _ => &[
            (
                "skip",
                "nemesis fault kill crash restart partition heal pause header meta summary scan range",
            ),
            // An operation such as `getset` or `put_if_absent` is neither a read nor a write.
            ("?", "if and getset multi batch"),
            ("read", "get read"),
            ("write", "put write"),
            ("call", "invok call start"),
            ("return", "return complet respon"),
        ],
    };
    let word = normalized(word);
    let found = parts.iter().find(|it| it.1.split(' ').any(|part| word.contains(part)));
    found.map(|it| it.0).filter(|it| role.meanings().contains(it))
}
