//! JSON histories with other fields than ours are read directly, or with a suggested mapping.

use std::io::Cursor;

use whitewater_history::Verdict::{self, Pass, Violation};
use whitewater_history::history::Source;
use whitewater_history::internal::{Mapping, read_mapped_from};
use whitewater_history::{Options, check_source};

use crate::written::lines;

/// Reads a text in which `'` stands for `"`.
fn read(text: &str, mapping: &str) -> Result<Source, String> {
    let mapping: Option<Mapping> = (!mapping.is_empty()).then(|| mapping.parse().expect(mapping));
    let input = Box::new(Cursor::new(text.replace('\'', "\"")));
    read_mapped_from("file", input, mapping.as_ref(), &Options::default())
        .map_err(|it| it.to_string())
}

#[track_caller]
fn check(text: &str, mapping: &str) -> (Verdict, String) {
    let source = read(text, mapping).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let (analysis, report) = check_source("file", &source, &Options::default()).expect(text);
    (analysis.verdict, report.notes.join("\n"))
}

#[track_caller]
fn refusal(text: &str, mapping: &str) -> String {
    read(text, mapping).map(|it| it.history.notes).expect_err(text)
}

/// The last mapping in a message.
fn mapping_in(message: &str) -> &str {
    let rest = message.rsplit_once("--map ").expect(message).1;
    rest.lines().next().unwrap_or_default().trim_matches('\'')
}

/// Makes a line of each part between semicolons, after the `common` fields. Each `@` is a later time.
fn history(common: &str, parts: &str) -> String {
    let text: String = parts.split(';').map(|it| format!("{{{common}{}}}\n", it.trim())).collect();
    text.split_inclusive('@')
        .zip(10..)
        .map(|(it, time)| it.replace('@', &time.to_string()))
        .collect()
}

/// The history passes if `$` is 2, and is a violation if it is 1. Returns the notes.
#[track_caller]
fn assert_decided(text: &str, mapping: &str) -> String {
    let [bad, good] = ["1", "2"].map(|it| check(&text.replace('$', it), mapping));
    assert_eq!((bad.0, good.0), (Violation, Pass), "{text}{mapping}\n{}", good.1);
    good.1
}

const TIMES: &str = "'start':@,'end':@,";
const STALE: &str = "'op':'put','value':1; 'op':'put','value':2; 'op':'get','value':$";

