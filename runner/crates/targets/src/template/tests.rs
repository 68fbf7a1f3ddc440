//! Tests for valid and invalid placeholders.

use super::*;

fn addresses(nodes: u32) -> BTreeMap<u32, NodeAddress> {
    crate::node::addresses("127.7.7", nodes, &[("http", 8_000), ("raft", 7_000)])
}

fn lists() -> BTreeMap<String, List> {
    let list =
        |each: &str, between: &str| List { each: Template::parse(each), between: between.into() };
    BTreeMap::from([
        ("member".into(), list("{name}=http://{host}:{raft}", ",")),
        ("line".into(), list("server.{id}={host}\n", "")),
        ("spaced".into(), list("{id}", " ")),
    ])
}

fn filled(text: &str, node: u32, nodes: u32, escape: Escape) -> String {
    let words = [("key", "k 1".into()), ("value", "\"7\"/~".into()), ("dir", "/d".into())];
    let (addresses, lists) = (addresses(nodes), lists());
    Template::parse(text).expand(
        &Scope { addresses: &addresses, node, lists: &lists, words: &words, sets: &[] },
        escape,
    )
}

fn arguments(text: &str, nodes: u32) -> Vec<String> {
    let (addresses, lists) = (addresses(nodes), lists());
    Template::parse(text).arguments(&Scope {
        addresses: &addresses,
        node: 2,
        lists: &lists,
        ..Scope::EMPTY
    })
}

fn first_error(text: &str, is_single_node: bool) -> Option<PlaceholderError> {
    let ports = ["http".to_owned(), "raft".to_owned()];
    let lists = ["member".to_owned()];
    let words: &[&str] = &["key", "dir"];
    let known = AllowedNames {
        ports: &ports,
        lists: &lists,
        words,
        others: !is_single_node,
        node: true,
        member: false,
    };
    Template::parse(text).check(&known, &|name| (name == "HOME").then(|| "/root".into())).err()
}

