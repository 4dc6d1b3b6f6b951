//! The messages that describe a set's anomalies, worded either for a database or for an application with background
//! jobs.

/// The terms that messages use.
#[derive(Clone, Copy, Default)]
pub enum Words {
    #[default]
    Set,
    Jobs,
}

impl Words {
    pub fn adds(self, element: &str) -> String {
        match self {
            Self::Set => format!("adds {element}"),
            Self::Jobs => format!("submits job {element}"),
        }
    }

    pub fn reads_with(self, element: &str) -> String {
        match self {
            Self::Set => format!("reads a set with {element}"),
            Self::Jobs => format!("finds job {element} completed"),
        }
    }

    pub fn reads_twice(self, element: &str) -> String {
        self.reads_with(element) + " twice"
    }

    pub fn reads_without(self, element: &str) -> String {
        match self {
            Self::Set => format!("reads a set without {element}"),
            Self::Jobs => format!("does not see job {element} as done"),
        }
    }

    pub fn doubled(self, element: &str) -> String {
        match self {
            Self::Set => format!("a read contains element {element} twice"),
            Self::Jobs => format!("job {element} was done twice"),
        }
    }

    pub fn invented(self, element: &str) -> String {
        match self {
            Self::Set => format!("a read contains element {element}, which no client added"),
            Self::Jobs => format!("job {element} was done, although no client submitted it"),
        }
    }

    pub fn refused(self, element: &str) -> String {
        match self {
            Self::Set => format!("a read contains element {element}, although adding it was rejected"),
            Self::Jobs => format!("job {element} was done, although it was refused"),
        }
    }

    /// Says that the read which `which` names lacks an element. `was_read` tells a read of it from its addition.
    pub fn missing(self, element: &str, was_read: bool, which: &str) -> String {
        match (self, was_read) {
            (Self::Set, false) => format!("element {element} was acknowledged, but is missing from {which}"),
            (Self::Set, true) => format!("element {element} was read earlier, but is missing from {which}"),
            (Self::Jobs, false) => format!("job {element} was accepted, but {which} does not show it as done"),
            (Self::Jobs, true) => format!("job {element} was done, but {which} no longer shows that"),
        }
    }
}
