//! The general forms of a key's value.

use std::marker::PhantomData;

use super::declare::{Form, Shape, named_forms};

impl Form for bool {
    const SHAPE: Shape = Shape::Json("boolean");
}

impl Form for i64 {
    const SHAPE: Shape = Shape::Json("integer");
}

/// A string without placeholders.
impl Form for String {
    const SHAPE: Shape = Shape::Json("string");
}

impl<F: Form> Form for Vec<F> {
    const SHAPE: Shape = Shape::List(&F::SHAPE);
}

/// A table whose keys the user chooses.
pub(crate) struct Map<F>(PhantomData<F>);

impl<F: Form> Form for Map<F> {
    const SHAPE: Shape = Shape::Map(&F::SHAPE);
}

/// A table with any contents.
pub(crate) struct AnyTable;

impl Form for AnyTable {
    const SHAPE: Shape = Shape::Json("object");
}

pub(crate) struct Or<A, B>(PhantomData<(A, B)>);

impl<A: Form, B: Form> Form for Or<A, B> {
    const SHAPE: Shape = Shape::Or(&A::SHAPE, &B::SHAPE);
}

pub(crate) type OneOrMore<F> = Or<F, Vec<F>>;

named_forms! { GENERAL_FORMS:
    /// A string in which placeholders such as `{host}` and `{id-1}` are expanded.
    Text "text": String, None;
    /// A string such as `"500ms"`, `"10s"` or `"2min"`, up to `"1h"`.
    Time "duration": String, None;
    /// A regular expression, which can have placeholders. `^` and `$` match at line boundaries.
    Regex "pattern": String, None;
    /// An array of arguments, or a string that is split into words without a shell. Placeholders are expanded.
    Command "command": OneOrMore<String>, None;
    /// One command, or an array of arrays for several: `[["a", "b"], ["c"]]`.
    Commands "commands": OneOrMore<Command>, None;
    /// A string, a whole number or a boolean.
    Scalar "scalar": Or<String, Or<i64, bool>>, None;
    /// `TERM`, `INT`, `QUIT`, `HUP`, `USR1`, `USR2` or `KILL`.
    StopSignal "signal": String, None;
    /// `"tcp"` if the first port accepts connections, `"http /path 200"` for a response with that status, or
    /// `"log REGEX"` for a line in the log. `"write"` is the same as `"tcp"`.
    ReadyCheck "readiness check": String, None;
}