#[test]
fn every_placeholder_expands_as_documented() {
    let table = [
        ("{id}", "2"),
        ("{name}", "n2"),
        ("{host}", "127.7.7.2"),
        ("{http}", "8000"),
        ("{first.id} {first.name} {first.host} {first.http}", "1 n1 127.7.7.1 8000"),
        ("{all.id}", "1,2,3"),
        ("{all.host}", "127.7.7.1,127.7.7.2,127.7.7.3"),
        ("{all.raft}", "127.7.7.1:7000,127.7.7.2:7000,127.7.7.3:7000"),
        ("{others.raft}", "127.7.7.1:7000,127.7.7.3:7000"),
        ("{others.name}", "n1,n3"),
        ("{member}", "n2=http://127.7.7.2:7000"),
        ("{first.member}", "n1=http://127.7.7.1:7000"),
        ("{others.member}", "n1=http://127.7.7.1:7000,n3=http://127.7.7.3:7000"),
        ("{all.line}", "server.1=127.7.7.1\nserver.2=127.7.7.2\nserver.3=127.7.7.3\n"),
        ("{all.spaced}", "1 2 3"),
        ("{dir}/x", "/d/x"),
        ("{key}={value}", "k 1=\"7\"/~"),
        ("{key|base64}", "ayAx"),
        ("{value|json}", r#""\"7\"/~""#),
        ("{key|base64|json}", "\"ayAx\""),
        ("{all.id|json}", "\"1,2,3\""),
    ];
    for (text, expected) in table {
        assert_eq!(filled(text, 2, 3, Escape::Plain), expected, "{text}");
        assert_eq!(
            first_error(text, false).filter(|it| !it.message.contains("`{value")
                && !it.source.contains("line")
                && !it.source.contains("spaced")),
            None,
            "{text}"
        );
    }
}

#[test]
fn other_braces_are_plain_text() {
    let texts = [
        r#"{"old":"x","n":{"a":1}}"#,
        "{}",
        "{",
        "}",
        "{{}}",
        "{ host }",
        "{1}",
        r"\d{2,3}",
        "{a:1}",
        "{a b}",
        "{é}",
        "{host",
        "${",
        "{\n}",
        "{'a'}",
        "{-x}",
        "{.x}",
        "{|json}",
        "",
    ];
    for text in texts {
        assert_eq!(filled(text, 1, 3, Escape::Plain), text);
        assert_eq!(first_error(text, false), None, "{text}");
    }
    assert_eq!(filled(r#"{"{key}":"{id}"}"#, 1, 1, Escape::Plain), r#"{"k 1":"1"}"#);
    assert_eq!(filled("{{id}}", 1, 1, Escape::Plain), "{1}");
}

#[test]
fn braces_of_regex_escapes_are_not_placeholders() {
    let plain = |text: &str| match Template::parse_pattern(text).parts.as_slice() {
        [Part::Text(text)] => Some(text.clone()),
        _ => None,
    };
    for text in [r"\p{Greek}", r"\P{L}", r"\x{FF}", r"\u{ABCD}", r"a{3}", r"\b{start}"] {
        assert_eq!(plain(text).as_deref(), Some(text));
    }
    assert_eq!(plain(r"\\p{host}"), None, "an escaped backslash, a p and a placeholder");
    assert_eq!(plain("p{host}"), None);
}

#[test]
fn a_list_alone_is_an_argument_for_each_node_and_inside_text_it_is_joined() {
    assert_eq!(arguments("{others.raft}", 3), ["127.7.7.1:7000", "127.7.7.3:7000"]);
    assert_eq!(arguments("{all.id}", 3), ["1", "2", "3"]);
    assert_eq!(arguments("{all.id|base64}", 2), ["MQ==", "Mg=="]);
    assert_eq!(arguments("--peers={all.id}", 3), ["--peers=1,2,3"]);
    assert_eq!(arguments("{first.id}", 3), ["1"]);
    assert_eq!(arguments("{id}", 3), ["2"]);
    assert_eq!(arguments("", 3), [""]);
}

#[test]
fn node_numbers_can_be_zero_based() {
    for (text, expected) in
        [("{id-1}", "1"), ("{id + 10}", "12"), ("{all.id-1}", "0,1,2"), ("{http+0}", "8000")]
    {
        assert_eq!(
            (filled(text, 2, 3, Escape::Plain).as_str(), first_error(text, false)),
            (expected, None)
        );
    }
}

#[test]
fn arithmetic_on_a_placeholder_is_never_passed_on_as_text() {
    let unsupported = [
        "{id*2}",
        "{10000+http}",
        "{http+id}",
        "{(id - 1) % 3}",
        "{http+1+1}",
        "{first.http+99999}",
    ];
    for text in unsupported.into_iter().chain(["{host+1}", "{htpp+1}", "{dir + 1}"]) {
        assert_eq!(
            first_error(&format!("x {text} y"), false).map(|it| it.source).as_deref(),
            Some(text)
        );
    }
    for text in ["{print a+b}", "{a*b}", "${dir%.*}", "${dir/a/b}"] {
        assert_eq!(
            (filled(text, 1, 1, Escape::Plain).as_str(), first_error(text, false)),
            (text, None)
        );
    }
}

#[test]
fn a_cluster_of_one_has_no_others() {
    let (addresses, lists) = (addresses(1), lists());
    let scope = Scope { addresses: &addresses, node: 1, lists: &lists, ..Scope::EMPTY };
    let list = Template::parse("{others.raft}");
    assert!(list.arguments(&scope).is_empty());
    assert_eq!(list.expand(&scope, Escape::Plain), "");
}

#[test]
fn expanded_values_are_escaped_for_their_context() {
    assert_eq!(filled("/kv/{key}?x={value}", 1, 1, Escape::Url), "/kv/k%201?x=%227%22%2F~");
    assert_eq!(filled("/{value}/x", 1, 1, Escape::Pointer), "/\"7\"~1~0/x");
    assert_eq!(filled("^{host}:{http}$", 1, 1, Escape::Pattern), r"^127\.7\.7\.1:8000$");
}

#[test]
fn expanded_values_are_not_expanded_again() {
    let words = [("key", "{host}".into())];
    let (addresses, lists) = (addresses(1), lists());
    let scope = Scope { addresses: &addresses, node: 1, lists: &lists, words: &words, sets: &[] };
    assert_eq!(Template::parse("{key}").expand(&scope, Escape::Plain), "{host}");
}

#[test]
fn an_unknown_placeholder_gets_a_suggestion() {
    let table = [
        ("{htpp}", "{htpp}", "did you mean `{http}`?"),
        ("{others.rat}", "{others.rat}", "did you mean `{others.raft}`?"),
        ("{other.raft}", "{other.raft}", "did you mean `{others.raft}`?"),
        ("{client-port}", "{client-port}", "here: {id}"),
        ("{first.key}", "{first.key}", "here: {first.id}"),
        ("{all.key}", "{all.key}", "here: {all.id}"),
        ("{a.b.c}", "{a.b.c}", "vailable here"),
        ("{host.}", "{host.}", "vailable here"),
        ("{x|y}", "{x|y}", "vailable here"),
        ("{all}", "{all}", "vailable here"),
        ("{old}", "{old}", "vailable here"),
    ];
    for (text, source, help) in table {
        let first_error = first_error(text, false).unwrap_or_else(|| panic!("{text} was accepted"));
        assert_eq!(first_error.source, source);
        assert!(first_error.help.contains(help), "{text}: {}", first_error.help);
    }
}

#[test]
fn unknown_and_misused_filters_are_rejected() {
    let unknown = first_error("{key|bas64}", false).unwrap();
    assert_eq!(unknown.message, "unknown filter `bas64`");
    assert_eq!(first_error("{key|}", false).unwrap().message, "unknown filter ``");
    let twice = first_error(r#"{"v":"{key|json}"}"#, false).unwrap();
    assert!(twice.help.contains("remove the quotes"), "{twice:?}");
    assert_eq!(first_error(r#"{"v":{key|json}}"#, false), None);
    assert_eq!(first_error(r#""{key|base64}""#, false), None);
}

#[test]
fn an_error_points_at_the_right_occurrence_of_a_placeholder() {
    assert_eq!(first_error("{id} {idd} {idd}", false).unwrap().before, 0);
    assert_eq!(first_error(r#"{key|json} "{key|json}""#, false).unwrap().before, 1);
}

#[test]
fn other_nodes_are_rejected_in_a_single_node_context() {
    assert!(
        first_error("{all.id}", true).unwrap().help.contains("other nodes cannot be referred to")
    );
    assert!(first_error("{first.id}", true).is_some());
    assert_eq!(first_error("{id} {env.HOME}", true), None);
}

#[test]
fn an_environment_variable_is_expanded_or_reported_as_unset() {
    assert!(first_error("{env.NOPE}", false).unwrap().message.contains("`NOPE` is not set"));
    let mut template = Template::parse("{env.HOME}/x");
    let known = AllowedNames::NONE;
    template.check(&known, &|_| Some("/ho.me".into())).unwrap();
    let (addresses, lists) = (addresses(1), lists());
    let scope = Scope { addresses: &addresses, node: 1, lists: &lists, ..Scope::EMPTY };
    assert_eq!(template.expand(&scope, Escape::Plain), "/ho.me/x");
    assert_eq!(template.expand(&scope, Escape::Pattern), r"/ho\.me/x");
}

#[test]
fn an_environment_variable_may_have_a_default() {
    let mut template = Template::parse("{env.SET:-a}/{env.UNSET:-b c/d}/{env.UNSET:-}");
    template.check(&AllowedNames::NONE, &|name| (name == "SET").then(|| "x".into())).unwrap();
    assert_eq!(template.expand(&Scope::EMPTY, Escape::Plain), "x/b c/d/");
}

#[test]
fn a_port_takes_precedence_over_a_word_of_the_same_name() {
    let (addresses, words) = (addresses(1), [("raft", "word".to_owned())]);
    let scope = Scope { addresses: &addresses, node: 1, words: &words, ..Scope::EMPTY };
    assert_eq!(Template::parse("{raft}").expand(&scope, Escape::Plain), "7000");
}

#[test]
fn doubled_braces_make_an_unknown_name_literal() {
    let known = AllowedNames { words: &["key"], ..AllowedNames::NONE };
    let words = [("key", "k1".to_owned())];
    let expanded = |mut template: Template| {
        template.check(&known, &|_| None).map_err(|error| error.help)?;
        Ok::<_, String>(template.expand(&Scope { words: &words, ..Scope::EMPTY }, Escape::Plain))
    };
    let text = Template::parse("{{user}}{key} ${{HOME}} {{key}} {{a.b|c}}");
    assert_eq!(expanded(text).unwrap(), "{user}k1 ${HOME} {k1} {a.b|c}");
    assert!(expanded(Template::parse("{user}")).unwrap_err().ends_with("write {{user}}"));
    assert!(expanded(Template::parse_pattern("{user}")).unwrap_err().ends_with(r"write \{user\}"));
}
