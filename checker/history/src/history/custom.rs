//! Operations of a user's own model. The history stores them, but only that model can check them.
//!
//! ```text
//! {"process":3,"type":"ok","f":"custom","key":"lock","value":
//!     {"name":"acquire","text":"acquire by 3 → token 7","read_only":false,"operation":…,"output":…}}
//! ```

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::History;
use super::operation::{Operation, OperationKind};
use super::value::{Value, Values};

/// The `f` of a custom operation.
pub(super) const NAME: &str = "custom";

/// The recorded details of an operation of a user's own model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(expecting = "an object with name, text, read_only and operation")]
#[non_exhaustive]
pub struct CustomOperation {
    /// The type of the operation, such as `acquire`.
    pub name: String,
    /// The operation formatted for display, with its result if it has one.
    pub text: String,
    /// Whether the operation never changes the state.
    pub read_only: bool,
    /// The operation as the model serialised it.
    #[serde(default)]
    pub operation: Json,
    /// The result as the model serialised it. It is null unless the outcome is `ok`.
    #[serde(default)]
    pub output: Json,
}

impl CustomOperation {
    /// Decodes the `value` of a custom operation.
    pub(crate) fn stored(values: &Values, value: Value) -> Option<CustomOperation> {
        // The text is stored as a string, so that its numbers are not normalised.
        serde_json::from_str(values.json(value).as_str()?).ok()
    }
}

impl History {
    /// The details of a custom operation. `None` for any other operation.
    pub fn custom(&self, operation: &Operation) -> Option<CustomOperation> {
        if operation.kind() != OperationKind::Custom {
            return None;
        }
        CustomOperation::stored(&self.values, operation.value)
    }
}