const UNAMBIGUOUS: &[(&str, &str)] = &[
    (TIMES, STALE),
    (TIMES, "'op':'put','value':0; 'op':'get','value':0; 'op':'cas','value':1,'swapped':true;
      'op':'cas','from':1,'value':2,'swapped':true; 'op':'get','value':$"),
(TIMES, "'op':'put','value':2,'result':true; 'op':'get','value':$,'result':true"),
    ("'client':1,'call_ns':@,'return_ns':@,'key':'k',",
     "'op':'get','output':{},'outcome':'ok'; 'op':'put','input':{'value':'2'},'outcome':'indeterminate';
      'op':'put','input':{'value':'1'},'outcome':'fail','error':'no leader';
      'op':'cas','input':{'expected':'7','value':'1'},'output':{'swapped':false},'outcome':'ok';
      'op':'get','output':{'found':true,'value':'$'},'outcome':'ok'"),
    ("'call_time':'2026-01-01T00:00:@Z','return_time':'2026-01-01T00:00:@.5Z','op_id':'a',",
     "'op_type':'get','status':'NOT_FOUND'; 'op_type':'put','input_value':'2','status':'OK';
      'op_type':'get','status':'TIMEOUT'; 'op_type':'get','output_value':'$','status':'FOUND'"),
    ("'invoke_ns':@,'return_ns':@,",
     "'kind':'GET'; 'kind':'CAS','input_val':'2','cas_applied':true; 'kind':'CAS','expected_val':'5','input_val':'1';
      'kind':'GET','indeterminate':true; 'kind':'GET','output_val':'$'"),
    ("'process':0,'invoke_ns':@,'complete_ns':@,'outcome':'ok',",
     "'kind':'write','value':0; 'kind':'cas','from':0,'to':2,'swapped':true; 'kind':'read','observed':$"),
    ("'invoke_ns':@,'complete_ns':@,'outcome':'ok',",
     "'kind':'read'; 'kind':'cas','expect':'3','value':'1','cas':'notfound'; 'kind':'write','value':'2';
      'kind':'cas','expect':'3','value':'1','cas':'mismatch'; 'kind':'read','value':'$','found':true"),
    ("'call':@,'return':@,",
     "'op':'put','value':'2','result':'ok'; 'op':'put','value':'3','result':'unknown'; 'op':'get','value':'$','result':'ok'"),
    (TIMES,
     "'op':'get','value':'','output':'','ok':true; 'op':'put','value':'2','output':'','ok':true;
      'op':'get','value':'','output':'','ok':false; 'op':'get','value':'','output':'$','ok':true"),
    (TIMES, "'op':{'Put':{'key':'k','value':2}},'result':'Ok'; 'op':{'Get':{'key':'k'}},'result':{'Value':$}"),
    (TIMES, "'op':'put','value':{'a':2,'b':[]}; 'op':'get','value':{'b':[],'a':$.0}"),
    ("'ClientId':0,",
     "'Kind':false,'Id':0,'Value':{'Op':'put','Value':1}; 'Kind':true,'Id':0,'Value':{};
      'Kind':false,'Id':1,'Value':{'Op':'put','Value':2}; 'Kind':false,'Id':2,'Value':{'Op':'get'};
      'Kind':true,'Id':1,'Value':{}; 'Kind':true,'Id':2,'Value':{'Value':1};
      'Kind':false,'Id':3,'Value':{'Op':'get'}; 'Kind':true,'Id':3,'Value':{'Value':$}"),
    ("",
     "'ClientId':4,'Kind':false,'Id':0,'Value':{'Op':'put','Value':'2'}; 'ClientId':0,'Kind':true,'Id':0,'Value':'';
      'ClientId':5,'Kind':false,'Id':1,'Value':{'Op':'get'}; 'ClientId':0,'Kind':true,'Id':1,'Value':'$'"),
    ("'client':'a','id':@,'t':@,",
     "'type':'invoke','op':'put','arg':{'value':'1'}; 'type':'info';
      'type':'invoke','op':'cas','arg':{'old':'1','new':'2'}; 'type':'ok','ret':{'swapped':true};
      'type':'invoke','op':'get'; 'type':'ok','ret':{'value':'$'}; 'type':'invoke','op':'get'"),
    ("'process':0,'time':0.@,",
     "'type':'invoke','f':'write','value':2; 'type':'ok','f':'write','value':2; 'type':'invoke','f':'cas','value':[3,1];
      'type':'fail','f':'cas','value':[3,1]; 'type':'invoke','f':'read'; 'type':'ok','f':'read','value':$"),
];

const AMBIGUOUS: &[(&str, &str)] = &[
    ("'start':@,'end':@,'outcome':'ok',",
     "'op':'cas','old':5,'new':6,'result':{'mismatch':null}; 'op':'put','value':1; 'op':'get','result':1;
      'op':'cas','old':1,'new':2,'result':null; 'op':'cas','old':5,'new':6,'result':{'mismatch':$}"),
    (TIMES, "'op':'put','value':1; 'op':'cas','old':1,'new':2; 'op':'cas','old':5,'new':1,'cas_failed':true; 'op':'get','value':$"),
    (
        "'thread':4,",
        "'type':'invoke','f':'write','value':2; 'type':'ok'; 'type':'invoke','f':'read'; 'type':'ok','value':$",
    ),
    ("'sent':@,'answered':@,'zone':'a',", "'what':'put','payload':'v2'; 'what':'get','seen':'v$'"),
    (TIMES, "'op':0,'in':1; 'op':2; 'op':1; 'op':3,'old':null,'new':2,'ok':true; 'op':1,'out':$"),
    (
        TIMES,
        "'op':'put','value':2,'status':200; 'op':'get','status':503; 'op':'get','value':$,'status':200",
    ),
    (
        TIMES,
        "'op':'put','value':'2','result':'OK'; 'op':'get','result':'timeout'; 'op':'get','result':'$'",
    ),
    (
        TIMES,
        "'op':'get','ok':false; 'op':'put','value':2,'ok':true; 'op':'get','value':$,'ok':true",
    ),
    (
        "",
        "'seed':7; 'op':'put','value':2,'t0':@,'t1':@; 'op':'kill'; 'op':'get','value':$,'t0':@,'t1':@",
    ),
    (
        "'proc':1,",
        "'action':'call','data':{'Op':1,'Value':2}; 'action':'return','data':{'Unknown':true};
      'action':'call','data':{'Op':0}; 'action':'return','data':{'Value':$}",
    ),
    (
        "'id':1,'ts_ns':@,'path':'/a',",
        "'type':'invoke','op':'put','hash':'h2'; 'type':'return','result':'ok';
      'type':'invoke','op':'get'; 'type':'return','result':'ok','hash':'h$'",
    ),
    (
        "'process':'ann',",
        "'type':'invoke','f':'write','value':2; 'type':'info','f':'write'; 'type':'invoke','f':'read'; 'type':'ok','f':'read','value':$",
    ),
];

#[test]
fn an_unambiguous_file_is_read_and_a_note_has_its_mapping() {
    for (common, parts) in UNAMBIGUOUS {
        let text = history(common, parts);
        assert_decided(&text, mapping_in(&assert_decided(&text, "")));
    }
}

#[test]
fn any_other_file_is_refused_with_a_mapping_that_can_be_pasted() {
    for (common, parts) in AMBIGUOUS {
        let text = history(common, parts);
        assert_decided(&text, mapping_in(&refusal(&text.replace('$', "2"), "")));
    }
}

#[test]
fn a_word_without_a_hint_is_left_to_the_user() {
    let text = history(TIMES, &STALE.replace("put", "zap"));
    let error = refusal(&text.replace('$', "2"), "");
    assert!(mapping_in(&error).parse::<Mapping>().unwrap_err().to_string().contains("op.zap=?"));
    assert_decided(&text, "op.zap=write");
    for invalid in ["op", "colour=a", "key.a=b", "key=?", "key=a value=b", "op.1=read,op.1=write"] {
        assert!(invalid.parse::<Mapping>().is_err(), "{invalid}");
    }
}

#[test]
fn a_mapping_that_does_not_fit_is_refused_with_the_line_and_the_field() {
    let first = "'op':'put','value':1,'start':1,'end':2";
    for (second, mapping, expected) in [
        (first, "key=name", "1:1: --map has key=name, but the file has no such field"),
        ("'op':'get','start':3,'name':'a'", "key=name", "1:1: this record has no `name` field"),
        (first, "records=ops", "1:1: --map has records=ops"),
        ("'op':'get','end':4", "call=start", "2:1: this record has no `start` field"),
        ("'op':'get','start':'noon'", "call=start", "2:1: `start` (\"noon\") must be a time"),
        ("'op':'get','start':5,'end':4", "", "2:1: this operation returns at `end` (4)"),
        ("'op':'get','start':5,'a':'no'", "found=a", "2:1: `a` (\"no\") must be true or false"),
        ("'op':'put','start':5,'value':1,'a':2", "value=value,value=a", "2:1: `a` (2) contradicts"),
        ("'op':'get','start':5,'stale':true", "op=op", "2:1: the meaning of the field `stale`"),
        ("'op':'get','start':05", "", "2:1: invalid JSON"),
    ] {
        let error = refusal(&history("", &format!("{first};{second}")), mapping);
        assert!(error.contains(expected), "{error}");
    }
    assert!(refusal("{:process 0}", "key=k").contains("only to JSON"));
}

#[test]
fn events_that_do_not_pair_up_are_refused() {
    for (second, expected) in [
        ("'event':'return','id':2", "2:1: this return has no open call with `id` (2)"),
        ("'event':'call','id':1", "2:1: the call at line 1 also has `id` (1)"),
        ("'event':'return','id':1,'key':'b'", "2:1: `key` (\"b\") contradicts"),
    ] {
        let error = refusal(
            &history("", &format!("'event':'call','id':1,'op':'get','key':'a';{second}")),
            "",
        );
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn what_surrounds_the_records_is_named() {
    for text in [history(TIMES, STALE), lines("0 write 1, 0 write 2, 1 read null $")] {
        let list = text.trim().replace('\n', ",\n");
        for commented in [format!("# a\n{text}// b\n"), format!("// a\n[\n# b\n{list}]")] {
            assert!(assert_decided(&commented, "").contains("2 comment lines (first at line 1)"));
        }
        let wrapped = format!("{{'faults':[{{'kind':'kill'}}],'run':{{'log':[{list}]}},'seed':1}}");
        assert!(assert_decided(&wrapped, "").contains("`faults`, `seed`"));
        let twice = format!("{{'a':[{}],'b':[{list}]}}", list.replace('$', "2"));
        assert!(refusal(&twice.replace('$', "1"), "").contains("both `a` and `b`"));
        assert_decided(&twice, "records=b");
        assert!(
            refusal(&wrapped.replace('$', "2").repeat(2), "records=run.log")
                .contains("one history")
        );
    }
}

#[test]
fn times_keep_their_exact_order() {
    for [early, late] in [
        ["1767225600.000000001", "1767225600.000000002"],
        ["0.12345678901234561", "0.12345678901234562"],
        ["9.9e-05", "0.0001"],
        ["1767225600000.25", "1767225600001"],
        ["'9007199254740992'", "'9007199254740993'"],
        ["'2024-03-01T01:29:59.999999999+01:30'", "'2024-02-29T23:00:00-01:00'"],
        ["'2025-12-31 23:59:59.9'", "'2026-01-01T00:00:00Z'"],
    ] {
        for (put, get, expected) in
            [(early, late, Violation), (late, late, Pass), (late, early, Pass)]
        {
            let parts = format!(
                "'op':'put','value':1,'start':{put},'end':{put}; 'op':'get','start':{get},'end':{get}"
            );
            assert_eq!(check(&history("", &parts), "").0, expected, "{parts}");
        }
    }
}

#[test]
fn a_large_file_is_split_only_between_records() {
    // The values look like the boundary between two records.
    let value = "}{".repeat(30);
    let parts = format!("'op':'put','value':'{value}';").repeat(40_000) + &STALE.replace('$', "1");
    let text = history(TIMES, &parts);
    let one_line = format!("{{'ops':[{}]}}", text.trim().replace('\n', ","));
    for (text, expected) in [(text, (Some(40_003), None)), (one_line, (Some(1), Some(40_002)))] {
        let source = read(&text, "").unwrap();
        assert_eq!(source.history.operations.len(), 40_003);
        let (analysis, _) = check_source("file", &source, &Options::default()).unwrap();
        let last = analysis.checks[0].findings[0].witness.as_ref().unwrap().operations.last();
        assert_eq!(last.map(|it| (it.line, it.index)), Some(expected));
    }
}

/// Checks a script such as `put 1 > 'ok':true; cas 1 2 > ; get > 'value':2`, in Porcupine's form
/// and as flat records.
#[track_caller]
fn assert_replies(script: &str, mapping: &str, expected: Verdict) {
    for is_flat in [false, true] {
        let part = |operation: &str| {
            let (input, output) = operation.split_once('>').expect(operation);
            let input = match input.split_whitespace().collect::<Vec<_>>()[..] {
                [op, from, to] => format!("'op':'{op}','expected':{from},'value':{to}"),
                [op, value] => format!("'op':'{op}','value':{value}"),
                _ => format!("'op':'{}'", input.trim()),
            };
            let input = if is_flat { input } else { format!("'input':{{{input}}}") };
            format!("{input},'output':{{{output}}}")
        };
        let text = history(
            "'call':@,'return':@,",
            &script.split(';').map(part).collect::<Vec<_>>().join(";"),
        );
        let (verdict, notes) = check(&text, mapping);
        assert_eq!(verdict, expected, "{text}{notes}");
    }
}

#[test]
fn an_omitted_field_has_its_empty_value() {
    for (script, expected) in [
        ("cas null 1 > 'ok':true,'swapped':true; cas 7 2 > 'ok':true; get > 'value':1", Pass),
        ("cas null 1 > 'ok':true,'swapped':true; cas 1 2 > 'ok':true; get > 'value':2", Violation),
        ("cas null 1 > 'swapped':true; cas 7 2 >; get > 'value':1", Pass),
        ("cas null 1 > 'ok':true; cas 1 2 >; get > 'value':1", Violation),
        ("put 1 > 'ok':true; put 2 >; get > 'value':1", Pass),
        ("put 1 > 'ok':true; get >; get > 'ok':true,'found':true,'value':1", Pass),
        ("put 1 >; get >; get > 'ok':true,'value':1", Violation),
        ("put 1 >; put >; get > 'found':true", Pass),
        ("put 1 >; put >; get > 'found':true; get >", Violation),
        ("put '1' >; delete >; get > 'found':true", Violation),
    ] {
        assert_replies(script, "", expected);
    }
}

#[test]
fn the_fields_of_a_failed_request_are_not_an_answer() {
    let failed = "'ok':false,'found':false,'swapped':false";
    let read = "get > 'ok':true,'found':true,'value':1";
    for operation in ["get", "put 2", "cas 1 2", "delete"] {
        assert_replies(&format!("put 1 > 'ok':true; {operation} > {failed}; {read}"), "", Pass);
    }
    assert_replies(&format!("put 1 > {failed}; get > 'ok':true,'found':false"), "", Pass);
    // Here `ok` only means "found", so the puts were acknowledged.
    assert_replies(
        "put 1 > 'ok':false; put 2 > 'ok':false; get > 'ok':true,'value':1",
        "",
        Violation,
    );
}

#[test]
fn the_user_decides_what_a_flag_or_an_error_means() {
    let start = "put 1 > 'ok':true; put 2 > 'ok':false; get > 'ok':true,'value':1";
    let cas = format!("{start}; cas 1 3 > 'ok':false; get > 'ok':true,'value':3");
    assert_replies(&cas, "swapped=", Pass);
    assert_replies(&cas, "swapped=output.ok", Violation);
    assert_replies(start, "found=output.ok", Pass);
    assert_replies(&format!("{start}; get > 'ok':false"), "found=output.ok", Violation);
    let refused = "put 1 > 'err':'not leader'; get > 'value':1";
    assert_replies(refused, "", Pass);
    assert_replies(refused, "outcome.not_leader=refused", Violation);
}

#[test]
fn a_cas_from_the_empty_text_creates_a_key() {
    for read in ["'value':'1'", "'found':true,'value':'1'"] {
        for (second, expected) in [(false, Pass), (true, Violation)] {
            let script =
                format!("cas '' '1' > 'ok':true; cas '' '1' > 'ok':{second}; get > {read}");
            assert_replies(&script, "", expected);
        }
    }
}

#[test]
fn a_field_that_is_mapped_for_a_cas_stays_the_result_of_a_read() {
    let parts = "'op':'put','value':1; 'op':'put','value':2; 'op':'get','result':{'value':2};
        'op':'cas','expected':7,'value':8,'result':{'swapped':false,'value':$}";
    assert_decided(&history(TIMES, parts), "current=result.value");
}

#[test]
fn a_served_cas_with_an_unread_result_does_not_count_as_swapped() {
    let parts = "'op':'put','value':1; 'op':'get','result':1; 'op':'cas','expected':1,'value':2,'result':{'differs':null}";
    let message = refusal(&history("'start':@,'end':@,'outcome':'ok',", parts), "");
    assert!(
        message.starts_with("file:3:") && message.contains("whether it succeeded"),
        "{message}"
    );
}

#[test]
fn an_entry_that_is_unused_or_displaces_a_field_is_named() {
    let text = history("'start':@,'end':@,'key':'k','node':1,", STALE);
    assert!(assert_decided(&text, "op.scna=skip").contains("op.scna, but no record"));
    let message = refusal(&text.replace('$', "2"), "key=node");
    assert!(message.contains("key=node, but `key`"), "{message}");
}

#[test]
fn a_finding_quotes_the_record_and_the_entry_that_read_it() {
    let text = history(TIMES, STALE).replace('$', "1");
    for text in [text.replace('\n', ""), text.replace(',', ",\n  "), text] {
        let checked = check_source("file", &read(&text, "").unwrap(), &Options::default());
        let explanation = &checked.unwrap().0.checks[0].findings[0].explanation;
        let quote =
            r#"For C: {"start":14,"end":15,"op":"get","value":1} (read with result=value)."#;
        assert!(explanation.contains(quote), "{explanation}");
    }
}

#[test]
fn what_updates_return_is_checked() {
    for (parts, mapping) in [
        ("'op':'put','value':1; 'op':'put','value':2,'prev':1; 'op':'put','value':3,'prev':$", ""),
        ("'op':'put','value':0; 'op':'put','value':2; 'op':'put','value':3,'prev':$", ""),
        (
            "'op':'put','value':1,'prev':0; 'op':'put','value':2,'prev':0; 'op':'delete','prev':$",
            "",
        ),
        (
            "'op':'put','value':2; 'op':'put','value':7,'error':'x'; 'op':'put','value':3,'out':$",
            "previous=out",
        ),
        ("'op':'put','value':'2'; 'op':'append','value':'a','prev':'$'", ""),
        ("'op':'append','value':'2'; 'op':'put','value':'a','prev':'$'", ""),
        (
            "'op':'put','key':2,'value':1; 'op':'delete','key':$,'existed':true; 'op':'delete','key':2",
            "",
        ),
    ] {
        let text = history(TIMES, &format!("'op':'get'; {parts}"));
        let suggested = read(&text.replace('$', "2"), mapping).err();
        let mapping = suggested.as_deref().map_or(mapping, mapping_in);
        assert_decided(&text, mapping);
        assert_decided(&text.replace('\n', ""), mapping);
    }
    let never = history(
        TIMES,
        "'op':'put','value':1; 'op':'get','value':1,'found':true; 'op':'delete','found':false",
    );
    assert!(check(&never, "").1.contains("`found of delete`"));
}
