//! Determines how each key's value grows under `append`.
//!
//! An append adds characters to a string, or an element to a list. The values that are read and written show which of
//! the two a key holds.

use crate::{
    history::{Action, HistoryError, Operation},
    value::Value,
};

/// How the value of a key can grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Growth {
    /// It does not grow.
    #[default]
    Never,
    /// A text gets characters.
    Text,
    /// A list gets elements.
    List,
}

impl Growth {
    /// The growth of each of `keys` keys. An error has the line of its event.
    pub fn of_keys(keys: usize, operations: &[Operation]) -> Result<Vec<Growth>, (u64, HistoryError)> {
        let mut growth = vec![Growth::Never; keys];
        for operation in operations {
            if let (Action::Append(value), Growth::Never) = (&operation.action, growth[operation.key]) {
                growth[operation.key] = Growth::of(value).filter(|kind| *kind == Growth::Text).unwrap_or(Growth::List);
            }
        }
        // A whole value decides. Without one, the appended values do.
        let mut is_certain = vec![false; keys];
        for operation in operations {
            let key = operation.key;
            for value in whole_values(&operation.action).into_iter().flatten() {
                if growth[key] == Growth::Never || *value == Value::Nil {
                    continue;
                }
                let kind = Growth::of(value).filter(|kind| !is_certain[key] || *kind == growth[key]);
                let cannot_grow = || (operation.line_of_values(), HistoryError::CannotGrow(value.clone()));
                growth[key] = kind.ok_or_else(cannot_grow)?;
                is_certain[key] = true;
            }
        }
        for operation in operations {
            if let Action::Append(value) = &operation.action
                && growth[operation.key] == Growth::Text
                && !matches!(value, Value::Text(_))
            {
                return Err((operation.invoked.line, HistoryError::NotText(value.clone())));
            }
        }
        Ok(growth)
    }

    fn of(value: &Value) -> Option<Growth> {
        match value {
            Value::Text(_) => Some(Growth::Text),
            Value::List(_) => Some(Growth::List),
            _ => None,
        }
    }
}

/// The values that are those of the key, not parts of them.
fn whole_values(action: &Action) -> [Option<&Value>; 2] {
    match action {
        Action::Read(value) => [value.as_ref(), None],
        Action::Write(value) => [Some(value), None],
        Action::CompareAndSet(old, new) => [Some(old), Some(new)],
        Action::Append(_) => [None, None],
    }
}
